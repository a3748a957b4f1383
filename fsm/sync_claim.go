package fsm

import (
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// Before a promotion, the successor claims the sync key: it writes one that stays true when its server accepts writes. In quorum mode
// the first commits wait for the other members of the key, which so stay in it (S72). Otherwise the key names no standby.

// syncKeyUnclaimed reports whether the sync key has to be claimed before this member's server becomes writable.
func (s *State) syncKeyUnclaimed() bool {
	if !s.Settings.Sync {
		return false
	}
	k := s.syncKey()
	if !quorum.Same(k.Leader, s.Self) || !s.syncKeySettled() {
		return true
	}
	// A standby that stays in the key may lead next. It would lose the new primary's first commits, unless those are blocked or
	// are known to wait for it. The key must also record the fork, to tell that standby's WAL from diverged WAL (S72).
	commitsBlocked := s.Sync.First.Hold && s.Settings.SyncStrict
	commitsKeepKeyTrue := commitsBlocked || quorum.OfNames(s.Sync.First).Implies(quorum.OfKey(k))
	standbysMayStay := k.History.Fork != 0 && !s.Sync.Unverified && commitsKeepKeyTrue
	return len(k.Standbys) > 0 && !standbysMayStay
}

// beforePromotion returns synchronous_standby_names for the moment when the server leaves recovery, and whether it has to be
// verified. In strict mode a standby has made commits wait all along.
func (s *State) beforePromotion() (names *events.SyncNames, verify bool) {
	if !s.Settings.Sync {
		return nil, false
	}
	names = new(s.Sync.First)
	names.Hold = s.Settings.SyncStrict
	return names, len(s.syncKey().Standbys) > 0 && !names.Hold
}

// syncKeyClaim returns the sync key for this member's promotion, and what its first commits wait for.
func (s *State) syncKeyClaim() (events.Sync, events.SyncNames) {
	empty := events.Sync{Leader: s.Self}
	// After a forced failover, or with a sync key from an outdated store, the other members may have commits that this one lacks.
	// The new key then names none of them.
	switch forced := s.situation().Chosen() && s.Store.Handed == 0 && !s.race().Complete(); {
	case s.Sync.Unverified:
		return empty, s.Sync.First
	case forced, s.storeOutdated(), !s.standbyUp():
		return empty, events.SyncNames{}
	}
	k, first := s.quorum().Inherit(s.heirs())
	if len(k.Standbys) > 0 {
		k.History = events.SyncHistory{Timeline: s.pg().Timeline, Fork: max(s.position(), s.Store.Handed)}
	}
	return k, first
}

// heirs sorts the other members of the sync key for this member's promotion: which may stay in the key, and which the first
// commits may wait for (S72). It goes by the sync key, their member keys, and their answers in the leader race.
func (s *State) heirs() (h quorum.Heirs) {
	k, timeline, handedOver := s.syncKey(), s.pg().Timeline, s.Store.Handed != 0
	// The last leader may have begun a timeline that has the number which this promotion will get. A standby that followed it
	// would later seem to have this member's history. That is ruled out if that leader has handed over, or has led on this timeline.
	ledOnThisTimeline := quorum.Same(k.Leader, s.Self) || k.History == events.SyncHistory{Timeline: timeline}
	noLaterTimeline := handedOver || k.History.Timeline != 0 && ledOnThisTimeline
	for _, n := range quorum.Passed(k, s.Self).Standbys {
		p := s.raceAnswer(n)
		hasPosition := p.Reachable && !p.Primary && !p.AtLeast
		hasNoOtherWAL := hasPosition && s.situation().Contains(p)
		if p.Timeline > timeline || !noLaterTimeline && !hasNoOtherWAL || s.situation().PeerReplaced(p) {
			continue
		}
		h.Related = append(h.Related, n)
		m := s.memberKey(n)
		runsAsStandby := m.State == "running" && !m.IsPrimary()
		if handedOver && (!runsAsStandby || m.Role == "demoted") {
			h.Stopped = append(h.Stopped, n)
		}
		// Commits must not wait for a standby that is beyond the fork, because it would confirm them without having them. An
		// answer rules that out only if no more WAL can arrive there. A deposed leader may still send some to one that has not voted.
		getsNoMoreWAL := p.Detached != nil || !s.otherLeads() && s.Takeover.Sent == nil
		// Without an answer, no standby at all may be ahead. This one must also seem alive, or the first commits would block on it.
		seemsAlive := (handedOver || runsAsStandby) && !s.heartbeatsStopped(n)
		if hasNoOtherWAL && getsNoMoreWAL || !hasPosition && s.noStandbyAhead() && seemsAlive {
			h.Expected = append(h.Expected, n)
		}
		if hasNoOtherWAL && p.Timeline == timeline && p.Position == s.position() {
			h.Level = append(h.Level, n)
		}
	}
	return h
}

// raceAnswer returns a peer's answer in the current leader race, which is empty if there is none.
func (s *State) raceAnswer(n events.NodeName) events.Peer {
	if i := slices.IndexFunc(s.Race.Peers, func(p events.Peer) bool { return p.Name == n }); i >= 0 && s.Phase == Racing {
		return s.Race.Peers[i]
	}
	return events.Peer{}
}

// noStandbyAhead reports whether no standby of the sync key can have WAL that this member lacks. Commits must not wait for a
// standby that has such WAL. Once it is pointed at the new primary, it confirms every commit up to its own position, without
// receiving any.
//
// Outside a leader race it is enough that commits wait for only one standby. In a race, the standbys' answers have to show it.
func (s *State) noStandbyAhead() bool {
	k := s.syncKey()
	ledLast := quorum.Same(k.Leader, s.Self) && k.History.Fork == 0
	oneStandbyConfirms := s.Phase != Racing && s.Settings.SyncCount <= 1
	return s.Store.Handed != 0 || ledLast || oneStandbyConfirms
}

// heartbeatsStopped reports whether the member's heartbeats have arrived before, and don't now.
func (s *State) heartbeatsStopped(n events.NodeName) bool {
	return s.Hears(n).Since != 0 && s.Hears(n).Once
}

// syncHistory returns the timeline that this leader records in a sync key with standbys. Voters need it to tell this leader's WAL
// from diverged WAL (S72), so a primary records none without a quorum. Until its promotion, a successor keeps what it has written.
func (s *State) syncHistory() events.SyncHistory {
	k := s.syncKey()
	hasQuorum := s.Settings.SyncQuorum || k.History.Timeline != 0 && k.Quorum > 0
	switch {
	case s.primaryUp() && s.pg().Data.ID != "" && hasQuorum:
		return events.SyncHistory{Timeline: s.pg().Timeline}
	case !s.primaryUp() && quorum.Same(k.Leader, s.Self):
		return k.History
	default:
		return events.SyncHistory{}
	}
}

// claimRule comes before every promotion.
func claimRule(due func(*State) bool) rule {
	return rule{
		id: "claim-sync", when: func(s *State) (bool, string) {
			switch {
			case !s.Settings.Sync:
				return false, "synchronous mode is off"
			case !due(s) || !s.mayActAsLeader():
				return false, "no promotion is due"
			case !s.syncKeyUnclaimed():
				return false, "the sync key is claimed"
			case s.Sync.Lost != "":
				return true, "this member holds the leader lock, and the promotion waits for the sync key: " + s.Sync.Lost
			default:
				return true, "this member holds the leader lock; before the promotion, the sync key must name only members that will have its commits"
			}
		},
		do: func(e *effects) {
			if k := e.syncKey(); !quorum.Same(k.Leader, e.Self) || len(k.Standbys) > 0 {
				before := quorum.Passed(k, e.Self)
				e.Sync.keepBefore(before.Standbys, k.Quorum, e.syncData(before))
			}
			if e.InFlight(WriteSync{}) {
				return
			}
			k, first := e.syncKeyClaim()
			e.Sync.waitFirstFor(first)
			e.writeSync(WriteSync{Standbys: k.Standbys, Quorum: k.Quorum, History: k.History})
		},
		status: func(s *State) string {
			switch s.Sync.Lost {
			case "":
				return "promoted self to leader by acquiring session lock"
			case syncRefused:
				return "Postponing promotion because synchronous replication state was updated by somebody else"
			default:
				return "Postponing promotion because " + s.Sync.Lost
			}
		},
	}
}

// unclaimWait bounds the work on the sync key before the leader key is released.
const unclaimWait = time.Second

// unclaimRule restores the sync key after a promotion that did not happen. The members that it named before still have
// all commits. Otherwise only this member could lead.
func unclaimRule() rule {
	return rule{
		id: "unclaim-sync", when: func(s *State) (bool, string) {
			switch d := s.Demote; {
			case d.Stage != demoteRelease || !s.Settings.Sync || len(s.Sync.Before) == 0:
				return false, "the sync key was not claimed for a promotion that failed"
			case d.Until != 0 && s.Now >= d.Until:
				return false, "the sync key could not be restored in time"
			case s.Postgres.At <= d.StageAt:
				return true, "finding out whether PostgreSQL has left recovery"
			case !s.stoppedUnpromoted():
				return false, "PostgreSQL may have accepted writes that no other member has"
			case len(s.syncKey().Standbys) > 0:
				return false, "the sync key names the members that had all commits before the promotion"
			default:
				return true, "PostgreSQL has not left recovery, so the members that had all commits before may lead: " +
					quorum.Join(s.Sync.Before, ", ")
			}
		},
		do: func(e *effects) {
			e.Demote.limitWait(e.Now.Add(unclaimWait))
			if e.Postgres.At <= e.Demote.StageAt {
				e.order(ObservePostgres{})
			} else {
				e.writeSync(WriteSync{Standbys: e.Sync.Before, Quorum: e.Sync.BeforeQuorum, Data: e.Sync.BeforeData})
			}
		},
	}
}

// stoppedUnpromoted reports whether the server is down and has never accepted a write. PostgreSQL removes standby.signal
// before it accepts writes, and updates the control file at about the same time. Both are checked, because a reload in
// between may put the signal file back.
func (s *State) stoppedUnpromoted() bool {
	p := s.pg()
	return !p.Running && p.Data.Standby && !p.Data.WasPrimary()
}
