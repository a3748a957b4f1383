package fsm

import (
	"bytes"
	"encoding/json"

	"github.com/pgregent/regent/events"
)

// The keys of a store that was emptied or restored decide nothing (S29). A member that remembers a later term goes by its memory.
// It at once writes back the initialize key and the config key, so that no second cluster is created. It also marks the store as
// behind, for the members that don't know. The next leader rewrites the other keys, and removes the mark.

// WriteBack marks the store as behind, and restores the initialize key and the config key, in one transaction. None of
// the three may have changed since they were read, nor may the leader key.
type WriteBack struct {
	// Term is the new content of the term key, with the version that it replaces.
	Term events.Term `json:"term"`
	// Initialize is likewise.
	Initialize events.Initialize `json:"initialize"`
	// JSON is the dynamic configuration; empty: the key stays as it is.
	JSON   string          `json:"json,omitempty"`
	Config events.Revision `json:"config,omitempty"`
	Leader events.Revision `json:"leader,omitempty"`
}

func (WriteBack) Kind() string   { return "write-back" }
func (WriteBack) traits() traits { return traits{laneFree, anyMember, maintainsKey} }

// RestoreInitialize writes the system identifier into a different store that answers at the store's address, unless
// that has one. This run reads nothing from that store.
type RestoreInitialize struct {
	SystemID events.SystemID `json:"system_id"`
}

func (RestoreInitialize) Kind() string   { return "restore-initialize" }
func (RestoreInitialize) traits() traits { return traits{laneFree, anyMember, noStore} }

// keepMemory repairs an outdated store from what this member remembers. Under another leader that is alive, it accepts the store's
// term instead.
func (e *effects) keepMemory() {
	v := e.view()
	switch {
	case !e.knowsMoreThanStore() || !e.storeWasRead():
		e.Store.AheadSince = 0
	case e.writesBack():
		e.once(WriteBack{
			Term:       events.Term{Version: v.Term.Version, Number: max(e.Memory.Term, v.Term.Number), Behind: true},
			Initialize: events.Initialize{Version: v.Initialize.Version, SystemID: e.Memory.System},
			JSON:       string(e.Recall(v)), Config: v.Config.Stored(), Leader: v.Leader.Version,
		})
	case e.Store.AheadSince == 0:
		e.Store.AheadSince = e.Now
	case e.acceptsLeader():
		e.Memory.acceptTerm(v.Term.Number)
		e.readStore()
	}
}

// writesBack reports whether a member that is ahead writes back now. It doesn't under another leader, who may be alive
// and know better. In maintenance mode an operator may have removed the keys on purpose.
func (s *State) writesBack() bool {
	v := s.view()
	switch {
	case v.Revision < s.Store.Floor:
		return false
	case v.Leader.Locked():
		return s.holdsLock() && v.Leader.Name == s.Self || v.Initialize.By != ""
	default:
		return !s.Settings.Pause || v.Initialize.Version != 0
	}
}

// acceptsLeader reports whether the lower term of another leader counts, because that leader is alive: it has published
// a position, or has kept its key for longer than a restored lease lasts. A standby that fails to stream from it keeps
// its doubt, since it may have commits that this leader lacks.
func (s *State) acceptsLeader() bool {
	since := max(s.Store.AheadSince, s.Store.LeaderSince)
	// A leader key alone may be a backup's, on a lease that nobody renews. Accepting its term would forget the later one.
	alive := s.Store.Published >= since || s.storeContact().Sub(since) >= 2*s.situation().ComebackWait()
	cutOff := s.standbyUp() && !s.pg().Streaming && !s.Settings.Tags.NoStream
	clusterHasLeader := s.otherLeads() && s.view().Initialize.SystemID.Valid()
	return clusterHasLeader && alive && !cutOff
}

// SyncSeen returns the version of the sync key that this member remembers, or 0 if it is not of this store. Releases
// without terms compare it with the store's.
func (s *State) SyncSeen() events.Revision { return s.Memory.Sync.Version }

// outdatesConfigIn reports whether the remembered configuration counts instead of the config key. It doesn't if an operator has
// written that key into an empty store, for example by `regent resume`. A backup would have an initialize key too.
func (m *Memory) outdatesConfigIn(v events.ClusterView) bool {
	writtenIntoEmptyStore := v.Initialize.Version == 0 && v.Config.Version != 0
	return m.displacedIn(v) || m.aheadOf(v) && !writtenIntoEmptyStore
}

// noteWrites handles what others write into a restored store, while this member waits for the end of its leader key. An
// operator's configuration counts, and a new position shows that the leader is alive.
func (s *State) noteWrites(before, now events.ClusterView) {
	if s.Store.AheadSince == 0 || now.Term != before.Term {
		return
	}
	if before.Config.Version != 0 && now.Config.Version > before.Config.Version {
		s.Memory.acceptConfig(now.Config)
	}
	if now.Leader == before.Leader && now.Status.Version > before.Status.Version {
		s.Store.Published = s.Now
	}
}

// configOutdated reports whether the config key is gone, or older than what this member remembers.
func (s *State) configOutdated() bool {
	return s.view().Config.Version == 0 || s.remembersData() && s.Memory.outdatesConfigIn(s.view())
}

// Recall returns the remembered dynamic configuration, if the config key is gone or was restored from a backup. It
// returns nil otherwise, and also if the key has been written since.
func (s *State) Recall(v events.ClusterView) json.RawMessage {
	if cached := s.Cached(v); cached != nil {
		return cached
	}
	if !s.remembersData() || s.startsOver(v) || v.Config.Broken != 0 {
		return nil
	}
	m := &s.Memory
	deleted := v.Config.Version == 0 && v.Leader.Name == s.Self // until it is written back
	lost := m.outdatesConfigIn(v) || deleted
	if !lost || bytes.Equal(m.Config, v.Config.Raw) {
		return nil
	}
	return m.Config
}

// recalled returns the view of a store that is behind with the last known sync key. An older key, or none, would let
// members lead that lack acknowledged commits. A request that may have come back with a backup is left out. The versions
// stay the store's, because they guard writes.
func (s *State) recalled(v events.ClusterView) events.ClusterView {
	ahead := s.remembersData() && s.Memory.aheadOf(v)
	marked := s.remembersData() && v.Term.Behind
	if k := s.Memory.Sync; k.Leader != "" && (ahead || marked) {
		k.Version = v.Sync.Version
		v.Sync = k
	}
	if ahead && v.Initialize.Version != 0 || predatesMark(v) {
		v.Failover = events.FailoverRequest{Version: v.Failover.Version}
	}
	return s.withoutFormerData(v)
}

// predatesMark reports whether the store is marked as behind, and its failover key was written before that.
func predatesMark(v events.ClusterView) bool {
	return v.Term.Behind && v.Failover.Version != 0 && v.Failover.Version < v.Term.Version
}

func (s *State) replacedUntil() events.Instant { return s.Store.ReplacedAt.Add(s.Settings.TTL) }

// guardReplacement keeps an empty member from creating a second cluster in that store, while this run waits.
func (e *effects) guardReplacement() {
	if e.Store.ReplacedAt != 0 && e.remembersData() {
		e.once(RestoreInitialize{SystemID: e.Memory.System})
	}
}

// keepStore ends the run when only a different store has answered for a ttl. A primary must have been stopped first,
// because its lease came from the original store. It keeps running in maintenance mode, and if it has the promises of
// failsafe mode. These must be fresh, since the keeper's deadline is all the time that the next run has.
func (e *effects) keepStore() {
	due := e.Store.ReplacedAt != 0 && e.Now >= e.replacedUntil()
	if !due || e.operationRuns() || e.Shutdown != "" {
		return
	}
	// A member of the new store could take the lock there, while this primary still relies on its lease in the old one.
	freshPromises := e.leadsOnPromises() && e.Failsafe.Until.Sub(e.Now) > e.Settings.TTL*3/4
	promised := e.Phase == Leading && e.primaryUp() && freshPromises
	restsOnOldLease := e.mayActAsLeader() || e.primaryUp() && !e.HeedsPause()
	if restsOnOldLease && !promised {
		return
	}
	e.forgetReplacement()
	e.order(BeginAnew{})
}
