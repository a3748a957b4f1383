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

// TimelineToPin returns the timeline to pin a starting standby to, or 0 if it may follow the latest one. It is asked
// before the start, and again if PostgreSQL refuses to start because of a timeline.
func TimelineToPin(f events.PinFacts) events.Timeline {
	switch {
	case f.Refused != 0:
		pin := f.Local
		if f.Follows {
			pin = f.Upstream
		}
		if pin >= f.Refused {
			return 0 // it is the cluster's, and this member has diverged from it
		}
		return pin
	case !f.Archived && !f.TimedOut: // without an answer the standby is pinned, which at worst costs a restart
		return 0
	case !f.Follows && f.Fork != nil && *f.Fork >= f.Position:
		// Such a history discards no known WAL, and may be the cluster's after all: a DCS that was recovered from a member
		// that had been down does not know of later failovers.
		return 0
	}
	return max(f.Cluster, f.Local, f.Upstream) // local WAL may hold acknowledged commits, whatever the DCS says
}

// outlivedPin reports that this standby is pinned to a timeline which its upstream has left. For another upstream it is restarted anyway.
func (s *State) outlivedPin() bool {
	leader, _ := s.view().Member(s.leader().Name)
	p, up := s.pg(), s.upstream()
	return p.PinnedTo != 0 && s.standbyUp() && !s.Settings.Pause && leader.IsPrimary() && leader.Timeline > p.PinnedTo && up != nil &&
		up.Addr() == p.ConfiguredUpstream
}
