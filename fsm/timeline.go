package fsm

import "github.com/pgregent/regent/events"

// The archive may have a timeline that is not the cluster's. A standby that replayed it would seem to be ahead, and lack
// acknowledged commits. So it is told the cluster's last timeline when it starts, and is pinned to that if the archive has a later one
// (S38).

// LastTimeline returns the cluster's last timeline. It is 0 if the cluster may have a later one than this member knows,
// which the archive then supplies.
func (s *State) LastTimeline() events.Timeline {
	v := s.view()
	_, last := s.pg().Data.End()
	for _, m := range s.Memory.Members {
		if m.Name == s.Memory.Leader && m.IsPrimary() {
			last = max(last, m.Timeline)
		}
	}
	// Unless the store confirms otherwise, a later timeline may be the cluster's. In synchronous mode pinning is safe
	// anyway, since a member is not promoted without that timeline's commits.
	confirmed := s.Store.Read != 0 && v.Initialize.SystemID.Valid() && v.Status.Version != 0 && !s.behind()
	if v.History.Timeline() > last || s.pg().Data.Restored || !confirmed && s.Memory.Sync.Leader == "" {
		return 0
	}
	return last
}

// outlivedPin reports that this standby is pinned to a timeline which its upstream has left. For another upstream it is restarted anyway.
func (s *State) outlivedPin() bool {
	leader, _ := s.view().Member(s.leader().Name)
	p, up, serves, timeline := s.pg(), s.upstream(), s.serves(leader), leader.Timeline
	if s.Phase == Relaying {
		up, serves, timeline = s.relaySource(), s.remoteVerdict() == events.VerdictFollow, s.Relay.Timeline
	}
	return p.PinnedTo != 0 && s.standbyUp() && !s.Settings.Pause && serves && timeline > p.PinnedTo && up != nil &&
		up.Addr() == p.ConfiguredUpstream
}
