package fsm

import (
	"encoding/json"

	"github.com/pgregent/regent/events"
)

// A store may lose its keys, or be restored from a backup. Its revision doesn't show that, because a restore may lower,
// keep or raise it. So the cluster counts its own terms in a key, and members remember the latest (S29). This file
// advances and compares terms. store_loss.go has what a member does about a store that is behind.

// WriteTerm begins a new term, if the term key is still at Version. That also ends the mark of a store that was behind.
type WriteTerm struct {
	Term    uint64          `json:"term"`
	Version events.Revision `json:"version,omitempty"` // 0: the key must be absent
}

func (WriteTerm) Kind() string   { return "write-term" }
func (WriteTerm) traits() traits { return traits{laneFree, anyMember, maintainsKey} }

// remembersData reports whether Memory is of the cluster whose data is here.
func (s *State) remembersData() bool {
	return s.Memory.System.Valid() && s.pg().Data.SystemID == s.Memory.System
}

// Term returns the latest term that this member remembers of its data's cluster, or 0.
func (s *State) Term() uint64 {
	if !s.remembersData() {
		return 0
	}
	return s.Memory.Term
}

// StoreEpoch identifies the store whose terms this member counts, by the DCS migration that led there. A member that has
// joined since, or was down then, reads it from the store.
func (s *State) StoreEpoch() string {
	if m := s.view().Move; m.Is(events.MoveSettled) && (s.Arrived == "" || m.Epoch == s.Memory.Epoch) {
		return m.Epoch
	}
	return s.Arrived
}

// aheadOf reports whether the store has lost the remembered cluster, or its later terms. An initialize key that only claims the
// right to create a cluster does not count as a cluster.
func (m *Memory) aheadOf(v events.ClusterView) bool {
	theirs := v.Initialize.SystemID
	switch {
	case !m.System.Valid():
		return false
	case !theirs.Valid():
		return true
	default:
		return theirs == m.System && v.Term.Number < m.Term && !m.predatesMigrationTo(v)
	}
}

// predatesMigrationTo reports whether all that is remembered is from before the DCS migration that led to this store. Terms don't
// always show that, because earlier releases started counting them again in the target.
func (m *Memory) predatesMigrationTo(v events.ClusterView) bool {
	return v.Move.Is(events.MoveSettled) && v.Initialize.SystemID == m.System && m.neverMigrated()
}

// neverMigrated reports whether no migration is known to have ended. Earlier releases remembered one only as part of Config.
func (m *Memory) neverMigrated() bool {
	if m.Epoch != "" {
		return false
	}
	var config struct {
		Regent struct{ Move *events.StoreMove }
	}
	_ = json.Unmarshal(m.Config, &config) // an unreadable one names no migration
	return !config.Regent.Move.Is(events.MoveSettled)
}

// knowsMoreThanStore reports whether the store has lost this member's cluster, or has an earlier term than this member remembers.
func (s *State) knowsMoreThanStore() bool {
	return s.Store.Known && s.remembersData() && s.Memory.aheadOf(s.view())
}

// storeOutdated reports whether the store's keys are known to be outdated: by this member's own memory, or by the mark that
// another member has written into the term key.
func (s *State) storeOutdated() bool { return s.knowsMoreThanStore() || s.view().Term.Behind }

// keepTerm begins a new term whenever the leader key, the sync key or the config key has changed. A write of the sync key includes
// a new term itself.
func (e *effects) keepTerm() {
	v := e.view()
	changed := max(v.Leader.Version, v.Sync.Version, v.Config.Version) > v.Term.Version
	if !changed && !v.Term.Behind {
		return
	}
	storeHasCluster := e.storeWasRead() && v.Initialize.SystemID.Valid()
	if !storeHasCluster || e.knowsMoreThanStore() || e.dataOfOtherCluster() {
		return
	}
	switch {
	case e.mayActAsLeader() && predatesMark(v):
		e.once(ClearFailover{Version: v.Failover.Version}) // it would count again after the mark
	case e.leadsTerm() || e.standsInForLeader():
		e.once(WriteTerm{Term: v.Term.Number + 1, Version: v.Term.Version})
	}
}

// outcomeTerm reads the store after a write of the term key was refused, since the view is outdated then.
func (e *effects) outcomeTerm(ev events.ActionFinished) {
	if ev.Class == events.Refused {
		e.readStore()
	}
}

// leadsTerm reports whether this member is the leader, and may begin a term now. A store stays marked as behind until
// the leader serves, and has rewritten the sync key.
func (s *State) leadsTerm() bool {
	switch {
	case !s.mayActAsLeader() || !s.keepsLock() || !s.lockNamesSelf():
		return false
	case s.InFlight(WriteSync{}): // that write begins a term itself
		return false
	case !s.storeOutdated():
		return true
	case s.Phase == Relaying:
		return true
	default:
		return s.Phase == Leading && s.primaryUp() && !s.syncKeyOutdated()
	}
}

// syncKeyOutdated reports whether the store is behind, and this leader has not written the sync key since.
func (s *State) syncKeyOutdated() bool {
	if !s.Settings.Sync || !s.storeOutdated() {
		return false
	}
	return s.syncKey().Version == 0 || !s.syncKeySettled()
}

// standsInForLeader reports whether this standby begins the term for a leader that keeps none: a Patroni, or an earlier
// release. The latter can't be told from this one, so it is given until the next tick.
func (s *State) standsInForLeader() bool {
	v := s.view()
	leader, _ := v.Member(v.Leader.Name)
	switch {
	case !s.otherLeads() || !s.leaderServes(leader):
		return false
	case leader.Regent != "" && s.Now < s.NextTick: // it may yet begin the term itself
		return false
	case v.Term.Behind:
		return v.Leader.Version > v.Term.Version && s.Now >= s.Store.LeaderSince.Add(s.Settings.TTL)
	default:
		return s.pg().Streaming // otherwise the leader key may be a backup's, whose term must stay
	}
}
