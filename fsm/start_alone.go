package fsm

import (
	"time"

	"github.com/pgregent/regent/events"
)

// A stopped member compares its history with the leader's before it starts (S23). If it can't, it starts without an upstream.
// That lets it serve reads, and take over: a leader whose PostgreSQL is broken keeps the lock until a standby runs. Only a former
// primary stays down, as long as the leader's PostgreSQL runs.

const (
	// leaderGrace is how long a stopped member waits for the leader's PostgreSQL. It outlasts an ordinary promotion, because a
	// former primary would have to be stopped again for its rewind.
	leaderGrace = 10 * time.Second
	// aloneGrace is how long a standby that was started without an upstream may take to answer, once there is a leader.
	aloneGrace = 3 * time.Second
)

func startAloneRule() rule {
	return rule{
		id: "start-alone", trigger: StandbyStartNeeded,
		when: func(s *State) (bool, string) {
			switch {
			case dataDirEmpty(s):
				return false, "there is no data to start"
			case s.pg().Running:
				return false, "PostgreSQL runs"
			case s.otherLeads() && !s.comparisonWaitOver():
				return false, s.leaderName() + " leads"
			case s.pg().Data.Content == events.DataBroken:
				return false, "the data directory can't be used: " + s.pg().Data.Problem
			case s.storeDown():
				return true, "the DCS does not answer; starting as a standby, so that reads are possible"
			case s.otherLeads():
				return true, "the timeline history can't be compared with that of " + s.leaderName() + "; starting without an upstream"
			default:
				return true, "there is no leader to follow"
			}
		},
		do: func(e *effects) {
			e.Rejoin.beginStartAlone()
			e.Postgres.mayHaveOwnWAL(e.pg().Data.WasPrimary())
			e.operate(StartStandby{Upstream: e.keptUpstream()})
		},
		status: says("starting as a secondary"),
	}
}

// comparisonWaitOver reports whether this member should stop waiting for a comparison with the leader.
func (s *State) comparisonWaitOver() bool {
	waited := s.Now.Sub(max(s.Since, s.Store.LeaderSince)) >= leaderGrace
	justFailed := s.comparisonsFail() && s.Now < s.Rejoin.JudgeAfter // so that starts which fail can't keep it from the next one
	noStream := s.Settings.Tags.NoStream
	switch {
	case noStream && justFailed: // it needs no upstream, so it makes a single attempt
		return true
	case !s.leaderRuns(): // a former primary hopes for that attempt, to save its backlog first (S40)
		return waited || noStream && !s.pg().Data.WasPrimary()
	case s.hasBeenPrimary(): // it would send its diverged WAL to standbys that have not learnt of the new leader
		return false
	default:
		return justFailed && waited
	}
}

// hasBeenPrimary reports whether the data may have WAL that this member wrote itself, and that was not compared since.
func (s *State) hasBeenPrimary() bool { return s.Postgres.Wrote || s.pg().Data.WasPrimary() }

// FollowsByArchive reports whether this member follows the leader without an upstream, and all its WAL is known to be the cluster's.
func (s *State) FollowsByArchive() bool {
	compared := s.Postgres.Compared != 0 && !s.Postgres.Wrote
	return s.Settings.Tags.NoStream && s.otherLeads() && compared
}

// leaderRuns reports whether the leader's member key shows a server that this member can compare with.
func (s *State) leaderRuns() bool {
	m := s.leaderMember()
	return s.leaderAddress() != nil && s.leaderServes(m) && m.State == "running"
}

// comparisonsFail reports whether the last comparison with the current leader has failed.
func (s *State) comparisonsFail() bool { return s.Rejoin.Unanswered > 0 && s.comparedWithThisLeader() }

// leaderAppearedRule stops a standby that was started without an upstream. One that needs WAL to become consistent never answers,
// and it can't be pointed at an upstream while it doesn't answer.
func leaderAppearedRule() rule {
	return rule{
		id: "leader-appeared", when: func(s *State) (bool, string) {
			overdue := s.pg().Running && !s.pg().Ready && s.phaseAge() >= aloneGrace
			nothingToGain := s.comparisonsFail() && !s.pg().AwaitsWAL // it still replays, and would get no upstream
			switch {
			case s.Rejoin.Stage != rejoinStartAlone || !s.leaderRuns() || s.Settings.Tags.NoStream:
				return false, "PostgreSQL was not started without an upstream, or there is no leader"
			case !overdue, nothingToGain:
				return false, "PostgreSQL was started without an upstream, and may still come up"
			default:
				return true, "PostgreSQL was started without an upstream and does not answer, and " + s.leaderName() + " leads"
			}
		},
		do: func(e *effects) {
			e.Rejoin.startCancelled()
			e.Rejoin.explain("it was started without an upstream")
			e.stopStandby()
		},
		status: says("starting as a secondary"),
	}
}
