package fsm

import (
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// After an ordinary failover in synchronous mode, no client has seen the diverged commits acknowledged, and a rewind saves no
// rows. It does if the member doesn't know that the failover was an ordinary one.

// vouchedLeader returns the new leader if the previous sync key shows that it had all acknowledged commits, and "" otherwise.
//
// In quorum mode the key names standbys that may lack commits, and an operator can force the promotion of one. Only that successor
// knows whether it was forced. The missing commits would be on another standby of the key, so such a standby vouches for no
// successor.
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

// rewind returns the Rewind action. It asks for the diverged rows to be saved if they may have been acknowledged.
func (s *State) rewind() Rewind {
	d := s.Rejoin.Verdict
	// A member that was away may have missed a promotion in between.
	ordinary := s.Memory.Vouched == s.leader().Name && d.UpstreamTimeline == d.LocalTimeline+1
	return Rewind{Upstream: s.rewindSource(), Acknowledged: s.Settings.Sync && !ordinary}
}
