package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// These are the timeouts for the keeper's answers.
const (
	// keeperAtLeast prevents a primary from being killed only because its host is busy.
	keeperAtLeast = 250 * time.Millisecond
	keeperAtMost  = 3 * time.Second
	// keeperAtRest is the timeout while nothing depends on the keeper's deadline.
	keeperAtRest = 5 * time.Second
	// keeperLaunch bounds the start of a keeper.
	keeperLaunch = 5 * time.Second
)

// keeperTimeout returns how long the keeper may take to answer. While this member acts under its lease, a hanging
// keeper must be detected well before the local lease deadline, even if no renewal succeeds any more.
// Nothing else would fence the primary (S4).
func (a *Agent) keeperTimeout() time.Duration {
	if !a.keeperMayBeArmed() {
		return keeperAtRest
	}
	return min(max(events.Belief(a.keeperTTL())/4, keeperAtLeast), keeperAtMost)
}

// keeperMayBeArmed reports whether the keeper's deadline is, or may be, in effect.
func (a *Agent) keeperMayBeArmed() bool {
	s := a.Snapshot()
	return s.Holder.Revision != 0 || s.Keeper.Armed
}

// keeperPingInterval returns how long the agent may go without a request to the keeper. Each lease renewal makes a
// request too, so the interval is slightly longer than the time between renewals, and no ping is needed while they
// succeed. It is shorter if a keeper that hangs after a missed renewal would otherwise be detected too late. While the
// keeper is not armed, the requests made by observations are mostly enough.
func (a *Agent) keeperPingInterval() time.Duration {
	if !a.keeperMayBeArmed() {
		return keeperAtRest / 2
	}
	const reserve = 120 * time.Millisecond // to kill the keeper and its server
	belief := events.Belief(a.keeperTTL())
	return min(belief*9/32, belief*3/4-a.keeperTimeout()*3/2-reserve, 1250*time.Millisecond)
}

// waitForKeeper pauses for d, or until ctx ends. It returns early when the keeper's deadline takes effect, because a
// shorter timeout applies from then on.
func (a *Agent) waitForKeeper(ctx context.Context, d time.Duration) {
	if a.keeperMayBeArmed() {
		routines.Pause(ctx, d)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	_ = a.Wait(ctx, func(*fsm.State) bool { return a.keeperMayBeArmed() }) // or d has passed
}

func (a *Agent) keeperTTL() time.Duration {
	s := a.Snapshot()
	return cmp.Or(s.Lease.TTL, s.Settings.TTL)
}

// watchKeeper keeps a keeper running, and turns its reports into events.
func (a *Agent) watchKeeper(ctx context.Context) {
	pause := 10 * time.Millisecond
	for ctx.Err() == nil {
		c, err := a.connectKeeper(ctx)
		if err != nil {
			if ctx.Err() != nil {
				return
			}
			a.log.Error("no keeper, so PostgreSQL can't be started", "err", err)
			a.mail.put(events.KeeperLost{Why: err.Error()})
		} else if a.serveKeeper(ctx, c) {
			pause = 10 * time.Millisecond
			continue
		}
		routines.Pause(ctx, pause)
		pause = min(2*pause, time.Second)
	}
}

// connectKeeper connects to the keeper, or starts one. It first kills a keeper that hangs and is needed: that one would
// never fence, and it keeps any other keeper out of the run directory.
func (a *Agent) connectKeeper(ctx context.Context) (*keeper.Client, error) {
	peek := func(ctx context.Context) (keeper.Status, error) { return keeper.Peek(ctx, a.opt.Keeper.launch.RunDir) }
	if a.unanswered(ctx, min(a.keeperTimeout(), keeperAtMost), peek) {
		if a.Snapshot().KeeperNeed() == fsm.KeeperNotNeeded {
			if _, err := os.Stat(filepath.Join(a.opt.Keeper.launch.DataDir, "postmaster.pid")); err == nil {
				return nil, errors.New("the keeper does not answer; PostgreSQL is left running")
			}
		}
		a.killHungKeeper(ctx)
	}
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("start the keeper: %w", err)
	}
	// Don't cancel a start once it has begun. An agent that shuts down meanwhile would leave a keeper behind that it
	// doesn't know about.
	launch, cancel := a.opt.Keeper.launchTimeout.Begin(context.WithoutCancel(ctx), keeperLaunch)
	defer cancel()
	return a.opt.Keeper.connect(launch)
}

// unanswered reports whether two requests in a row time out. The first may time out only because the whole host was
// suspended.
func (a *Agent) unanswered(ctx context.Context, timeout time.Duration, ask func(context.Context) (keeper.Status, error)) bool {
	for _, d := range []time.Duration{timeout, timeout / 2} {
		try, cancel := context.WithTimeout(ctx, d)
		_, err := ask(try)
		quiet := err != nil && errors.Is(try.Err(), context.DeadlineExceeded)
		cancel()
		if !quiet || ctx.Err() != nil {
			return false
		}
	}
	return true
}

// killHungKeeper kills a keeper that doesn't answer. The kernel then ends its PostgreSQL (S4), so the next keeper
// starts from a known state.
func (a *Agent) killHungKeeper(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, keeperLaunch)
	defer cancel()
	pid, err := killKeeper(ctx, a.opt.Keeper.launch.RunDir)
	if err != nil {
		a.log.Error("the keeper does not answer and could not be killed; end it by hand", "pid", pid, "err", err)
		return
	}
	a.log.Error("the keeper did not answer and was killed: it could not have fenced; a PostgreSQL that it started ends with it", "pid", pid)
}

// serveKeeper listens to one keeper until the connection ends, and reports whether
// it ever answered.
func (a *Agent) serveKeeper(ctx context.Context, c *keeper.Client) (answered bool) {
	ctx, stop := context.WithCancel(ctx)
	var pings sync.WaitGroup
	defer pings.Wait()
	defer stop()
	st, err := a.greetKeeper(ctx, c)
	if ctx.Err() != nil {
		return false // the agent's shutdown may still need the connection
	}
	if err != nil {
		a.log.Warn("the keeper does not report its status; reconnecting", "err", err)
		a.mail.put(events.KeeperLost{Why: err.Error()})
		_ = c.Close() // it is of no use any more
		return false
	}
	a.mail.put(keeperFound(st))
	a.observe.kick()
	var hung atomic.Pointer[events.KeeperHang]
	pings.Go(func() { a.pingKeeper(ctx, c, &hung) })
	for {
		select {
		case ev, ok := <-c.Events():
			if !ok {
				a.keeperLost(ctx, c, hung.Load())
				return true
			}
			a.keeperEvent(ev)
		case <-ctx.Done():
			return true
		}
	}
}

// greetKeeper asks a newly connected keeper for its status, and makes it adopt a running server.
func (a *Agent) greetKeeper(ctx context.Context, c *keeper.Client) (keeper.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, keeperAtMost)
	defer cancel()
	st, err := c.Status(ctx)
	if err != nil || guarded(st) || st.Alive && a.opt.Postgres.HasPrivateServer() {
		return st, err
	}
	if now, adopted, err := a.opt.Keeper.adoptForeign(ctx); err == nil && adopted {
		a.log.Warn("adopted a running PostgreSQL that the keeper did not start", "pid", now.PID)
		return now, nil
	}
	return st, nil
}

// adoptForeign adopts a running server that the keeper doesn't know about. It is called right after an observation, and
// reuses the keeper's status from that.
func (a *Agent) adoptForeign(ctx context.Context) {
	if guarded(a.opt.Keeper.lastStatus()) || a.opt.Postgres.HasPrivateServer() {
		return
	}
	st, adopted, err := a.opt.Keeper.adoptForeign(ctx)
	switch {
	case err != nil:
		a.log.Debug("cannot check for a server that the keeper doesn't know", "err", err)
	case adopted:
		a.log.Warn("adopted a running PostgreSQL that the keeper did not start", "pid", st.PID)
		a.mail.put(keeperFound(st))
	}
}

// dismissMisplacedKeeper ends an idle keeper if the data directory has been moved behind a symbolic link, and watchKeeper starts the
// next. A keeper knows its directory by the path that /proc shows, so this one could neither start nor adopt a server any more.
// That is also why its last status can't be outdated.
func (a *Agent) dismissMisplacedKeeper(ctx context.Context) {
	told := a.opt.Keeper.lastStatus()
	if told.Alive || told.DataDir == "" {
		return
	}
	dir := a.opt.Keeper.launch.DataDir
	if _, err := os.Stat(dir); err != nil { // it may be on its way
		return
	}
	if now, err := keeper.Resolve(dir); err == nil && now != told.DataDir && a.opt.Keeper.Shutdown(ctx) == nil {
		a.log.Info("the data directory has been moved; replacing the keeper", "from", told.DataDir, "to", now)
	}
}

func keeperFound(st keeper.Status) events.KeeperFound {
	found := events.KeeperFound{PID: st.PID, Adopted: st.Adopted}
	if st.Armed != nil {
		found.Armed, found.Deadline = true, st.Armed.Deadline
	}
	if st.Waived != nil {
		found.Waived, found.WaivedAt = string(st.Waived.Reason), st.Waived.Config
	}
	return found
}

// pingKeeper checks that the keeper is able to fence. One that doesn't answer is replaced once it is needed. Lease
// renewals are not enough of a check, because they stop exactly when fencing is needed (S4). Each renewal does count as
// a ping, so pings are only sent in the gaps. The facts that lead to a kill are stored in hung, before the kill ends the connection.
func (a *Agent) pingKeeper(ctx context.Context, c *keeper.Client, hung *atomic.Pointer[events.KeeperHang]) {
	for ctx.Err() == nil && c.Err() == nil {
		if left := a.keeperPingInterval() - c.Silence(); left > 0 {
			a.waitForKeeper(ctx, left)
			continue
		}
		if !a.unanswered(ctx, a.keeperTimeout(), c.Status) {
			continue
		}
		if h := a.outwaitKeeper(ctx, c); h != nil {
			hung.Store(h)
			a.killHungKeeper(ctx)
			_ = c.Close() // serveKeeper sees the end of the events
			return
		}
	}
}

// keeperReview is how often the wait for a keeper that doesn't answer is reviewed. It is well within a stop budget.
const keeperReview = 20 * time.Millisecond

// outwaitKeeper waits for a keeper that doesn't answer. As soon as the keeper has to be killed, it returns the facts that say so.
// Otherwise it returns nil.
func (a *Agent) outwaitKeeper(ctx context.Context, c *keeper.Client) *events.KeeperHang {
	if h := a.keeperHang(c); fsm.ReplacesKeeper(h) != "" {
		return &h
	}
	a.log.Warn("the keeper does not answer; PostgreSQL keeps running until the keeper is needed")
	ctx, cancel := context.WithCancel(ctx)
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	asking.Go(func() {
		defer cancel()
		if _, err := a.opt.Keeper.Status(ctx); err == nil {
			a.log.Info("the keeper answers again")
		}
	})
	for routines.Pause(ctx, keeperReview); ctx.Err() == nil; routines.Pause(ctx, keeperReview) {
		if h := a.keeperHang(c); fsm.ReplacesKeeper(h) != "" {
			return &h
		}
	}
	return nil
}

// keeperHang gathers what decides whether a keeper that doesn't answer is killed. It reads no file of the data directory, which may
// hang too.
func (a *Agent) keeperHang(c *keeper.Client) events.KeeperHang {
	s := a.Snapshot()
	pid := s.Postgres.State.PID
	runs := pid != 0 && !(pgproc.Process{PID: pid}).Killed()
	return hangOf(s, a.opt.Keeper.lastStatus(), events.KeeperHang{At: mono.Now(), For: c.Silence(), ServerRuns: runs})
}

// hangOf adds what the state machine needs of the keeper, and what the keeper has last reported.
func hangOf(s *fsm.State, told keeper.Status, h events.KeeperHang) events.KeeperHang {
	need := s.KeeperNeed()
	h.Adopted, h.NeededNow, h.NeededToFence = told.Adopted, need == fsm.KeeperNeededNow, need == fsm.KeeperNeededToFence
	if w := told.Watchdog; w != nil && w.Active {
		h.Watchdog = new(w.Timeout)
	}
	if told.Armed != nil {
		h.FenceAt = told.Armed.Deadline.Add(-told.Armed.Budget)
	}
	return h
}

// keeperLost reports the end of a connection. hung is nil unless the agent has given up waiting for that keeper.
func (a *Agent) keeperLost(ctx context.Context, c *keeper.Client, hung *events.KeeperHang) {
	if ctx.Err() == nil {
		a.log.Warn("the keeper is gone; starting another", "err", c.Err())
		a.mail.put(events.KeeperLost{Why: fmt.Sprint(c.Err()), Hung: hung})
	}
}

func (a *Agent) keeperEvent(ev keeper.Event) {
	switch ev.Kind {
	case keeper.ServerDown:
		if ev.Repeated {
			a.observe.kick()
			return
		}
		down := events.PostgresDown{}
		if x := ev.Exit; x != nil {
			down = events.PostgresDown{PID: x.PID, Code: x.Code, Signal: x.Signal, Ours: x.Ours, Fenced: x.Fenced}
		}
		a.mail.put(down)
	case keeper.FenceBegun:
		a.mail.put(events.FenceBegun{Why: ev.Note})
	case keeper.PostmasterReplaced:
		a.log.Warn("PostgreSQL was restarted from outside, and keeps its deadline")
		a.observe.kick()
	case keeper.PostmasterExited:
		a.observe.kick()
	}
}
