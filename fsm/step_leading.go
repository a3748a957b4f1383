package fsm

import (
	"fmt"
	"time"
)

func leadingRules() []rule {
	rules := append([]rule{stalledRule(), stayRule(), whenPrepared(shutdownRule()), foreignRule()}, pausedLeadingRules()...)
	rules = append(append(rules, resumedRule()), mustHold(fromTheStart)...)
	rules = append(rules,
		cutOffRule(), dataLostRule(), crashFailoverRule(),
		rule{
			id: "crashed", trigger: PostgresCrashed,
			when: func(s *State) (bool, string) {
				if s.pg().Running {
					return false, "PostgreSQL runs"
				}
				return true, s.downText()
			},
			do:     (*effects).beginRevival,
			status: says("starting primary after failure"),
		},
		claimRule(func(s *State) bool { return s.standbyUp() && !s.operationRuns() }),
		rule{
			id: "not-primary", trigger: NotPrimary,
			when: func(s *State) (bool, string) {
				if !s.standbyUp() || s.operationRuns() {
					return false, "PostgreSQL is not a standby"
				}
				return true, "PostgreSQL is in recovery, and this member holds the leader lock"
			},
			do:     (*effects).promote,
			status: says("promoted self to leader because I had the session lock"),
		},
		keyMissingRule(),
		whenPrepared(switchoverRule()), checkRequestRule(), refuseSwitchoverRule(), dropScheduleRule(),
		whenPrepared(restartRule()),
	)
	rules = append(append(rules, syncRules()...), failsafeRule())
	return append(rules, lingeringRule(), archiverRule(PrimaryStalled, (*effects).leaveToArchiver),
		hungRule(), preparingRule(), stallingRule(),
		unresponsiveRule(),
		rule{
			id: "leading", when: func(s *State) (bool, string) {
				return true, fmt.Sprintf("this member holds the leader lock; the local lease deadline is in %s",
					s.leaseDeadline().Sub(s.Now).Round(time.Millisecond))
			},
			status: leaderStatus,
		},
	)
}

// hungRule demotes a primary that runs and has not answered for as long as a start may take, for example because its
// disk hangs.
func hungRule() rule {
	return rule{
		id: "hung", trigger: StartTimedOut,
		when: func(s *State) (bool, string) {
			silent, text := s.postgresHangs()
			if !silent || s.Postgres.Silent == 0 {
				return false, text
			}
			left := s.hungTimeout() - s.Now.Sub(s.Postgres.Silent)
			switch {
			case left > 0:
				return false, fmt.Sprintf("%s, %d seconds until timeout", text, int(left/time.Second))
			case s.Settings.Pause:
				return false, text + ", but maintenance mode is on"
			case !s.hasCandidate():
				return false, text + ", but no replica can take over"
			default:
				return true, text + ", for longer than primary_start_timeout, and a replica can take over"
			}
		},
		do:     demotes("kill", "the primary does not answer"),
		status: says("stopped PostgreSQL because of startup timeout"),
	}
}

// lingerLimit is how long a primary that was stopped from outside may wait for its standbys and its archiver. They get
// the remaining WAL from the next server.
const lingerLimit = 2 * time.Second

// lingeringRule stops a server that accepts no connections and doesn't exit. An unreachable standby delays the shutdown
// for wal_sender_timeout, which is a minute by default.
func lingeringRule() rule {
	return rule{
		id: "lingering", when: func(s *State) (bool, string) {
			switch {
			case s.Postgres.Lingers == 0 || s.operationRuns() || s.Settings.Pause:
				return false, "PostgreSQL is not stuck in a shutdown"
			case s.Now < s.Postgres.Lingers.Add(lingerLimit):
				return false, "PostgreSQL is shutting down, and may finish by itself"
			default:
				return true, "PostgreSQL was stopped from outside and has written its shutdown checkpoint, but still waits for a standby or the " +
					"archiver; stopping it immediately, to start it again"
			}
		},
		do:     func(e *effects) { e.operate(Stop{Mode: "immediate", Restart: true, Patience: e.stopTimeout(true)}) },
		status: says("starting primary after failure"),
	}
}
