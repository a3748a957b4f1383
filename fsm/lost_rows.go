package fsm

import (
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// After an ordinary failover in synchronous mode, no client has seen the diverged commits acknowledged, and a rewind saves no
// rows. It does if the member doesn't know that the failover was an ordinary one.

// vouchedLeader returns the leader of the view's sync key, or "" if the key before doesn't vouch for it.
//
// A quorum's key names standbys that may lack commits, and an operator can force one of those. Only the successor knows of that.
// The commits are then on another of those standbys, so that one trusts no successor.
func (s *State) vouchedLeader(before events.Sync, v events.ClusterView) events.NodeName {
	heir, _ := v.Member(v.Sync.Leader)
	named := quorum.DataOf(before.Data, heir.Name).ID
	otherData := named != "" && named != heir.DataID
	mayHaveMoreCommits := before.Quorum > 0 && quorum.Has(before.Standbys, s.Self)
	if !quorum.Has(before.Standbys, heir.Name) || otherData || mayHaveMoreCommits {
		return ""
	}
	return heir.Name
}

// rewind returns the action for the verdict.
func (s *State) rewind() Rewind {
	d := s.Rejoin.Verdict
	// A member that was away may have missed a promotion in between.
	ordinary := s.Memory.Vouched == s.leader().Name && d.UpstreamTimeline == d.LocalTimeline+1
	return Rewind{Upstream: s.rewindSource(), Acknowledged: s.Settings.Sync && !ordinary}
}
