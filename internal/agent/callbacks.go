package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgproc"
	"github.com/pgregent/regent/pgmgr/script"
)

const (
	// askFormer is the timeout of one request to the former leader. formerPause is the pause between two requests.
	askFormer   = 300 * time.Millisecond
	formerPause = 10 * time.Millisecond
	// stopGrace is how long a running on_stop may continue once another callback is due. It may be about to remove a
	// virtual IP.
	stopGrace = time.Second
)

// callbacks runs one callback at a time: a newer one cancels the running one. As in Patroni, on_reload runs
// independently of the others.
type callbacks struct {
	mu      sync.Mutex
	running map[bool]*callback // by whether it is on_reload
}

type callback struct {
	on   string
	end  context.CancelCauseFunc
	turn chan struct{} // closed when it no longer waits for earlier callbacks
	done chan struct{}
}

// follow registers a callback as the running one, and cancels its predecessor unless that is on_stop. It returns the
// new callback's context, the new callback and the predecessor.
func (c *callbacks) follow(ctx context.Context, on string) (context.Context, *callback, *callback) {
	ctx, end := context.WithCancelCause(ctx)
	next := &callback{on: on, end: end, turn: make(chan struct{}), done: make(chan struct{})}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running == nil {
		c.running = map[bool]*callback{}
	}
	before := c.running[on == fsm.OnReload]
	c.running[on == fsm.OnReload] = next
	if before != nil && before.on != fsm.OnStop {
		before.end(script.ErrReplaced)
	}
	return ctx, next, before
}

// Farewell returns the callback that the keeper runs when a primary stops while no agent is running. That is on_stop,
// or else on_role_change. It returns nil if neither is configured.
func Farewell(callbacks map[string]string, scope string) (*keeper.Command, error) {
	on := fsm.OnStop
	if callbacks[on] == "" {
		on = fsm.OnRoleChange
	}
	if callbacks[on] == "" {
		return nil, nil
	}
	words, err := script.Split(callbacks[on])
	if err != nil {
		return nil, err
	}
	if words[0], err = exec.LookPath(words[0]); err != nil {
		return nil, fmt.Errorf("find the callback %s: %w", on, err)
	}
	dir, _ := os.Getwd() // if it was deleted, the keeper chooses another
	return &keeper.Command{Args: append(words, on, "demoted", scope), Env: os.Environ(), Dir: dir}, nil
}

// startCall starts a callback. Only the loop may call it, so that callbacks keep their order.
func (a *Agent) startCall(ctx context.Context, o fsm.Ordered, act fsm.Call) {
	ctx, this, before := a.callbacks.follow(ctx, act.On)
	a.work.Go(func() {
		defer close(this.done)
		defer this.end(nil)
		a.guarded(func() { a.runCall(ctx, o, act, this, before) })
	})
}

func (a *Agent) runCall(ctx context.Context, o fsm.Ordered, act fsm.Call, this, before *callback) {
	if before != nil {
		before.finish(stopGrace)
	}
	line := a.opt.Postgres.Callback(act.On)
	if line == "" { // the configuration has changed since
		a.finished(o, events.Done, nil, events.Result{})
		return
	}
	lane := a.opt.Postgres.CallbackLane(act.On)
	if act.Role == "primary" && act.On != fsm.OnReload {
		for _, pid := range keepersCallbacks(a.opt.Keeper.lastStatus(), a.opt.Scope) {
			lane.Adopt(pid, stopGrace)
		}
	}
	_ = lane.Clear(ctx) // Run reports it
	close(this.turn)
	a.awaitFormer(ctx, act)
	log := a.log.With("callback", act.On, "role", act.Role)
	began := mono.Now()
	said, err := script.Command{
		Line: line, Args: []string{act.On, config.Spell(act.Role, a.opt.Compat), a.opt.Scope}, Lane: lane,
		Outlives: act.On == fsm.OnStop || act.Role == "demoted", // a stop or a demotion remains a fact when the agent ends
	}.Run(ctx)
	took := mono.Now().Sub(began).Round(time.Millisecond)
	switch {
	case err == nil:
		log.Info("callback done", "took", took)
	case errors.Is(err, script.ErrReplaced):
		log.Info("callback cancelled, because a newer one was started", "took", took)
	case errors.Is(err, script.ErrLeftRunning):
		log.Warn("the callback has not finished, and goes on without the agent", "took", took)
	default:
		log.Warn("callback failed", "took", took, "err", err, "said", said)
	}
	class := events.Done
	if err != nil {
		class, err = events.Refused, fmt.Errorf("%s %s: %w", act.On, act.Role, err)
	}
	a.finished(o, class, err, events.Result{})
}

// keepersCallbacks returns the callbacks that the keeper has started (see Farewell) and that still run. One of them could remove
// a virtual IP after the new primary's callback has added it. If the keeper has killed a sudo, sudo's command has become the
// keeper's child, and is found too.
func keepersCallbacks(st keeper.Status, scope string) []int {
	return slices.DeleteFunc(pgproc.Children(st.KeeperPID), func(pid int) bool {
		session, _ := unix.Getsid(pid) // if it is gone, it has no title either
		backgroundJob := session != pid && unix.Kill(pid, 0) == nil
		return pid == st.PID || backgroundJob || !strings.HasSuffix(pgproc.TitleOf(pid), " demoted "+scope)
	})
}

// finish waits for a replaced callback to end. It cancels the callback once that has been running for the given time.
func (c *callback) finish(within time.Duration) {
	select {
	case <-c.turn:
	case <-c.done:
	}
	timer := time.AfterFunc(within, func() { c.end(script.ErrReplaced) })
	defer timer.Stop()
	<-c.done
}

// awaitFormer waits until no callback is running on the former leader, so that a virtual IP has left that host first. An
// unreachable member counts as running none.
func (a *Agent) awaitFormer(ctx context.Context, act fsm.Call) {
	if act.After == nil {
		return
	}
	limit, cancel := context.WithTimeout(ctx, act.Patience)
	defer cancel()
	calling := false
	for limit.Err() == nil {
		asking, end := a.allowing(limit, askFormer, requestTrips, act.After.Name)
		st, err := restclient.GetStatusInHurry(a.to(asking, act.After.Name), a.opt.Peers, act.After.APIURL)
		slow := calling && asking.Err() != nil // it reported a running callback before, and is only slow to answer now
		end()
		if calling = slow || err == nil && st.Regent.Calling; !calling {
			return
		}
		routines.Pause(limit, formerPause)
	}
	if ctx.Err() == nil {
		a.log.Warn("the former leader's callback has not ended in time; continuing without waiting for it", "member", string(act.After.Name))
	}
}
