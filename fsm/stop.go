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

// archiverHangsAt returns when a stop has made no progress for regent.stop_wait after its shutdown checkpoint. The walsenders are
// of no more use then. Only the archiver keeps the server alive, and no stop kills that in the middle of a file.
// A healthy stop takes a few seconds there too, so a lower setting must not turn each restart into a change of the leader.
func (s *State) archiverHangsAt() events.Instant {
	return max(s.Postgres.Lingers, s.Postgres.Advanced).Add(max(s.Settings.StopWait, 5*time.Second))
}

func (s *State) archiverHangs() bool {
	return s.Postgres.Lingers != 0 && s.doing(Stop{}) && s.Now >= s.archiverHangsAt()
}

// archiverRule gives up the leader lock of a member that has kept it to start its primary again, and cannot (S1).
func archiverRule(trigger Trigger, do func(*effects)) rule {
	return rule{
		id: "archiver-hangs", trigger: trigger, do: do,
		only: func(s *State) bool {
			keeps := !s.stepsDown() || s.Demote.Stage == demoteDone && s.Demote.Shut && !s.Demote.Expire
			return s.archiverHangs() && keeps && s.holdsLock() && !s.inStandbyCluster()
		},
		when: func(s *State) (bool, string) {
			const why = "PostgreSQL has shut down, and cannot start again until archive_command ends"
			return reasonFor(s.hasCandidate() && !s.Settings.Pause, why, why+"; no replica can take over, or maintenance mode is on")
		},
	}
}

// leaveToArchiver turns a restart into a demotion that loses nothing (S34).
func (e *effects) leaveToArchiver() {
	e.beginDemotion(DemoteWork{Why: "archive_command hangs", Mode: "fast", Offer: true, Planned: true})
}

// stopStandby stops a standby before it is rewound, replaced, or started with another upstream.
func (e *effects) stopStandby() { e.operate(Stop{Mode: "fast", Patience: 5 * time.Second}) }
