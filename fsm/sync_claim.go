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
	// Standbys may stay in the key only if it records the fork, and the first commits are known to keep its claim true (S72).
	blocked := s.Sync.First.Hold && s.Settings.SyncStrict
	keptTrue := blocked || quorum.OfNames(s.Sync.First).Implies(quorum.OfKey(k))
	borne := k.History.Fork != 0 && !s.Sync.Unverified && keptTrue
	return len(k.Standbys) > 0 && !borne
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

// heirs sorts the other members of the sync key by what the key, their own keys and their answers in a race say of them.
func (s *State) heirs() (h quorum.Heirs) {
	k, timeline := s.syncKey(), s.pg().Timeline
	ledOnThisTimeline := quorum.Same(k.Leader, s.Self) || k.History == events.SyncHistory{Timeline: timeline}
	// Otherwise the last leader may have begun a timeline with the number that this promotion will get.
	noneLater := s.Store.Handed != 0 || k.History.Timeline != 0 && ledOnThisTimeline
	for _, n := range quorum.Passed(k, s.Self).Standbys {
		var p events.Peer
		if i := slices.IndexFunc(s.Race.Peers, func(p events.Peer) bool { return p.Name == n }); i >= 0 && s.Phase == Racing {
			p = s.Race.Peers[i]
		}
		exact := p.Reachable && !p.Primary && !p.AtLeast
		follows := exact && s.situation().Contains(p)
		mayBeOnLaterTimeline := p.Timeline > timeline || !noneLater && !follows
		if mayBeOnLaterTimeline || s.situation().PeerReplaced(p) {
			continue
		}
		h.Related = append(h.Related, n)
		m := s.memberKey(n)
		runsAsStandby := m.State == "running" && !m.IsPrimary()
		if s.Store.Handed != 0 && (!runsAsStandby || m.Role == "demoted") {
			h.Stopped = append(h.Stopped, n)
		}
		likely := s.Store.Handed != 0 || runsAsStandby
		// A deposed leader may still send WAL to a standby that has not voted.
		final := p.Detached != nil || !s.otherLeads() && s.Takeover.Sent == nil
		certain := follows && final
		presumed := !exact && likely && s.noStandbyAhead()
		if certain || presumed && !s.heartbeatsStopped(n) {
			h.Expected = append(h.Expected, n)
		}
		if follows && p.Timeline == timeline && p.Position == s.position() {
			h.Level = append(h.Level, n)
		}
	}
	return h
}

// noStandbyAhead reports whether no standby of the sync key can have WAL that this member lacks. Commits must not wait for one that
// has: once pointed at the new primary, it confirms all of them up to its own position, and gets none. A race needs the answers of
// all standbys only if commits wait for just one.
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

// syncHistory returns what a sync key with standbys has to say of this leader's history.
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
