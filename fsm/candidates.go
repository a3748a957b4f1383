package fsm

import (
	"cmp"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/takeover"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/fsm/succession"
)

// Package succession decides who may lead, and who goes first. This file gives it the facts.

func (s *State) situation() succession.Situation {
	return succession.Situation{
		Self: s.Self, Now: s.Now, Settings: &s.Settings, View: &s.Store.View, Postgres: &s.Postgres.State, Position: s.position(),
		Request: s.request(), Sync: s.syncKeyBinds(), SyncData: s.syncKey().Data, StandbyCluster: s.inStandbyCluster(),
		Resumes: s.Configuration.Unusable != "" && s.resumesUnderInvalidConfig(), Restarted: s.restartsPrimary(),
		Misconfigured: s.Configuration.Willing, RanAsPrimary: s.Postgres.Wrote, WonUnder: s.Store.Final,
		Doubted: s.Store.View.Status.Final != nil && s.storeOutdated(), PatroniLed: s.patroniLed(),
	}
}

// patroniLed reports whether the last leader ran Patroni. Each Regent that leads begins a term. So none has led since if the
// store has the term that this member remembers, and none ever has if it has no term.
func (s *State) patroniLed() bool {
	m, term := &s.Memory, s.view().Term.Number
	if i := slices.IndexFunc(m.Members, func(x events.Member) bool { return x.Name == m.Leader }); i >= 0 {
		return m.Members[i].Regent == "" && term == m.Term
	}
	return m.Leader == "" && term == 0
}

// candidate gathers what the table of all ways to leadership reads. That is many facts, so call it only when this member
// is about to lead.
func (s *State) candidate() *succession.Candidate {
	c := &succession.Candidate{
		Situation: s.situation(), Unusable: s.Configuration.Unusable, FailedUntil: s.unfitUntil(), FailedWhy: s.Unfit.Why,
		Promises: s.promises(), ResumedUntil: s.resumedEnd(), Orphan: s.Pause.Left, BacksOff: s.raceBacksOff(),
		HasLease: s.Lease.ID != "", StoreDown: s.storeDown(), StandbyUp: s.standbyUp(), Replaying: s.replayUnfinished(),
		Seeded: s.dataSeedsCluster(), Ending: s.Shutdown != "", Holds: s.holdsLock(), Armed: s.Keeper.Armed && s.primaryUp(),
		Outdated: s.lockOutdated(), Unchecked: s.lockUnchecked(), StoreBehind: s.storeOutdated(),
	}
	if s.clusterKindUnknown() {
		c.KindUnknown = s.whyReadOnly()
	}
	if i := slices.IndexFunc(s.Memory.Members, func(m events.Member) bool { return !s.hasMemberKey(m.Name) }); i >= 0 && c.StoreBehind {
		c.Absent = s.Memory.Members[i].Name
	}
	return c
}

// mayLead asks the table in succession/eligible.go whether this member may lead in that way, and why not (S61).
func (s *State) mayLead(way succession.Way) (succession.Verdict, string) {
	return s.candidate().MayLead(way)
}

// mayLeadBy is mayLead without the reason.
func (s *State) mayLeadBy(way succession.Way) bool {
	verdict, _ := s.mayLead(way)
	return verdict == succession.Admit
}

// mayRace reports whether this member may try for the leader lock now, or why not.
func (s *State) mayRace() (bool, string) { return s.candidate().MayRace() }

// Holdup returns what keeps this member from taking the free leader lock, and for how long the lock has been free. In maintenance
// mode a cluster is not expected to have a leader, and only a race counts.
func (s *State) Holdup() (succession.Holdup, time.Duration) {
	switch {
	case s.Phase == Racing:
		return s.Race.Holdup, s.freeFor()
	case !s.lockFree() || s.Settings.Pause || s.holdsLock():
		return succession.Holdup{}, 0
	default:
		return s.candidate().Holdup(), s.freeFor()
	}
}

// wayToLock returns the way in which this member would take a free leader lock now.
func (s *State) wayToLock() succession.Way {
	switch {
	case s.Phase == Bootstrapping:
		return succession.Creating
	case s.holdsLock():
		return succession.Keeping
	case s.Phase == Racing:
		return succession.Racing
	default:
		return succession.Adopting
	}
}

// wayToServe returns the way in which this member would make its server writable, now that it has the leader lock.
func (s *State) wayToServe() succession.Way {
	switch {
	case s.Phase == Bootstrapping:
		return succession.Creating
	case s.standbyUp():
		return succession.Named
	default:
		return succession.Restarting
	}
}

// whyNeverLeads returns why this member never leads, whatever happens in the cluster, or "" if it may lead.
func (s *State) whyNeverLeads() string { return s.situation().StandsAside(s.Configuration.Unusable) }

func (s *State) promises() succession.Promises {
	f := s.Failsafe
	unproven := f.Unproven && s.Now < f.UnprovenEnd(s.Settings.TTL)
	return succession.Promises{To: f.Promise.To, Until: f.Promise.Until, Unproven: unproven, OffSince: f.OffSince}
}

// race returns the current state of the race. The result is invalid once the state changes.
func (s *State) race() *succession.Race {
	m := &s.Memory
	return &succession.Race{
		Situation: s.situation(), Peers: s.Race.Peers, AskedUnder: s.Race.Sync, Awaited: s.Race.Awaited,
		Unlocked: s.lockFree(), FreeFor: s.freeFor(), FreeWall: m.FreeWall, LeaderSince: s.Store.LeaderSince, RequestedAt: s.Store.AskedAt,
		BehindSince: s.Race.Ahead, GainedAt: s.Race.Gained,
		Since:  s.Since,
		Lasted: s.streamedToEnd() || s.ledToEnd(), Wrote: s.Postgres.Wrote, Voted: s.Vote.Stage == takeover.Given, Failures: s.Unfit.Count,
		Last: s.lastCluster(), Forgotten: s.storeOutdated(), Arrived: s.StoreEpoch(),
		Orphan: s.Pause.Left, UnnamedUpstream: s.Pause.Origin == originUnnamed, FromBackup: s.Pause.Origin == originBackup,
	}
}

// withTimeline puts a Patroni's standby that reports no timeline on this member's, so that positions decide, as among Patronis.
// Patroni learns a standby's timeline by a local replication connection, which pg_hba.conf may refuse. Its WAL would otherwise
// count for nothing, and it could not vote.
func (s *State) withTimeline(p events.Peer) events.Peer {
	if !p.Reachable || p.Primary || p.Timeline != 0 {
		return p
	}
	if slices.ContainsFunc(s.Peers(), func(m events.Member) bool { return m.Name == p.Name && m.Regent == "" }) {
		p.Timeline = s.pg().Timeline
	}
	return p
}

// LeftHistoryAt returns where the local data forks from the cluster's last timeline, if it was promoted while another member led.
// The others would take its timeline for the latest.
func (s *State) LeftHistoryAt() events.LSN { return s.race().LeftHistoryAt() }

// lastCluster returns what a race may use of the memory. If the data has a new system identifier, as after pg_upgrade,
// the former members can't have more of its WAL. They are asked, but not waited for.
func (s *State) lastCluster() succession.LastCluster {
	m := &s.Memory
	otherData := m.System.Valid() && s.pg().Data.SystemID.Valid() && !s.remembersData()
	if otherData && s.view().Initialize.Version == 0 {
		return succession.LastCluster{Departed: slices.Concat(m.Members, m.Departed)}
	}
	return succession.LastCluster{Known: m.System.Valid(), Leader: m.Leader, Position: m.Position, Members: m.Members, Departed: m.Departed}
}

// hasCandidate reports whether a member could take over from this leader.
func (s *State) hasCandidate() bool { return len(s.handover(nil).Candidates()) > 0 }

// handover returns what this leader knows of its successors, with these standbys connected.
func (s *State) handover(standbys []events.StandbyState) succession.Handover {
	return succession.Handover{
		Situation: s.situation(), Timeline: s.Postgres.Led, Standbys: standbys, Site: cmp.Or(s.Demote.Site, s.Settings.Site),
		Silent: s.takeover().LostStandbys(),
	}
}

// othersCanLead reports whether another member could become the primary while there is none. Candidates are found by
// their member keys and the sync key. Two more kinds of members count: the previous leader, which waits with its
// PostgreSQL stopped, and those that the sync key named before it was claimed for this promotion.
func (s *State) othersCanLead() bool {
	return s.hasCandidate() || s.someMember(func(m events.Member) bool {
		waits := m.State == "stopped" && !s.situation().Outsider(m.Name) || quorum.Has(s.Sync.Before, m.Name)
		mayLead := !m.Tags.NoFailover && m.Barred == ""
		return waits && m.Name != s.Self && mayLead
	})
}

// Successors returns the members to which this leader would hand over in a switchover without a candidate, the best
// first. The map says why each other member is not among them.
func (s *State) Successors() ([]events.NodeName, map[events.NodeName]string) {
	standbys, excluded := s.pg().Standbys, map[events.NodeName]string{}
	for _, m := range s.view().Members {
		switch why := s.handover(standbys).Obstacle(m); {
		case m.Name == s.Self:
		case why != "":
			excluded[m.Name] = why
		case s.situation().Outsider(m.Name):
			excluded[m.Name] = "is not a synchronous standby"
		}
	}
	return s.handover(standbys).Candidates(), excluded
}

// HandsOverTo returns the member that is to succeed this stopping primary, or "".
func (s *State) HandsOverTo() events.NodeName {
	if !s.Demote.HandOff {
		return ""
	}
	return cmp.Or(s.Demote.To, cmp.Or(s.handover(s.Demote.Standbys).Candidates()...))
}

// ResumableSlots returns the logical slots whose consumers can continue on the successor of a primary that hands over.
func (s *State) ResumableSlots() (names []string) {
	if !s.Demote.HandOff {
		return nil
	}
	successor := s.memberKey(s.HandsOverTo())
	for _, slot := range s.pg().Slots {
		why, known := succession.Lacks(successor, events.SlotReport{Name: slot.Name, TwoPhase: slot.TwoPhase})
		if slot.Type == "logical" && known && why == "" {
			names = append(names, slot.Name)
		}
	}
	return names
}
