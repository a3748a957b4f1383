package fsm

import (
	"cmp"
	"time"

	"github.com/pgregent/regent/events"
)

// restartingRules stop PostgreSQL, and start it in the same role.
func restartingRules() []rule {
	rules := append([]rule{stalledRule(), shutdownRule(), foreignRule()}, mustHold(func(s *State) bool { return s.Restart.Primary })...)
	up := func(s *State) bool {
		return (s.Restart.Stage == restartStarted || s.Restart.Stage == restartStopFailed) && !s.observationOutdated()
	}
	return append(rules,
		archiverRule(PrimaryStalled, (*effects).leaveToArchiver),
		rule{
			id: "primary-up", trigger: Restarted,
			when: func(s *State) (bool, string) {
				return reasonFor(up(s) && s.primaryUp(), "the restarted primary is up", "no restarted primary is up")
			},
			do:     (*effects).restarted,
			status: leaderStatus,
		},
		rule{
			id: "standby-up", trigger: ReplicaFound,
			when: func(s *State) (bool, string) {
				return reasonFor(up(s) && s.standbyUp(), "the restarted standby is up", "no restarted standby is up")
			},
			do:     (*effects).restarted,
			status: secondaryStatus,
		},
		rule{
			id: "start", when: func(s *State) (bool, string) {
				down := s.Restart.Stage == restartStopFailed && !s.observationOutdated() && !s.pg().Running
				return reasonFor(s.Restart.Stage == restartStart || down, "PostgreSQL is down, and is to be started again",
					"PostgreSQL is not to be started now")
			},
			do: func(e *effects) {
				e.Restart.startOrdered(e.Now)
				if e.Restart.Primary {
					e.startPrimary()
				} else if e.isStandbyLeader() {
					e.operate(StartStandby{Upstream: e.relayUpstream()})
				} else if !e.needsComparison() {
					e.operate(StartStandby{Upstream: cmp.Or(e.upstream(), e.keptUpstream())})
				} else {
					e.operate(StartStandby{})
				}
			},
			status: says("restart in progress"),
		},
		rule{
			id: "timed-out", trigger: StartTimedOut,
			when: func(s *State) (bool, string) {
				switch {
				case !s.Restart.Primary || s.restartLimit() <= 0 || s.Now < s.restartDeadline():
					return false, "there is time left"
				case s.postgresRefusesAgent():
					_, why := s.postgresHangs()
					return false, why
				case s.Settings.Pause:
					return false, "the restart has timed out, but maintenance mode is on"
				case !s.hasCandidate():
					return false, "no replica can take over"
				default:
					return true, "the restart takes longer than primary_start_timeout, and a replica can take over"
				}
			},
			do:     demotes("kill", "the restarted primary did not come up in time"),
			status: says("stopped PostgreSQL because of startup timeout"),
		},
		keyMissingRule(),
		rule{
			id: "working", when: func(s *State) (bool, string) {
				return reasonFor(s.observationOutdated() || s.pg().Running, "a step of the restart is under way", "no step of the restart is under way")
			},
			status: func(s *State) string {
				if s.Restart.Primary {
					return "updated leader lock during restart"
				}
				return "restart in progress"
			},
		},
		rule{
			id: "failed", trigger: StartFailed,
			when:   always("PostgreSQL did not come up again"),
			do:     func(e *effects) { e.answerRestart(false, "restart failed") },
			status: says("restart failed"),
		},
	)
}

// restartLimit is how long a restarted primary may take; 0 or less: for ever.
func (s *State) restartLimit() time.Duration {
	if s.Restart.Timeout > 0 {
		return s.Restart.Timeout
	}
	return s.Settings.PrimaryStartTimeout
}

// restartDeadline returns when a primary's restart times out. The limit applies to the start. The stop may go on for as
// long as it makes progress.
func (s *State) restartDeadline() events.Instant {
	deadline := max(s.Since, s.Restart.Started).Add(s.restartLimit())
	if s.doing(Stop{}) {
		return max(deadline, s.stopOverdue("fast", true))
	}
	return deadline
}

// restarted answers the request once the server is up. If the stop failed, the server was not restarted.
func (e *effects) restarted() {
	if e.Restart.Stage == restartStarted {
		e.answerRestart(true, "restarted successfully")
	} else {
		e.answerRestart(false, "restart failed")
	}
}
