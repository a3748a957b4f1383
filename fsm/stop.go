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

// stopOverdue returns when a stop without progress must have gone through all shutdown modes, up to the kill.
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

// stopStandby stops a standby before it is rewound, replaced, or started with another upstream.
func (e *effects) stopStandby() { e.operate(Stop{Mode: "fast", Patience: 5 * time.Second}) }
