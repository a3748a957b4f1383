package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"sync"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// Keeper is a connection to the keeper that survives the keeper's death: a new keeper is then started (S4). It
// implements pgmgr.Postmaster.
type Keeper struct {
	launch        keeper.LaunchConfig
	log           *slog.Logger
	launchTimeout routines.Timeout

	mu               sync.Mutex
	client           *keeper.Client
	watchdog         keeper.Watchdog
	ttl              time.Duration // the watchdog's timeout must fit into it
	lastProblem      string        // the watchdog problem that was logged last
	told             keeper.Status // this client's latest answer to Status
	stopCallback     *keeper.Command
	stopCallbackSent bool // stopCallback has been sent through this client
}

// NewKeeper returns a Keeper that isn't connected yet. Agent.Run connects it and keeps it connected.
func NewKeeper(launch keeper.LaunchConfig, log *slog.Logger) *Keeper {
	return &Keeper{launch: launch, log: log}
}

// Back sets the kernel watchdog that protects every later grant (S4). The zero value means no watchdog. ttl is the
// length of the leases behind the grants.
func (k *Keeper) Back(w keeper.Watchdog, ttl time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.watchdog, k.ttl = w, ttl
}

// Farewell sets the callback that the keeper runs when a primary stops while no agent is running; nil means none. The
// keeper receives it with the next grant, and therefore before a new primary's scripts run.
func (k *Keeper) Farewell(c *keeper.Command) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !reflect.DeepEqual(c, k.stopCallback) {
		k.stopCallback, k.stopCallbackSent = c, false
	}
}

// sendStopCallback sends the stop callback to the keeper, unless the keeper already has it.
func (k *Keeper) sendStopCallback(ctx context.Context, c *keeper.Client) {
	k.mu.Lock()
	command, known := k.stopCallback, k.stopCallbackSent || k.client != c
	k.mu.Unlock()
	if known {
		return
	}
	err := c.Promise(ctx, command)
	if err != nil && command != nil {
		k.log.Warn("the keeper will not run the stop callback if this agent dies", "err", err)
	}
	if err == nil || errors.Is(err, keeper.ErrRefused) {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.stopCallbackSent = k.client == c && k.stopCallback == command
	}
}

// checkWatchdog tests whether a required watchdog that isn't active could work for the next grant, and puts the result
// in st. The keeper's own report may be stale, because the keeper only tries the watchdog when it gets a grant.
func (k *Keeper) checkWatchdog(st *keeper.Status) {
	k.mu.Lock()
	defer k.mu.Unlock()
	problem := ""
	if k.watchdog.Mode == keeper.WatchdogRequired && (st.Watchdog == nil || !st.Watchdog.Active) {
		st.Watchdog = nil
		if err := k.watchdog.Unusable(k.ttl); err != nil {
			problem = err.Error()
			st.Watchdog = &keeper.WatchdogState{Mode: k.watchdog.Mode, Device: k.watchdog.Device, Problem: problem}
		}
	}
	switch {
	case problem == k.lastProblem:
	case problem != "":
		k.log.Warn("this member can't become the primary: the watchdog is required and doesn't work", "err", problem)
	default:
		k.log.Info("the watchdog works again: this member may become the primary")
	}
	k.lastProblem = problem
}

func (k *Keeper) backed(g keeper.Grant) keeper.Grant {
	k.mu.Lock()
	defer k.mu.Unlock()
	g.Watchdog = k.watchdog
	return g
}

// connect launches or finds the keeper.
func (k *Keeper) connect(ctx context.Context) (*keeper.Client, error) {
	c, err := keeper.Launch(ctx, k.launch)
	if err != nil {
		return nil, err
	}
	k.mu.Lock()
	k.client, k.told, k.stopCallbackSent = c, keeper.Status{}, false
	k.mu.Unlock()
	return c, nil
}

// Attach reconnects and adopts a running server. It is for callers that use the keeper while Agent.Run is not running.
func (k *Keeper) Attach(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, keeperLaunch)
	defer cancel()
	_ = k.Close() // it may be broken
	_, err := k.connect(ctx)
	if err == nil {
		_, _, err = k.adoptForeign(ctx)
	}
	return err
}

// adoptForeign makes the keeper adopt a postmaster that runs in the data directory without its knowledge (S5). Such a
// postmaster has outlived its own keeper, or was started by hand. adopted is false if there is none. Adopting doesn't
// arm the keeper.
func (k *Keeper) adoptForeign(ctx context.Context) (st keeper.Status, adopted bool, err error) {
	c, err := k.get()
	if err != nil {
		return st, false, err
	}
	if st, err = c.Status(ctx); err != nil || guarded(st) {
		return st, false, err
	}
	if _, err := os.Stat(filepath.Join(k.launch.DataDir, "postmaster.pid")); err != nil {
		return st, false, nil
	}
	st, err = c.Adopt(ctx, 0)
	if errors.Is(err, keeper.ErrRefused) {
		return st, false, nil // the file is stale, or the server is shutting down
	}
	return st, err == nil, err
}

// guarded reports whether the keeper supervises the server that runs in the data directory.
func guarded(st keeper.Status) bool { return st.Alive && st.Foreign == 0 }

func (k *Keeper) get() (*keeper.Client, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.client == nil {
		return nil, fmt.Errorf("call the keeper: %w: it is being started", keeper.ErrUnavailable)
	}
	return k.client, nil
}

// Status implements pgmgr.Postmaster.
func (k *Keeper) Status(ctx context.Context) (keeper.Status, error) {
	c, err := k.get()
	if err != nil {
		return keeper.Status{}, err
	}
	st, err := c.Status(ctx)
	if err == nil {
		k.checkWatchdog(&st)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.client == c && err == nil {
		k.told = st
	}
	return st, err
}

// lastStatus returns the latest answer to Status, with the last grant that the keeper has confirmed.
func (k *Keeper) lastStatus() keeper.Status {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.told
}

// Start implements pgmgr.Postmaster.
func (k *Keeper) Start(ctx context.Context, r keeper.StartRequest) (keeper.Status, error) {
	c, err := k.get()
	if err != nil {
		return keeper.Status{}, err
	}
	if r.Grant != nil {
		r.Grant = new(k.backed(*r.Grant))
		defer k.sendStopCallback(ctx, c)
	}
	return c.Start(ctx, r)
}

// Extend implements pgmgr.Postmaster.
func (k *Keeper) Extend(ctx context.Context, g keeper.Grant) error {
	c, err := k.get()
	if err != nil {
		return err
	}
	err = c.Extend(ctx, k.backed(g))
	k.mu.Lock()
	if k.client == c && err == nil {
		k.told.Armed = &g
	}
	k.mu.Unlock()
	k.sendStopCallback(ctx, c)
	return err
}

// Promote implements pgmgr.Postmaster.
func (k *Keeper) Promote(ctx context.Context, g keeper.Grant) error {
	c, err := k.get()
	if err != nil {
		return err
	}
	err = c.Promote(ctx, k.backed(g))
	k.sendStopCallback(ctx, c)
	return err
}

// Disarm implements pgmgr.Postmaster.
func (k *Keeper) Disarm(ctx context.Context, w keeper.Waiver) error {
	c, err := k.get()
	if err != nil {
		return err
	}
	return c.Disarm(ctx, w)
}

// Stop implements pgmgr.Postmaster.
func (k *Keeper) Stop(ctx context.Context, m keeper.StopMode) error {
	c, err := k.get()
	if err != nil {
		return err
	}
	return c.Stop(ctx, m)
}

// WaitDown implements pgmgr.Postmaster.
func (k *Keeper) WaitDown(ctx context.Context) error {
	c, err := k.get()
	if err != nil {
		return err
	}
	return c.WaitDown(ctx)
}

// Shutdown ends the keeper. The keeper refuses while its PostgreSQL is running.
func (k *Keeper) Shutdown(ctx context.Context) error {
	c, err := k.get()
	if err != nil {
		return err
	}
	return c.Shutdown(ctx)
}

// Close closes the connection and leaves the keeper alone.
func (k *Keeper) Close() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.client == nil {
		return nil
	}
	err := k.client.Close()
	k.client = nil
	return err
}
