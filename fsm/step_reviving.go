package fsm

import (
	"fmt"
	"time"

	"github.com/pgregent/regent/events"
)

// retryRevival follows a start that failed. Data that was last in recovery can't be started as a primary. That is so after a crash
// recovery that was shut down, or a start by hand (S65). It may have commits that no standby has, so it is promoted under the lock.
func (e *effects) retryRevival() {
	e.Revive.retry()
	if d := e.pg().Data; d.Content == events.DataCluster && !d.WasPrimary() && !d.Restored {
		e.operate(StartStandby{})
		return
	}
	e.startPrimary()
}

// revivingRules restart a crashed primary while the lease is kept.
func revivingRules() []rule {
	rules := append([]rule{stalledRule(), shutdownRule(), foreignRule()}, mustHold(fromTheStart)...)
	return append(rules,
		givingUpRule(), letGoRule(), replacedRule(),
		rule{
			id: "revived", trigger: Revived,
			when: func(s *State) (bool, string) {
				return reasonFor(s.primaryUp() && !s.operationRuns(), "PostgreSQL is up", "PostgreSQL is not a primary yet")
			},
			do:     func(e *effects) { e.Revive.reset() },
			status: leaderStatus,
		},
		rule{
			id: "standby-up", trigger: Revived,
			when: func(s *State) (bool, string) {
				return reasonFor(s.standbyUp() && !s.operationRuns(), "PostgreSQL came up in recovery", "PostgreSQL is not up in recovery")
			},
			do: func(e *effects) { e.Revive.reset() },
		},
		dataLostRule(), crashFailoverRule(), switchoverRule(), checkRequestRule(), refuseSwitchoverRule(), startedByHandRule(),
		failingRule(),
		rule{
			id: "timed-out", trigger: StartTimedOut,
			when: func(s *State) (bool, string) {
				switch {
				case !s.Revive.TimedOut && s.Now < s.Revive.Deadline:
					return false, fmt.Sprintf("PostgreSQL is still starting up, %d seconds until timeout",
						int(s.Revive.Deadline.Sub(s.Now)/time.Second))
				case s.postgresRefusesAgent():
					_, why := s.postgresHangs()
					return false, why
				case s.Settings.Pause:
					return false, "primary start has timed out, but maintenance mode is on"
				case !s.hasCandidate():
					return false, "primary start has timed out, but no replica can take over"
				default:
					return true, "primary_start_timeout is over, and a replica can take over"
				}
			},
			do:     demotes("kill", "the primary did not start in time"),
			status: says("stopped PostgreSQL because of startup timeout"),
		},
		rule{
			id: "again", when: func(s *State) (bool, string) {
				if s.observationOutdated() || s.pg().Running || s.Now < s.Revive.RetryAt {
					return false, "a start is under way, or the pause after a failed one is not over"
				}
				return true, fmt.Sprintf("start %d failed: %s", s.Revive.Tries, s.Revive.Why)
			},
			do:     (*effects).retryRevival,
			status: says("starting primary after failure"),
		},
		keyMissingRule(),
		rule{
			id: "starting", when: always("PostgreSQL is starting"),
			status: func(s *State) string {
				if left := s.Revive.Deadline.Sub(s.Now); left > 0 {
					return fmt.Sprintf("PostgreSQL is still starting up, %d seconds until timeout", int(left/time.Second))
				}
				return "primary start has timed out, but continuing to wait because failover is not possible"
			},
		},
	)
}

// failingRule gives up the leader lock if the primary doesn't start. Without a successor the starts go on, unless the data has
// a backup_label, and can only be promoted. This member then starts as a standby, and races like any other.
func failingRule() rule {
	return rule{
		id: "failing", trigger: StartFailed,
		when: func(s *State) (bool, string) {
			allFailed := s.Revive.Tries >= reviveTries && s.Revive.Why != ""
			switch {
			case !allFailed || s.operationRuns() || s.pg().Running:
				return false, fmt.Sprintf("fewer than %d starts have failed", reviveTries)
			case s.Settings.Pause:
				return false, "PostgreSQL doesn't start, but the cluster is paused"
			case s.hasCandidate():
				return true, fmt.Sprintf("%d starts in a row have failed, and a replica can take over: %s", s.Revive.Tries, s.Revive.Why)
			case s.pg().Data.Restored:
				return true, "this data can only be started as a standby: " + s.Revive.Why
			default:
				return false, "PostgreSQL doesn't start, but no replica can take over"
			}
		},
		do: func(e *effects) {
			w := DemoteWork{Why: "the primary can't be started", Mode: "kill"}
			if !e.hasCandidate() {
				w.Mode = "fast" // the others are to wait for this member
			}
			e.beginDemotion(w)
		},
		status: says("released leader key after trying and failing to start postgres"),
	}
}

// startedByHandRule stops a server that an operator has started as a standby (S65), if the archive hangs. Its recovery has not
// begun, so the data can still be started as a primary, which needs no archive.
func startedByHandRule() rule {
	return rule{
		id: "started-by-hand", only: func(s *State) bool { return s.pg().ArchiveCall.For >= briefWait },
		when: func(s *State) (bool, string) {
			switch p := s.pg(); {
			case s.Settings.Pause:
				return false, "maintenance mode is on"
			case s.observationOutdated() && !s.doing(StartPrimary{}):
				return false, "an operation is under way, or its result has not been observed yet"
			case !p.Running || p.Ready || p.Data.Standby:
				return false, "PostgreSQL is not waiting to begin its recovery"
			default:
				return true, "PostgreSQL was started by hand, and its restore_command does not answer; restarting it as the primary"
			}
		},
		do:     func(e *effects) { e.operate(Stop{Mode: "immediate", Patience: time.Second}) },
		status: says("starting primary after failure"),
	}
}
