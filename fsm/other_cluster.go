package fsm

import (
	"slices"

	"github.com/pgregent/regent/events"
)

// A copy of a cluster has the original's system identifier, and often its names and passwords. Either one may remember an address
// at which the other answers (S71).

// withoutCopies discards a peer's answer if it comes from a server of another cluster. Sometimes that is not certain, as after a
// typing error in a member's scope. The server may then still be this cluster's primary, so its answer is only marked. It blocks a
// promotion until an operator fails over to a named member.
func (s *State) withoutCopies(p events.Peer) events.Peer {
	if s.hasMemberKey(p.Name) {
		return p
	}
	certain := false
	switch {
	case p.Path != "" && s.Path != "" && p.Path != s.Path:
		p.Foreign, certain = "it has its keys under "+p.Path, s.memberHasLeft(p.Name)
	case p.OtherName != "" && !s.Memory.System.Valid() && s.view().Initialize.Version == 0:
		p.Foreign = "its cluster_name is " + p.OtherName
	case s.Retired(p.Name) && s.peerHadOtherLeader(p):
		// A member that was down itself can't rule out that the peer has led since, and that the DCS was restored afterwards.
		p.Foreign, certain = "it had left this cluster, and has no key in this DCS", s.streamedToEnd() || s.ledToEnd()
	default:
		return p
	}
	if certain || s.situation().Chosen() {
		return events.Peer{Name: p.Name, Why: "it belongs to another cluster: " + p.Foreign}
	}
	return p
}

// memberHasLeft reports whether the member left while the cluster had a leader, and the DCS still has that cluster.
func (s *State) memberHasLeft(n events.NodeName) bool {
	left := slices.ContainsFunc(s.Memory.Departed, func(m events.Member) bool { return m.Name == n })
	storeHasCluster := s.remembersData() && !s.storeOutdated()
	return left && n != s.Memory.Leader && storeHasCluster
}

// Retired reports whether the member has left under a leader, and the DCS shows no later leader that this member has missed.
func (s *State) Retired(n events.NodeName) bool {
	return s.memberHasLeft(n) && s.view().Term.Number == s.Memory.Term
}

// peerHadOtherLeader reports whether the peer has had a leader that this DCS doesn't know. A standby that is merely cut off from
// the DCS has not. In maintenance mode an operator may have promoted it.
func (s *State) peerHadOtherLeader(p events.Peer) bool {
	latest := max(s.view().History.Timeline(), s.pg().Timeline, 1)
	return !s.Settings.Pause && (p.Primary || p.Timeline > latest)
}
