package fsm

import (
	"encoding/json"

	"github.com/pgregent/regent/events"
)

// Patroni keeps the dynamic configuration in patroni.dynamic.json, and runbooks read, edit and delete that file. Regent
// uses its journal instead. So the file counts only if the journal knows nothing of the cluster, or if something other
// than this agent has changed it.

// Cache is what a member remembers of patroni.dynamic.json.
type Cache struct {
	// File is the one that this member last wrote or found.
	File events.CacheFile `json:"file,omitzero"`
	// Restored is set if that file came with a backup, perhaps of another cluster. It doesn't count then (S29).
	Restored bool `json:"restored,omitempty"`
	// Deleted is set if somebody deleted the file or replaced the data while the agent was stopped, until the store has
	// been read.
	Deleted bool `json:"deleted,omitempty"`
	// Config is the file's content. It counts until the store has shown a configuration under a leader.
	Config json.RawMessage `json:"config,omitempty"`
}

// startsOver reports whether the cluster's keys were deleted as well as the file or the data. That is how runbooks start
// over, and no loss of the store. Another member may have begun the new cluster already, with a lower term (S64).
func (s *State) startsOver(v events.ClusterView) bool {
	begun := s.Memory.aheadOf(v) && v.Leader.Locked() && v.Leader.Name != s.Self
	return s.Memory.Cache.Deleted && (v.Initialize.Version == 0 || begun)
}

// Cached returns the configuration from patroni.dynamic.json if that counts in place of the config key, and nil
// otherwise.
func (s *State) Cached(v events.ClusterView) json.RawMessage {
	c := s.Memory.Cache
	if v.Config.Stored() != 0 || s.Postgres.Known && s.pg().Data.SystemID != c.File.System {
		return nil
	}
	return c.Config
}

// ToCache returns what patroni.dynamic.json should hold now, or nil to leave it as it is. Data has an identity only
// after a server has run on it. So the file is written again after a clone, a rewind or an upgrade, and never during
// one.
func (s *State) ToCache() json.RawMessage {
	hasRun := s.pg().Data.Content == events.DataCluster && s.pg().Data.ID != ""
	if !hasRun || !s.storeWasRead() || s.dataOfOtherCluster() {
		return nil
	}
	if s.Configuration.Unusable != "" { // the file keeps the last one that could be applied
		return nil
	}
	if remembered := s.Recall(s.view()); remembered != nil {
		return remembered
	}
	return s.view().Config.Raw
}
