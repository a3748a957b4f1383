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
	opt := a.stopOptions(id, act)
	scriptTimeout := a.Snapshot().Settings.StopWait
	if act.Within > 0 {
		opt.Deadline, scriptTimeout = time.Now().Add(act.Within), min(scriptTimeout, act.Within/2)
	}
	known := a.Snapshot().Postgres
	before, fast := known.State, opt.Mode == keeper.StopFast
	primary := fast && before.Ready && !before.InRecovery
	// A promotion may have finished since the last probe, or may finish before the server gets the stop signal.
	promoted := fast && before.Ready && before.InRecovery && known.Promoted
	if act.Restart && !fast { // it ends somebody else's shutdown, who may have started the next server just now
		opt.Postmaster = known.Served
	}
	if primary {
		opt.Successor, opt.Resumable = a.Snapshot().HandsOverTo(), a.Snapshot().ResumableSlots()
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
	if fast && (act.Checkpoint || before.InRecovery && !promoted) { // all other stops are urgent
		a.opt.Postgres.BeforeStop(ctx, scriptTimeout)
	}
	if err := a.opt.Postgres.Stop(ctx, opt); err != nil {
		return err
	}
	crashed := fast && !before.Ready && !before.Data.Standby
	if r.EndLSN != 0 || !primary && !promoted && !crashed {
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
