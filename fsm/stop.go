package fsm

import (
	"time"

	"github.com/pgregent/regent/events"
)

// stop is the action that stops a primary. A planned one begins with a checkpoint.
func (s *State) stop(mode string, planned bool) Stop {
	return s.withinGrace(Stop{
		Mode: mode, Checkpoint: planned, Prepared: planned && s.stopCheckpointed(),
		Patience: s.stopTimeout(planned), Limit: s.Settings.PrimaryStopTimeout,
	})
}

// stopTimeout returns how long a step of a primary's stop may go without progress. A clean shutdown is worth waiting
// for, but the cluster has no primary meanwhile.
func (s *State) stopTimeout(planned bool) time.Duration {
	switch {
	case s.Settings.PrimaryStopTimeout > 0:
		return s.Settings.PrimaryStopTimeout
	case planned:
		return max(s.Settings.StopWait, time.Second)
	default:
		return 5 * time.Second
	}
}

// stopOverdue is when a stop that reports no more progress must have gone through all its modes.
func (s *State) stopOverdue(mode string, planned bool) events.Instant {
	long := s.stopTimeout(planned)
	if mode != "kill" {
		long *= 4 // the fast stop with and without its walsenders, the immediate one, the kill
	}
	if planned {
		long += 4 * s.Settings.StopWait // before_stop, the checkpoint, the archiver, the poolers
	}
	return max(s.Since, s.Op.Since, s.Postgres.Advanced).Add(long)
}

// stepsDown reports whether the phase is one that stops the server, and then gives up the leader key.
func (s *State) stepsDown() bool { return s.Phase == Demoting || s.Phase == Stopping }

// Unkillable reports whether a stop neither ends nor makes progress, long after the server should have been killed. The
// agent's own calls may hang on a dead disk. The lease is then left to expire, and the keeper fences the server.
func (s *State) Unkillable() bool {
	waits := s.Demote.Stage == demoteStop || s.Demote.Stage == demoteRelease
	if !s.stepsDown() || !waits || !s.doing(Stop{}) {
		return false
	}
	return s.Now > s.stopOverdue(s.Demote.Mode, s.Demote.HandOff)
}

// stopAdvanced notes a stop's progress. A server whose last processes are killed is as good as down (S1).
func (e *effects) stopAdvanced(ev events.StopAdvanced) {
	if !e.doing(Stop{}) || e.Op.ID != ev.ID {
		return
	}
	if !ev.Killed {
		e.Postgres.Advanced = e.Now
		return
	}
	if e.Phase != Demoting && e.Phase != Stopping {
		return
	}
	e.Demote.Killed = true
	if e.Demote.Stage == demoteStop {
		e.Demote.Planned, e.Yields = false, "its processes hang in the kernel" // that is a failure, whatever was planned
		e.afterStop(0, 0)
	}
}

// afterStop decides what happens to the leader key once the server is down for good. end is the end of its WAL, or 0 if
// that isn't known.
func (e *effects) afterStop(end, checkpoint events.LSN) {
	d := &e.Demote
	end = max(end, d.Relayed)
	d.StageAt, d.End, d.Checkpoint, d.Open = e.Now, end, checkpoint, false
	switch {
	case !e.holdsLock(), d.Keep && e.Phase == Demoting:
		d.Stage = demoteDone
	case end != 0 && d.HandOff:
		d.Stage, d.Until = demoteAsk, e.askUntil()
	case end != 0 && d.Offer:
		d.Stage, d.Until = demoteAsk, e.Now.Add(min(e.Settings.StopWait, offerWait))
	case d.Planned:
		d.Stage, d.End, d.Open = demoteRelease, d.Written, true
	default:
		d.Stage = demoteRelease
	}
}

// cleanShutdown begins the search for a successor as soon as the shutdown checkpoint is written. The last processes,
// such as the archiver, may take longer.
func (e *effects) cleanShutdown(ev events.CleanShutdown) {
	ofThisStop := e.doing(Stop{}) && e.Op.ID == ev.ID
	if e.stepsDown() && e.Demote.Stage == demoteStop && ofThisStop {
		e.Demote.Shut = true
		e.afterStop(ev.End, ev.Checkpoint)
	}
}

// keepStopping repeats and escalates the stop of a demotion until the server is down.
func (e *effects) keepStopping() {
	switch d := &e.Demote; {
	case e.Stall.Cause == events.StallVolume && e.Stall.Failed && d.Mode != "kill":
		d.Mode = "kill" // no shutdown checkpoint will be written
		e.operate(e.stop(d.Mode, false))
	case e.operationRuns():
	case !e.pg().Running:
		e.afterStop(0, 0)
	case e.Now < d.RetryAt:
	case d.Kills < 2:
		e.operate(e.stop(d.Mode, false))
	default:
		e.operate(Stop{Mode: "kill"})
	}
}
