package fsm

import (
	"slices"

	"github.com/pgregent/regent/events"
)

// The archive may have a timeline that is not the cluster's. A standby that replayed it would seem to be ahead, and lack
// acknowledged commits. So it is told the cluster's last timeline when it starts, and is pinned to that if the archive has a later one
// (S38).

// LastTimeline returns the cluster's last timeline. It is 0 if the cluster may have a later one than this member knows,
// which the archive then supplies.
func (s *State) LastTimeline() events.Timeline {
	v := s.view()
	_, last := s.pg().Data.End()
	if m := s.lastLeader(); m.IsPrimary() {
		last = max(last, m.Timeline)
	}
	if v.History.Timeline() > last || s.pg().Data.Restored {
		return 0
	}
	// Unless the store confirms otherwise, a later timeline may be the cluster's. In synchronous mode pinning is safe
	// anyway, since a member is not promoted without that timeline's commits.
	storeHasCluster := v.Initialize.SystemID.Valid() && v.Status.Version != 0
	confirmed := s.storeWasRead() && storeHasCluster && !s.storeOutdated()
	if !confirmed && s.Memory.Sync.Leader == "" {
		return 0
	}
	return last
}

// outlivedPin reports whether this standby is pinned to a timeline that its upstream has left. It would never get more WAL without
// a restart. A change of the upstream restarts it anyway.
func (s *State) outlivedPin() bool {
	leader := s.leaderMember()
	p, up, serves, timeline := s.pg(), s.upstream(), s.leaderServes(leader), leader.Timeline
	if s.Phase == Relaying {
		up, serves, timeline = s.relaySource(), s.remoteVerdict() == events.VerdictFollow, s.Relay.Timeline
	}
	upstreamOnLaterTimeline := up != nil && up.Addr() == p.ConfiguredUpstream && serves && timeline > p.PinnedTo
	return p.PinnedTo != 0 && s.standbyUp() && upstreamOnLaterTimeline && !s.Settings.Pause
}

// lastLeader returns the remembered key of the last leader, if that is another member.
func (s *State) lastLeader() events.Member {
	m, _ := events.ClusterView{Members: s.Memory.Members}.Member(s.Memory.Leader)
	return m
}

// ownTimeline returns the timeline of the server, or of its data if it doesn't answer.
func (s *State) ownTimeline() events.Timeline {
	_, stored := s.pg().Data.End()
	return max(stored, s.pg().Timeline)
}

// takenTimelines returns the cluster's timeline switches from this member's timeline on. It lacks the WAL after them.
func (s *State) takenTimelines() []events.HistoryLine { return s.switchesFrom(s.pg().Timeline) }

func (s *State) switchesFrom(tl events.Timeline) []events.HistoryLine {
	lines := s.view().History.Lines
	i := slices.IndexFunc(lines, func(l events.HistoryLine) bool { return l.Timeline == tl })
	if i < 0 {
		return nil
	}
	return lines[i:]
}

// usedTimeline returns the highest timeline that the cluster has made or may have, or 0 if that is this member's own. PostgreSQL
// would learn it from the archive, which may not answer. Two timelines with one number would overwrite or block each other there.
func (s *State) usedTimeline() events.Timeline {
	last := max(s.ownTimeline(), s.view().History.Timeline())
	known := slices.Concat(s.view().Members, s.Memory.Members, s.Memory.Departed)
	for _, m := range known {
		if m.IsPrimary() || slices.Contains(s.Unheard, m.Name) || m.Name == s.Memory.Leader {
			last = max(last, m.Timeline)
		}
	}
	for _, name := range s.Unheard {
		if m := s.memberKey(name); m.Unfit == "" || m.Timeline == 0 { // else it has said since where it is
			last++
		}
	}
	if last == s.ownTimeline() {
		return 0
	}
	return last
}

// noteUnheardSuccessor maintains State.Unheard. A standby that gets the leader lock can archive its new timeline, and die before
// it has published that.
func (e *effects) noteUnheardSuccessor() {
	var successor events.NodeName
	leader := e.leaderMember()
	published := leader.IsPrimary() && leader.Timeline != 0
	switch {
	case e.primaryUp() || published || e.ReadOnly():
		e.Unheard = nil
	case !e.pg().CanBypassArchive:
	case e.otherLeads() && e.leaderPromotes():
		successor = leader.Name
	case e.missedPromotion():
		successor = e.view().Sync.Leader
	}
	if successor != "" && !slices.Contains(e.Unheard, successor) {
		e.Unheard = append(slices.Clone(e.Unheard), successor)
	}
}

// missedPromotion reports whether only the sync key tells of another member's new timeline, as when this agent was away meanwhile.
func (s *State) missedPromotion() bool {
	k := s.view().Sync
	begun := k.History.Timeline
	if k.History.Fork != 0 {
		begun++
	}
	return k.Leader != s.Self && begun > max(s.ownTimeline(), 1) && begun > s.usedTimeline()
}
