package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/formerprimary"
	"github.com/pgregent/regent/internal/base/logging"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/pgmgr"
)

// jumpLimit is how late a timer may fire before the loop concludes that the process or the host was suspended.
const jumpLimit = 500 * time.Millisecond

// Run drives the state machine until that ends the agent, or until the context ends. In the second case PostgreSQL
// keeps running, and the keeper's deadline still applies. Run returns after all its goroutines have ended. The error
// wraps ErrExit if the state machine ended the agent with a failure.
func (a *Agent) Run(whole context.Context) error {
	ctx, stop := context.WithCancel(whole)
	defer stop()
	a.relayFeedback()
	var sensors sync.WaitGroup
	for _, run := range []func(context.Context){
		a.lane.run, a.observe.run, a.watchStore, a.watchKeeper, a.watchRecovery, a.watchJournal, a.watchHeartbeats, a.vitals.Run,
		a.watchDistances, a.watchArchive, a.hurryStandby, a.keepCache, a.tellDeposed, a.watchSilentClients, a.checkWatch,
		a.guardArchive,
	} {
		sensors.Go(func() { a.guarded(func() { run(ctx) }) })
	}
	var err error
	a.guarded(func() { err = a.loop(ctx) })
	select {
	case err = <-a.fatal:
	default:
	}
	if !errors.Is(err, ErrPanic) {
		a.journal.flush(a.state)
	} else {
		a.journal.crash(a.state, err)
		a.log.Error("a part of the agent panicked, so the agent ends; restart it before its lease ends: " +
			"the keeper stops a primary then")
	}
	close(a.ended)
	stop()
	a.work.Wait()
	sensors.Wait()
	if a.exit != nil && a.exit.Last {
		if err := formerprimary.Unmark(a.opt.DataDir); err != nil {
			a.log.Warn("cannot remove standby.signal; delete it before you run pg_upgrade", "err", err)
		}
	}
	if a.exit != nil {
		a.finishArchiving(whole)
	}
	return err
}

// guarded runs a part of the agent, and ends the whole agent if that part panics. A partly working agent must not keep
// renewing a lease.
func (a *Agent) guarded(part func()) {
	defer func() {
		if p := recover(); p != nil {
			a.end(fmt.Errorf("%w: %v\n%s", ErrPanic, p, debug.Stack()))
		}
	}()
	part()
}

// end makes the loop end with the error. Only the first error is kept.
func (a *Agent) end(err error) {
	select {
	case a.fatal <- err:
	default:
	}
}

// loop is the only writer of the state.
func (a *Agent) loop(ctx context.Context) error {
	a.timer = time.NewTimer(time.Hour)
	defer a.timer.Stop()
	set, pg, err := a.opt.Settings(nil, false)
	if err != nil {
		return fmt.Errorf("read the settings: %w", err)
	}
	cache := a.readCache(ctx)
	a.readServerConf(ctx, pg)
	a.due = mono.Now()
	a.step(ctx, events.AgentStarted{
		Node: a.opt.Name, Scope: a.opt.Scope, Version: a.opt.Version, Boot: mono.BootID(), Settings: set,
		Run: string(newLeaseID()), Arrived: a.opt.Arrived, KeeperBase: a.opt.KeeperBase, Cache: cache,
		Namespace: restclient.NamespaceOf(a.opt.Store), Path: a.opt.Path,
	})
	a.noticeConfig(ctx, &a.state, events.ClusterView{})
	var beat <-chan time.Time
	if a.opt.BeatEvery > 0 {
		t := time.NewTicker(a.opt.BeatEvery)
		defer t.Stop()
		beat = t.C
	}
	for a.exit == nil {
		select {
		case <-beat:
			a.opt.Beat()
		case <-ctx.Done():
			return fmt.Errorf("run the agent: %w", context.Cause(ctx))
		case err := <-a.fatal:
			return err
		case <-a.mail.wake:
			a.due = a.mail.arrived()
			a.noticeJump(ctx)
			if a.reload.Swap(false) {
				a.config.requested.Store(int64(a.config.prepared + 1))
				a.applyConfig(ctx, a.state.Store.View)
			}
			for _, ev := range a.mail.take() {
				a.take(ctx, ev)
			}
		case <-a.timer.C:
			a.due = a.timerAt
			a.noticeJump(ctx)
			a.fireTimer(ctx)
		}
	}
	if a.exit.Code != 0 {
		return fmt.Errorf("%w: %s", ErrExit, a.exit.Text)
	}
	return nil
}

// take processes one event from the mailbox. If the event changes which settings count, they are applied first, so that
// no decision on it uses the old ones.
func (a *Agent) take(ctx context.Context, ev events.Event) {
	switch seen := ev.(type) {
	case events.ClusterObserved:
		if s := &a.state.Store; seen.View.Revision >= max(s.View.Revision, s.Floor) {
			a.noticeConfig(ctx, &a.state, seen.View)
		}
		a.step(ctx, withoutKnownHistory(seen, a.state.Store.View.History))
		a.noticeConfig(ctx, &a.state, a.state.Store.View) // a restored store may have an older configuration
	case events.PostgresObserved:
		if seen.State.Data.SystemID != a.state.Postgres.State.Data.SystemID {
			a.recallFor(ctx, seen.State.Data)
		}
		a.step(ctx, ev)
	default:
		a.step(ctx, ev)
	}
}

// noticeJump tells the state machine that the loop was suspended (S24). It detects that by an overdue timer, because
// the timer is never set further ahead than one loop_wait.
func (a *Agent) noticeJump(ctx context.Context) {
	now := mono.Now()
	if a.timerAt != 0 && now.Sub(a.timerAt) > jumpLimit {
		a.step(ctx, events.TimeJumped{By: now.Sub(a.timerAt)})
	}
}

// fireTimer delivers the timer's event. Go's timer only wakes the loop. Whether the time has come is decided by the
// clock that keeps running during a suspend (S9).
func (a *Agent) fireTimer(ctx context.Context) {
	now := mono.Now()
	if a.timerAt == 0 {
		return
	}
	if now.Before(a.timerAt) {
		a.timer.Reset(a.timerAt.Sub(now))
		return
	}
	a.timerAt = 0
	a.step(ctx, fsm.TimerEvent(a.timerName))
}

// step passes an event to the state machine, journals the event and the decision, and carries the decision out. It
// repeats this with Reconsider until no transition fires (S22).
func (a *Agent) step(ctx context.Context, ev events.Event) {
	ev = a.withoutSecrets(ev)
	for a.exit == nil {
		entry := events.Entry{Seq: a.journal.next(), At: mono.Now(), Wall: a.opt.Wall().UnixNano(), Event: ev}
		a.journal.begin(entry)
		before := a.state
		next, d := a.machine.Step(a.state, entry)
		a.journal.record(before, next, entry, d)
		a.state = next
		a.publish()
		a.logDecision(before, d)
		a.tellFailover(ev, d)
		a.noteShutdown(&before)
		if a.state.Settings.ConfigVersion != 0 && before.RelaysFeedback() != a.state.RelaysFeedback() {
			a.Reload()
		}
		for _, o := range d.Actions {
			if why := fsm.Forbids(&before, &a.state, o.Action); len(why) > 0 {
				a.withhold(ctx, o, why[0])
			} else {
				a.carryOut(ctx, o)
			}
		}
		a.measureOutage(ctx)
		if !d.Fired() {
			break
		}
		ev = events.Reconsider{}
	}
	if a.opt.Meter != nil {
		a.opt.Meter.Stepped(a.Snapshot(), mono.Now().Sub(a.due))
	}
}

// statusLine is what must change before the log repeats a status at its usual level.
type statusLine struct {
	text      string
	streaming bool
	holdup    slog.Level
}

// logDecision logs a transition with its reason, and the status line when that changes. It uses the same text as the
// journal.
func (a *Agent) logDecision(before fsm.State, d fsm.Decision) {
	for _, v := range fsm.Violations(before, a.state, d) {
		a.log.Error("invariant violated, please report", "seq", d.Seq, "err", v)
	}
	// A standby's status line is the same with and without a stream, so the last line logged could claim one that has ended.
	line := statusLine{d.Status, a.state.Postgres.State.Streaming, holdupSeverity(&a.state)}
	switch {
	case d.Fired():
		a.log.Log(context.Background(), severity(d), d.Status, "phase", string(d.To), "trigger", string(d.Trigger), "reason", d.Reason.Text,
			"seq", d.Seq)
	case d.Event == events.KindTick || line != a.said:
		ctx, level := context.Background(), max(severity(d), line.holdup)
		if line == a.said {
			ctx = logging.Repeated(ctx)
			if a.state.Settings.LoopWait < 5*time.Second {
				level = slog.LevelDebug // with a short loop_wait, the repeated line would flood the log
			}
		}
		attrs := []any{"phase", string(d.To), "reason", d.Reason.Text, "seq", d.Seq}
		h, _ := a.state.Holdup()
		if line.holdup == slog.LevelError {
			attrs = append(attrs, "advice", h.Advice)
		}
		a.log.Log(ctx, level, d.Status, attrs...)
	}
	a.said = line
	a.tellSlots(&before)
	a.tellImpostors(&before)
}

// withholdFor keeps a state machine that orders the same action again from looping.
const withholdFor = time.Second

// withhold reports an action as failed without carrying it out, because it violates a safety invariant (S61).
func (a *Agent) withhold(ctx context.Context, o fsm.Ordered, why string) {
	a.work.Go(func() {
		routines.Pause(ctx, withholdFor)
		a.finished(o, events.Unavailable, errors.New("not carried out, because it is unsafe: "+why), events.Result{})
	})
}

// carryOut starts an action. It never blocks: slow actions run in other goroutines.
func (a *Agent) carryOut(ctx context.Context, o fsm.Ordered) {
	switch act := o.Action.(type) {
	case fsm.SetTimer:
		a.timerName, a.timerAt = act.Name, act.At
		a.timer.Reset(max(act.At.Sub(mono.Now()), 0))
	case fsm.ObservePostgres:
		a.observe.kick()
	case fsm.Cancel:
		if act.Orderly {
			a.lane.interrupt(act.ID, pgmgr.ErrOrderlyStop)
		} else {
			a.lane.cancel(act.ID)
		}
	case fsm.Configure:
		a.lane.enqueue(operation{id: o.ID, yields: true, run: func(ctx context.Context) { a.configure(ctx, o) }})
	case fsm.Call:
		a.startCall(ctx, o, act)
	case fsm.Respond:
		if act.Durable {
			a.work.Go(func() { a.guarded(func() { a.giveDurably(ctx, act) }) })
			return
		}
		a.answers.give(act.ID, Answer{OK: act.OK, Text: act.Text})
	case fsm.Exit:
		a.exit = &act
	case fsm.ChangeStore:
		a.log.Info("the cluster has been moved to another store; the agent switches to it")
		a.end(fmt.Errorf("%w (move %s)", ErrMoved, act.Epoch))
	case fsm.BeginAnew:
		a.end(ErrReplaced)
	default:
		if fsm.Operation(o.Action) {
			a.lane.enqueue(operation{id: o.ID, run: func(ctx context.Context) { a.operate(ctx, o) }})
			return
		}
		a.work.Go(func() { a.guarded(func() { a.execute(ctx, o) }) })
	}
}

// finished reports an outcome.
func (a *Agent) finished(o fsm.Ordered, class events.Class, err error, r events.Result) {
	ev := events.ActionFinished{ID: o.ID, Action: o.Action.Kind(), Class: class, Result: r}
	if err != nil {
		ev.Why = err.Error()
	}
	a.mail.put(ev)
}

// bounded returns the context for an action. It ends after d, or at the local lease deadline if the action needs the
// lease.
func bounded(ctx context.Context, o fsm.Ordered, d time.Duration) (context.Context, context.CancelFunc) {
	if o.Until != 0 {
		d = min(d, o.Until.Sub(mono.Now()))
	}
	return context.WithTimeout(ctx, max(d, 0))
}
