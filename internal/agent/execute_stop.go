package agent

import (
	"context"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// tellProgressEvery is how often the progress of a stop is reported to the state machine.
const tellProgressEvery = 2 * time.Second

// stop stops the server. In a fast shutdown of a primary, it reports the final LSN as soon as the shutdown checkpoint
// is written, before the last processes have exited.
func (a *Agent) stop(ctx context.Context, id events.ActionID, act fsm.Stop, r *events.Result) error {
	s, opt := a.Snapshot(), a.stopOptions(id, act)
	scriptTimeout := s.Settings.StopWait
	if act.Within > 0 {
		opt.Deadline, scriptTimeout = time.Now().Add(act.Within), min(scriptTimeout, act.Within/2)
	}
	known := s.Postgres
	before, fast := known.State, opt.Mode == keeper.StopFast
	wasPrimary := fast && (before.Ready && !before.InRecovery || known.Lingers != 0)
	// A promotion may have finished since the last probe, or may finish before the server gets the stop signal.
	mayBePromoted := fast && before.Ready && before.InRecovery && known.Promoted
	if act.Restart && !fast { // whoever began the shutdown may have started the next server already, which must not be stopped
		opt.Postmaster = known.Served
	}
	if wasPrimary {
		opt.Successor, opt.Resumable = s.HandsOverTo(), s.ResumableSlots()
		opt.OnShutDown = func(end, idle events.LSN) {
			r.EndLSN, r.CheckpointLSN = end, idle
			a.mail.put(events.CleanShutdown{ID: id, End: end, Checkpoint: idle})
		}
	}
	if act.Checkpoint && a.opt.Prepare != nil {
		prepared := a.opt.Prepare(ctx)
		defer prepared()
		opt.LastCall = func(ctx context.Context) { prepared(); a.holdClients(ctx) }
	}
	// before_stop must not delay the unplanned stop of a server that may accept writes.
	if fast && (act.Checkpoint || before.InRecovery && !mayBePromoted) {
		a.opt.Postgres.BeforeStop(ctx, scriptTimeout)
	}
	if err := a.opt.Postgres.Stop(ctx, opt); err != nil {
		return err
	}
	primaryUnanswered := fast && !before.Ready && !before.Data.Standby
	if r.EndLSN != 0 || !wasPrimary && !mayBePromoted && !primaryUnanswered {
		return nil
	}
	// The leader publishes the end of the WAL whether the shutdown was clean or not (S27).
	end, idle, err := a.opt.Postgres.CrashedLSN(ctx)
	if err != nil {
		a.log.Info("the server did not shut down cleanly, and the end of its WAL is not known", "err", err)
		return nil
	}
	r.EndLSN, r.CheckpointLSN = end, idle
	if act.Within == 0 {
		return nil
	}
	// This member may never return, so nobody should wait for WAL that has no commit (S34).
	if end, err = a.opt.Postgres.CommittedLSN(ctx, end); err != nil {
		a.log.Warn("the last commit is not known, so a successor needs all of the WAL", "err", err)
		return nil
	}
	r.EndLSN, r.CheckpointLSN = end, min(idle, end)
	return nil
}

func (a *Agent) stopOptions(id events.ActionID, act fsm.Stop) pgmgr.StopOptions {
	told, every := time.Now(), min(tellProgressEvery, act.Patience/2)
	return pgmgr.StopOptions{
		Mode: keeper.StopMode(act.Mode), Restart: act.Restart, LastCall: a.holdClients,
		Checkpoint: act.Checkpoint, Prepared: act.Prepared, CheckpointTimeout: max(a.Snapshot().Settings.StopWait, time.Second),
		ImmediateAfter: act.Patience, KillAfter: act.Patience, Limit: act.Limit, Urgent: act.Urgent,
		OnKilled: func() { a.mail.put(events.StopAdvanced{ID: id, Killed: true}) },
		OnProgress: func() {
			if time.Since(told) >= every {
				told = time.Now()
				a.mail.put(events.StopAdvanced{ID: id})
			}
		},
	}
}
