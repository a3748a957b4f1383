package fsm

import (
	"bytes"
	"encoding/json"

	"github.com/pgregent/regent/events"
)

// A store may lose all its keys, or be restored from a backup. Its content then decides nothing. What the members
// remember is binding until a leader has written it back.

// forgets reports whether the view shows a store that has lost the cluster which this member remembers and has the data
// of.
func (s *State) forgets(v events.ClusterView) bool {
	m := s.Memory
	if v.Leader.Locked() || !m.System.Valid() || s.pg().Data.SystemID != m.System {
		return false
	}
	return v.Initialize.Version == 0 || v.Initialize.SystemID == m.System && v.Revision < m.Newest
}

func (s *State) forgotten() bool { return s.Store.Known && s.forgets(s.view()) }

// SyncSeen returns the version of the sync key that this member remembers, or 0 if it is not of this store. A member
// that was down before the store was restored from a backup can learn of a newer key only from its peers.
func (s *State) SyncSeen() events.Revision {
	if s.Memory.Newest == 0 {
		return 0
	}
	return s.Memory.Sync.Version
}

// Recall returns the remembered dynamic configuration, if the config key is gone or was restored from a backup. It
// returns nil otherwise, and also if the key has been written since.
func (s *State) Recall(v events.ClusterView) json.RawMessage {
	if cached := s.Cached(v); cached != nil {
		return cached
	}
	m := s.Memory
	older := m.Older
	if older == 0 && s.Store.Read != 0 && s.forgets(v) && !m.writtenSince(v) {
		older = v.Config.Version
	}
	mine := v.Leader.Name == s.Self && m.System.Valid() && m.System == s.pg().Data.SystemID // until it is written back
	if v.Config.Broken != 0 || v.Config.Version != older || !s.forgets(v) && !mine || bytes.Equal(m.Config, v.Config.Raw) {
		return nil
	}
	return m.Config
}

// writtenSince reports whether the config key was written after the store had lost its keys, for example by `regent
// resume`. It can't come from a backup, because that would have an initialize key too.
func (m Memory) writtenSince(v events.ClusterView) bool {
	return v.Initialize.Version == 0 && (m.Returned != 0 || m.Newest != 0 && v.Config.Version > m.Newest)
}

// recalled returns the view with the last known sync key. An older key, or none, would let members lead that lack
// acknowledged commits. The version stays the store's, because it guards writes.
func (s *State) recalled(v events.ClusterView) events.ClusterView {
	if k := s.Memory.Sync; k.Leader != "" && s.forgets(v) {
		k.Version = v.Sync.Version
		v.Sync = k
	}
	return v
}

// replacedUntil returns until when this run waits for the original store to come back.
func (s *State) replacedUntil() events.Instant { return s.Store.ReplacedAt.Add(s.Settings.TTL) }

// keepStore ends the run when only a different store has answered for a ttl. A primary must have been stopped first,
// because its lease came from the original store. In maintenance mode PostgreSQL is left as it is.
func (e *effects) keepStore() {
	writable := e.primaryUp() && !e.HeedsPause()
	if e.Store.ReplacedAt == 0 || e.Now < e.replacedUntil() || e.mayActAsLeader() || writable || e.busy() || e.Shutdown != "" {
		return
	}
	e.Store.ReplacedAt = 0
	e.order(BeginAnew{})
}
