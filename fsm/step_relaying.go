package fsm

import (
	"cmp"
	"fmt"

	"github.com/pgregent/regent/events"
)

// relayingRules are those of a standby leader. Nothing is writable, so the server is not stopped when the lease is
// lost.
func relayingRules() []rule {
	rules := []rule{shutdownRule(), foreignRule(), displacedRule(), toleratedRule(), pausedForeignRule(), rogueRule(), adoptRule(), {
		id: "over", trigger: RelayEnded,
		when: func(s *State) (bool, string) {
			if !s.holdsLock() {
				return true, "this member no longer holds the leader lock"
			}
			return reasonFor(!s.ReadOnly(), "this is no longer a standby cluster", s.whyReadOnly())
		},
		do: func(e *effects) {
			if e.doing(Judge{}) {
				e.abandon() // the connection to a dead remote may hang for long
			}
			e.Relay.reset()
		},
	}, {
		id: "unable", trigger: RelayFailed, when: (*State).cannotRelay,
		do: func(e *effects) {
			_, why := e.cannotRelay()
			e.beginDemotion(DemoteWork{Why: why, Mode: "kill"})
		},
		status: says("removed leader lock because postgres is not running"),
	}, keyMissingRule(), {
		id: "busy", when: func(s *State) (bool, string) {
			return reasonFor(s.observationOutdated() && !s.doing(Judge{}), "an operation is under way, or its result has not been observed yet",
				"no operation on PostgreSQL is under way")
		},
		status: relayStatus,
	}, reinitLeaderRule(), switchoverRule(), checkRequestRule(), refuseSwitchoverRule(), outgrownRule(), dropScheduleRule(), restartRule()}
	return append(append(rules, remoteRules()...), rule{
		id: "relaying", when: func(s *State) (bool, string) {
			switch trouble := cmp.Or(s.relayTrouble(), s.awaitsArchive()); {
			case trouble != "":
				return true, trouble
			case s.pg().Streaming:
				return true, "the standby leader, streaming from " + s.pg().Upstream
			case s.relaySource() == nil:
				return true, "the standby leader, with WAL from the archive alone"
			default:
				return true, "the standby leader, not streaming from " + s.relaySource().Addr()
			}
		},
		status: relayStatus,
	})
}

// remoteRules keep the server running, and on the remote's history. It serves reads whether the remote answers or not.
// Only an operator has its data replaced by a new copy, because it may be the last one left.
func remoteRules() []rule {
	mayOperate := func(s *State) bool { return !s.operationRuns() && s.Now >= s.Relay.RetryAt }
	return []rule{{
		id: "rewind", when: func(s *State) (bool, string) {
			return reasonFor(mayOperate(s) && s.relayRewinds(), "the local history has diverged from the remote's: "+s.Relay.Why, "no rewind is due")
		},
		do: func(e *effects) {
			if e.pg().Running {
				e.stopStandby()
			} else {
				e.operate(Rewind{Upstream: *e.relaySource()})
			}
		},
		status: relayStatus,
	}, {
		id: "follow", when: func(s *State) (bool, string) {
			want := ""
			if up := s.relayUpstream(); up != nil {
				want = up.Addr()
			}
			has := s.pg().ConfiguredUpstream
			mayFollow := mayOperate(s) && s.inStandbyCluster() && s.standbyUp()
			return reasonFor(mayFollow && has != want, "upstream should be "+orNone(want)+", is "+orNone(has), "no other upstream is due")
		},
		do:     func(e *effects) { e.operate(Follow{Upstream: e.relayUpstream()}) },
		status: relayStatus,
	}, {
		id: "judge", when: func(s *State) (bool, string) {
			up, w := s.relaySource(), s.Relay
			// A new remote is compared at once, because its WAL could overwrite the local one. The same remote is compared again
			// until the stream holds: it may have failed over to another history, and the walreceiver would then retry for ever.
			due := up != nil && !s.operationRuns() && (w.Of != up.Addr() || !w.Sound && s.Now >= w.JudgeAt)
			return reasonFor(due, "comparing the timeline history with the remote's", "no comparison is due")
		},
		do:     (*effects).compareWithRemote,
		status: relayStatus,
	}, {
		id: "start", when: func(s *State) (bool, string) {
			return reasonFor(mayOperate(s) && !s.pg().Running, "PostgreSQL is down", "no start is due")
		},
		do:     (*effects).startStandbyLeader,
		status: relayStatus,
	}}
}

// cannotRelay reports whether the standby leader should release the leader key.
func (s *State) cannotRelay() (bool, string) {
	down := !s.pg().Running && !s.observationOutdated()
	switch {
	case down && s.pg().Data.Content != events.DataCluster:
		return true, "there is no data to start PostgreSQL from"
	case down && s.Settings.Pause && !s.stoppedForRequest():
		return true, "maintenance mode is on, and PostgreSQL is down: it is not started"
	case s.Settings.Pause || !s.hasCandidate():
		return false, "maintenance mode is on, or no replica can take over"
	case down && s.Relay.Starts >= reviveTries:
		return true, fmt.Sprintf("PostgreSQL was started %d times and doesn't stay up, and a replica can take over", s.Relay.Starts)
	case s.Postgres.Silent != 0 && s.pg().Running && s.Now.Sub(s.Postgres.Silent) >= s.hungTimeout():
		return true, "PostgreSQL has not answered for longer than primary_start_timeout, and a replica can take over"
	default:
		return false, "PostgreSQL is running, or may still start"
	}
}
