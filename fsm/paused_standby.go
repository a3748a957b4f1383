package fsm

import (
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/topology"
)

// Maintenance mode stops no server, and commits may wait for a standby all through it. So a standby keeps its upstream, or gets one.

// keptUpstream returns the member that this standby's files name, for a start in maintenance mode without a leader. The primary
// may be running without its agent, and then can't stop waiting for this standby.
func (s *State) keptUpstream() *events.Upstream {
	if !s.Settings.Pause || s.otherLeads() {
		return nil
	}
	if s.mayHaveVoted() || s.Postgres.Wrote {
		return nil
	}
	v := s.view()
	v.Members = s.Peers()
	for _, m := range v.Members {
		if up := topology.Address(v, m.Name); up != nil && up.Addr() == s.pg().Data.Upstream {
			return up
		}
	}
	return nil
}

// pausedComparisonRule compares the history of a running standby with the leader's. That changes nothing, and the standby follows only
// if it needs no rewind.
func pausedComparisonRule() rule {
	return rule{
		id: "paused-judge", only: func(s *State) bool { return s.Settings.Pause && s.standbyUp() && !s.Rejoin.Reinit },
		when: func(s *State) (bool, string) {
			justFailed := s.comparedWithThisLeader() && s.Now < s.Rejoin.JudgeAfter
			return reasonFor(s.verdict() == "" && !justFailed, "comparing the timeline history with that of "+s.leaderName(),
				"the histories have been compared, or that has just failed")
		},
		do:     (*effects).compareHistory,
		status: secondaryStatus,
	}
}
