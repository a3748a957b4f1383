package fsm

import (
	"fmt"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// A planned change loses no acknowledged write (S34). If the leader stopped by plan and this member lacks the end of
// its WAL, no timeout lets this member lead. Only getting that WAL does, or an operator's failover to it by name.

// lacksPlannedEnd reports whether that keeps this member from leading.
func (s *State) lacksPlannedEnd() (bool, string) {
	f, wish := s.view().Status.Final, s.wish()
	if f == nil || !f.Planned || s.complete() || quorum.Has(f.Holders, s.Self) || wish.Candidate == s.Self && wish.Leader == "" {
		return false, ""
	}
	if slices.ContainsFunc(s.answeringHolders(), func(p events.Peer) bool { return !s.behind(p) }) {
		return false, ""
	}
	what := fmt.Sprintf("wrote WAL up to %s, which this member lacks", f.LSN)
	if f.Open {
		what = "could not tell where its WAL ends"
	}
	return true, fmt.Sprintf("the last leader was stopped by plan and %s; waiting for %s, or for an operator's failover to a member by name",
		what, quorum.Join(f.Holders, " or "))
}

// answeringHolders are the peers that had all of the last leader's WAL, and have said exactly what they have now.
func (s *State) answeringHolders() []events.Peer {
	f := s.view().Status.Final
	return slices.DeleteFunc(slices.Clone(s.Race.Peers), func(p events.Peer) bool {
		return f == nil || !quorum.Has(f.Holders, p.Name) || !p.Reachable || p.AtLeast
	})
}

// awaitsPlannedEnd: nobody answers from whom that WAL could be got.
func (s *State) awaitsPlannedEnd() bool {
	lacks, _ := s.lacksPlannedEnd()
	return lacks && len(s.answeringHolders()) == 0
}
