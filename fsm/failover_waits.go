package fsm

import (
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// This file has the facts by which package succession decides which members a race waits for (S25 to S27), and what a
// leader publishes for that race when it stops.

// streamedToEnd reports whether this member's server is known to have streamed until its leader died. Any WAL that it
// lacks was then in transit. A stream that broke earlier is recognized because the leader went on to publish positions.
func (s *State) streamedToEnd() bool {
	m, end := s.Memory, s.Postgres.StreamEnd
	// If this run has not seen the leader's position grow, the remembered position may be outdated.
	if s.Store.HeardAt != 0 && s.pg().Received != 0 && m.Position <= s.position() {
		return true
	}
	late := min(s.Settings.LoopWait/2, time.Second) // the leader's last write to the store may arrive after its death
	return end != 0 && end >= m.Since && s.Store.HeardAt <= end.Add(late)
}

// ledToEnd reports whether this member's server was the last primary that the store knows of, as after a hand-over
// whose candidate failed. A successor publishes its timeline and position as soon as it is promoted.
func (s *State) ledToEnd() bool {
	v, led := s.view(), s.Postgres.Led
	// A later timeline or position in the store would be a successor's. An outdated store could hide one.
	unsurpassed := v.History.Timeline() <= led && max(v.Status.Optime, s.Memory.Position) <= s.position()
	onOwnTimeline := led != 0 && s.pg().Timeline == led
	storeWouldKnow := !s.storeOutdated() && !s.inStandbyCluster() // a standby cluster has no history key
	return onOwnTimeline && unsurpassed && storeWouldKnow
}

// yield tells the other members why they should not wait for this one's server. An empty reason withdraws that.
func (s *State) yield(why string) { s.Yields = why }

// noteFailingStarts tells a race to wait no longer for a server that doesn't start than for a host that doesn't answer.
func (s *State) noteFailingStarts() {
	startsFail := s.Rejoin.Starts >= reviveTries && !s.observationOutdated() && !s.pg().Running
	if startsFail && s.freeFor() >= s.situation().ComebackWait() {
		s.yield("its PostgreSQL doesn't start")
	}
}

// replayUnfinished reports whether this member can't say yet how far its own WAL goes. Only a promotion ends a replay that is
// stuck, so the member waits only while replay advances.
func (s *State) replayUnfinished() bool {
	return s.pg().Replaying && s.Now < s.replayTimeout()
}

func (s *State) replayTimeout() events.Instant {
	up := s.Postgres.UpAt
	return min(max(s.Postgres.ReplayedAt, up).Add(s.situation().ComebackWait()), up.Add(s.situation().RecoveryWait()))
}

// exactPositionMark returns a number that marks the position in this member's key as the exact end of its WAL in this leader race,
// or 0. A peer that can't reach its REST API then need not wait for it (S26). In synchronous mode the sync key or the votes decide
// instead.
func (s *State) exactPositionMark() events.Revision {
	waits := s.Phase == Racing && s.Race.Holdup.Ends != "" && s.lockFree()
	if !waits || s.syncKeyBinds() {
		return 0
	}
	// A position that can still grow must not be marked, or a peer with less WAL would take itself for level, and lead.
	replayedAll := s.standbyUp() && !s.pg().Replaying
	mayGetMore := s.pg().Streaming || s.Race.Source != "" || s.Race.Kept
	if !replayedAll || mayGetMore {
		return 0
	}
	return s.view().Status.Version + 1
}

// noteAwaited remembers the peers that answered and are waited for. A host that is busy starting PostgreSQL may miss
// the next probe.
func (s *State) noteAwaited() {
	for _, p := range s.Race.Peers {
		if waits, _ := s.race().Awaits(p); waits && p.Answered && !slices.Contains(s.Race.Awaited, p.Name) {
			s.Race.await(p.Name)
		}
	}
}

// hasMemberKey reports whether the member's key is in the store, so that its agent is alive or died within the ttl. On a
// busy host a living agent may miss any timeout.
func (s *State) hasMemberKey(n events.NodeName) bool {
	_, there := s.view().Member(n)
	return there
}

// finalPosition returns this leader's final LSN for its successor, or nil if the end of its WAL isn't known.
func (s *State) finalPosition() *events.FinalPosition {
	d := s.Demote
	// Older data that was started by hand ends before the cluster's WAL, and would make any standby seem complete (S36).
	named := s.situation().Recorded(s.Self)
	recorded := s.syncKeyBinds() && named.ID != ""
	replaced := recorded && (named.ID != s.pg().Data.ID || d.End < named.LSN)
	endKnown := d.End != 0 && s.Postgres.Led != 0
	if !endKnown || replaced && !d.Planned {
		return nil
	}
	ownKey := quorum.Same(s.syncKey().Leader, s.Self) && !s.storeOutdated()
	f := &events.FinalPosition{
		LSN: d.End, End: d.End, Timeline: s.Postgres.Led, Holders: []events.NodeName{s.Self}, Planned: d.Planned, Open: d.Open,
		Vouched: ownKey && recorded && !replaced,
	}
	if d.Checkpoint != 0 {
		f.LSN, f.Timeline = d.Checkpoint, s.timelineAt(d.Checkpoint)
	}
	if data := s.pg().Data; data.ControlState == "shut down" && f.Vouched {
		f.ShutdownAt = data.ShutdownAt
	}
	for _, st := range d.Standbys {
		if st.Flushed >= f.LSN && st.Name != s.Self && !d.Open {
			f.Holders = append(f.Holders, st.Name)
		}
	}
	return f
}

// timelineAt returns the timeline of this leader's history at a position, as far as the store knows. A leader that was
// shut down right after its promotion has written nothing, so a standby with all WAL of the parent timeline lacks
// nothing.
func (s *State) timelineAt(at events.LSN) events.Timeline {
	if h := s.view().History; h.Timeline() == s.Postgres.Led {
		for _, l := range h.Lines {
			if at <= l.LSN {
				return l.Timeline
			}
		}
	}
	return s.Postgres.Led
}

// patroniMayRace reports whether this agent is shutting down, and a Patroni could lead. Patroni doesn't read the final
// LSN. It can only be held back by letting the leader key expire, and this member may be back before that.
func (s *State) patroniMayRace() bool {
	return s.Phase == Stopping && !s.syncKeyBinds() && s.someMember(func(m events.Member) bool {
		patroni := m.Name != s.Self && m.Regent == ""
		return patroni && m.APIURL != "" && !m.Tags.NoFailover
	})
}

// backoffEnd returns until when primary_race_backoff keeps this standby out of a race, or 0 if it doesn't. A primary
// that has lost the leader key and still sends WAL may be about to take the key back. The wait ends early when the
// stream ends, or brings nothing for a loop_wait.
func (s *State) backoffEnd() events.Instant {
	free := s.Memory.Free
	if s.Settings.RaceBackoff == 0 || free == 0 {
		return 0
	}
	streams := s.Phase == Following && s.pg().Streaming
	if !streams || s.request().Candidate != "" || s.inStandbyCluster() {
		return 0
	}
	return min(free.Add(s.Settings.RaceBackoff), max(free, s.Postgres.ReplayedAt).Add(s.Settings.LoopWait))
}

func (s *State) raceBacksOff() bool { return s.Now < s.backoffEnd() }
