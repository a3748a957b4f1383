package events

import "encoding/json"

// CacheFile identifies one version of patroni.dynamic.json.
type CacheFile struct {
	// System and Data are those of the data directory that it is in.
	System SystemID `json:"system,omitempty"`
	Data   DataID   `json:"data,omitempty"`
	// Sum is a hash of its content; empty: there is no such file.
	Sum string `json:"sum,omitempty"`
}

// ConfigCache is patroni.dynamic.json, the copy of the dynamic configuration in the data directory.
type ConfigCache struct {
	File CacheFile `json:"file"`
	// Config is its content, a JSON mapping; nil: it has no setting.
	Config json.RawMessage `json:"config,omitempty"`
	// OtherScope is set if an agent last ran this data under another scope. It is looked for only if the file is missing.
	OtherScope bool `json:"other_scope,omitempty"`
	// Restored is set if the directory holds a backup that no server has recovered yet. The file then came with the
	// backup.
	Restored bool `json:"restored,omitempty"`
}
