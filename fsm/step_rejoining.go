package fsm

import (
	"fmt"
	"time"

	"github.com/pgregent/regent/events"
)

// stuckRetry is how often a member that waits for an operator checks whether the cause has gone.
const stuckRetry = time.Minute

// rejoiningRules bring a member whose PostgreSQL is down, or doesn't stream, back onto the leader's history. They
// compare the timeline histories (S23), and then follow, rewind or clone. If the standby does not stream after a step,
// the next one is tried.
func rejoiningRules() []rule {
	rules := []rule{shutdownRule(), foreignRule(), toleratedRule(), pausedForeignRule(), rogueRule(), adoptRule(), relayRule(), {
		id: "judge-void", when: func(s *State) (bool, string) {
			if !s.doing(Judge{}) || !s.comparisonIsVoid() {
				return false, "no comparison with a former leader is under way"
			}
			return true, string(s.Rejoin.Leader) + " no longer leads; cancelling the comparison with its history"
		},
		do: func(e *effects) {
			// That leader may be dead and the connection may hang. A race must not wait for it.
			e.abandon()
			e.Rejoin.dropVerdict()
		},
		status: rejoinStatus,
	}, displacedRule(), wrongUpstreamRule(), {
		id: "busy", when: func(s *State) (bool, string) {
			switch {
			case s.Op != nil:
				return true, s.Op.Kind + " is under way"
			case s.observationOutdated():
				return true, "observing PostgreSQL after the last operation"
			default:
				return false, "no operation is under way"
			}
		},
		status: rejoinStatus,
	}, hiddenRule(), pausedStoppedRule(), {
		id: "release-without-server", when: func(s *State) (bool, string) {
			switch {
			case !s.holdsLock():
				return false, "this member does not hold the leader lock"
			case s.pg().Running:
				return false, "PostgreSQL runs"
			case s.pg().Data.Content != events.DataCluster:
				return true, "this member holds the leader lock, but has no data to start PostgreSQL from: releasing the lock"
			case s.Rejoin.Starts == 0:
				return false, "PostgreSQL has not failed to start"
			default:
				return true, "this member holds the leader lock, but PostgreSQL does not start: releasing the lock"
			}
		},
		do: func(e *effects) { e.releaseKey(0, nil) },
		status: func(s *State) string {
			if dataDirEmpty(s) {
				return "released leader key voluntarily as data dir empty and currently leader"
			}
			return "removed leader key after trying and failing to start postgres"
		},
	}, {
		id: "pause-after-failure", when: (*State).pausesAfterFailure,
		status: func(s *State) string {
			if s.Rejoin.Gone && !s.pg().Running {
				return "failed to start postgres: " + walGone
			}
			if s.Rejoin.Starts > 0 {
				return "failed to start postgres"
			}
			return "pausing after a failed attempt: " + s.Rejoin.Why
		},
	}, {
		id: "up", trigger: ReplicaStarted,
		when: func(s *State) (bool, string) {
			switch {
			case !s.standbyUp():
				return false, "PostgreSQL does not run as a standby"
			case s.Rejoin.Reinit && s.otherLeads():
				return false, "an operator asked for a reinitialization"
			case s.Rejoin.Stage == rejoinStart:
				return true, "PostgreSQL runs as a standby of " + string(s.Rejoin.Leader)
			case s.holdsLock():
				return true, "this member holds the leader lock, and PostgreSQL runs as a standby"
			case s.otherLeads() && s.avoidsLeader():
				return true, "a successor may be needed, and PostgreSQL runs as a standby"
			case s.verdict() == events.VerdictRewind || s.verdict() == events.VerdictClone:
				return false, "the local history has diverged, so the standby can't keep streaming"
			case s.streamsSoundly():
				return true, "PostgreSQL runs as a standby, and streams"
			case !s.otherLeads():
				return true, "there is no leader, and PostgreSQL runs as a standby"
			case s.verdict() == events.VerdictFollow && !s.cannotStream():
				return true, "the local history is a prefix of the upstream's, so it can be followed"
			default:
				return false, "the timeline histories must be compared first"
			}
		},
		do: func(e *effects) {
			if up := e.upstream(); e.Rejoin.Stage != rejoinStart && up != nil && e.pg().ConfiguredUpstream == up.Addr() {
				e.noteIdleUpstream(up.Name) // it follows already, and doesn't stream
			}
			e.Rejoin.started()
			e.Rejoin.dropVerdict()
		},
		status: secondaryStatus,
	}, {
		id: "confirm", when: (*State).lockUnconfirmed,
		do:     (*effects).rereadLock,
		status: says("starting as a secondary"),
	}, resumeRule(), seedRule(), {
		id: "restore", trigger: CloneNeeded, only: dataDirEmpty, when: (*State).backupRestorable,
		do:     (*effects).beginRestore,
		status: cloneStatus,
	}, startAloneRule(), {
		id: "still-starting", when: func(s *State) (bool, string) {
			if s.Rejoin.Reinit {
				return false, "an operator asked for a reinitialization"
			}
			return s.postgresUnresponsive()
		},
		status: unresponsiveStatus("PostgreSQL is still starting up"),
	}, {
		id: "wait-for-primary", when: func(s *State) (bool, string) {
			m, ok := s.view().Member(s.leader().Name)
			if ok && s.leaderServes(m) && s.leaderAddress() != nil {
				return false, string(m.Name) + " is a primary"
			}
			if s.leader().Name == "" {
				return true, "waiting for a leader"
			}
			return true, "waiting until " + s.leaderName() + " is a primary"
		},
		status: says("waiting for the leader to become a primary"),
	}}
	rules = append(append(rules, pausedComparisonRule(), pausedRunningRule()), rejoinStepRules()...)
	return append(rules, rule{
		id: "retry", only: func(s *State) bool { return s.Now.Sub(s.Rejoin.VerdictAt) >= stuckRetry },
		when: always("checking whether this member can rejoin by now"),
		do: func(e *effects) {
			e.Rejoin.allowRewind()
			e.compareHistory()
		},
		status: rejoinStatus,
	}, rule{
		id: "stuck", when: func(s *State) (bool, string) {
			_, text := s.needsClone()
			return true, "this member can't rejoin without an operator: " + text
		},
		status: says("unable to rejoin without losing local data; reinitialize this member"),
	})
}

// comparisonIsVoid reports whether the leader of the current comparison has gone, or this standby may be needed to replace it.
func (s *State) comparisonIsVoid() bool {
	if s.leader().Name != s.Rejoin.Leader {
		return true
	}
	return s.avoidsLeader() && s.standbyUp() && !s.Rejoin.Reinit
}

// streamsSoundly reports whether the standby has a stream that calls for no comparison.
func (s *State) streamsSoundly() bool {
	if !s.pg().Streaming || s.needsComparison() {
		return false
	}
	return s.Postgres.Lasts || !s.cannotStream() // a walreceiver whose request is refused also streams for a moment
}

func rejoinStepRules() []rule {
	return []rule{
		{
			id: "stop-to-clone", when: func(s *State) (bool, string) {
				need, text := s.needsClone()
				ok, _ := s.cloneSourceReady()
				if !need || !ok || !s.pg().Running {
					return false, "PostgreSQL does not have to be stopped for a reinitialization"
				}
				return true, "stopping PostgreSQL to reinitialize it: " + text
			},
			do: func(e *effects) {
				mode := "fast"
				if e.Rejoin.Reinit {
					mode = "immediate" // nothing of it is to be kept
				}
				e.operate(Stop{Mode: mode, Patience: 5 * time.Second})
			},
			status: rejoinStatus,
		},
		{
			id: "clone", trigger: CloneNeeded,
			when: func(s *State) (bool, string) {
				need, text := s.needsClone()
				if !need {
					return false, text
				}
				ok, source := s.cloneSourceReady()
				if !ok {
					return false, source
				}
				return true, text
			},
			do: (*effects).beginClone,
			status: func(s *State) string {
				if s.Rejoin.Reinit {
					return cloneStatus(s)
				}
				return "reinitializing due to diverged timelines"
			},
		},
		reinitWaitingRule(),
		{
			id: "judge-later", when: func(s *State) (bool, string) {
				if s.Now >= s.Rejoin.JudgeAfter || !s.comparedWithThisLeader() {
					return false, "no comparison has just failed"
				}
				return true, s.whyComparisonFails()
			},
			status: rejoinStatus,
		},
		{
			id: "judge", when: func(s *State) (bool, string) {
				if v := s.verdict(); v == "" || v == events.VerdictWait && !s.awaitsCheckpoint() {
					return true, "comparing the timeline history with that of " + s.leaderName()
				}
				return false, "the comparison found: " + s.Rejoin.Verdict.Why
			},
			do:     (*effects).compareHistory,
			status: rejoinStatus,
		},
		{
			id: "follow", when: func(s *State) (bool, string) {
				return s.verdict() == events.VerdictFollow && !s.pg().Running, "verdict: " + string(s.verdict())
			},
			do: func(e *effects) {
				e.Rejoin.beginStart(e.cascadedFrom())
				e.operate(StartStandby{Upstream: e.upstream()})
			},
			status: says("starting as a secondary"),
		},
		{
			id: "stop-to-rewind", when: func(s *State) (bool, string) {
				return s.rewindMayHelp() && s.pg().Running, "PostgreSQL runs: " + fmt.Sprint(s.pg().Running)
			},
			do: func(e *effects) {
				e.stopStandby()
			},
			status: rejoinStatus,
		},
		{
			id: "await-checkpoint", when: func(s *State) (bool, string) {
				if !s.awaitsCheckpoint() {
					return false, "no rewind waits for a checkpoint"
				}
				return true, "waiting for the first checkpoint of " + s.leaderName() + " on its new timeline"
			},
			status: func(s *State) string {
				return "Waiting for checkpoint on " + s.leaderName() + " before rewind"
			},
		},
		{
			id: "rewind", when: func(s *State) (bool, string) {
				if !s.rewindMayHelp() {
					return false, "pg_rewind is not needed, or not possible"
				}
				return true, "the local history has diverged: " + s.Rejoin.Verdict.Why
			},
			do: func(e *effects) {
				e.Rejoin.enter(rejoinRewind)
				e.operate(e.rewind())
			},
			status: rewindStatus,
		},
	}
}

// whyComparisonFails says that comparisons fail. The text does not change from one attempt to the next.
func (s *State) whyComparisonFails() string {
	return fmt.Sprintf("comparing the timeline history with that of %s failed, and is being retried: %s", s.Rejoin.Leader, s.Rejoin.Why)
}

func rejoinStatus(s *State) string {
	onlyCompares := s.Op == nil || s.doing(Judge{})
	switch {
	case s.comparisonsFail() && onlyCompares:
		return s.whyComparisonFails()
	case s.doing(Rewind{}):
		return rewindStatus(s)
	case s.doing(Clone{}):
		return cloneStatus(s)
	default:
		return "starting as a secondary"
	}
}

func rewindStatus(s *State) string {
	if v := s.Rejoin.Verdict; v != nil && v.Unreplayed {
		return "removing unreplayed WAL or history files that " + string(s.Rejoin.Leader) + " doesn't have"
	}
	return "running pg_rewind from " + string(s.Rejoin.Leader)
}
