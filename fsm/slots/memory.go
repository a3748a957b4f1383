package slots

import "github.com/pgregent/regent/events"

// Memory is what one plan leaves for the next. Its slices are replaced, never changed in place.
type Memory struct {
	Seen  []Seen
	Stuck []Stuck
	// Copies are the slot copies that this standby should have. They were checked under the leadership whose LeaderSince
	// is Under. Through is the leader's slot that protected them then; empty: it isn't known.
	Copies  []Copy
	Under   events.Instant
	Through string
	// Checked is the copy that the primary was last asked about.
	Checked string
	// Restarts and RestartAfter are no longer used, because each Copy has its own.
	Restarts     int
	RestartAfter events.Instant
}

// Seen is a slot that the agent manages, also after its restart. For a member's slot, At is when that member was last present.
// For a Permanent slot, At is when a leader last had it.
type Seen struct {
	Name string         `json:"name"`
	At   events.Instant `json:"at"`
	// LSN is the last known position of a permanent slot. 0 means that no member is known to have had it.
	LSN       events.LSN `json:"lsn,omitempty"`
	Permanent bool       `json:"permanent,omitempty"`
	// Database is that of the entry in "slots" when the slot last agreed with it.
	Database string `json:"database,omitempty"`
	// Removed is set if its member is gone for good. The slot is then dropped without waiting for member_slots_ttl.
	Removed bool `json:"removed,omitempty"`
	// Replayed is no longer used.
	Replayed events.LSN `json:"replayed,omitempty"`
	// Read is set once a permanent physical slot has had a reader. Until then, Stood is its position while this member leads.
	Read  bool       `json:"read,omitempty"`
	Stood events.LSN `json:"stood,omitempty"`
}

// Stuck is a slot on a standby that has no reader.
type Stuck struct {
	Name string `json:"name"`
	// LSN is where it stands, since At.
	LSN events.LSN     `json:"lsn,omitempty"`
	At  events.Instant `json:"at"`
	// Moved is set if something advances it anyway.
	Moved bool `json:"moved,omitempty"`
	// Physical is set for a physical slot. It is recorded without an LSN while this member leads.
	Physical bool `json:"physical,omitempty"`
}

// Copy is a permanent logical slot that a standby should have. Since is when it last stopped being Safe.
type Copy struct {
	Name  string         `json:"name"`
	Since events.Instant `json:"since"`
	// From is the position from which on the primary retains the catalog rows for the copy, or 0 if that isn't known.
	From events.LSN `json:"from,omitempty"`
	Safe bool       `json:"safe,omitempty"`
	// LSN is the position of a copy that PostgreSQL synchronizes. Moved is when it last advanced, or had no need to.
	LSN   events.LSN     `json:"lsn,omitempty"`
	Moved events.Instant `json:"moved,omitempty"`
	// Restarts counts the restarts for this copy since it was last safe. The next one is not before RestartAfter.
	Restarts     int            `json:"restarts,omitempty"`
	RestartAfter events.Instant `json:"restart_after,omitempty"`
}

// Note is a message about a slot for the operator.
type Note struct {
	Kind News   `json:"kind"`
	Slot string `json:"slot,omitempty"`
	Why  string `json:"why,omitempty"`
}

// News is what a note is about.
type News string

// The news.
const (
	Recreated News = "anew"   // its reader misses something
	Ahead     News = "ahead"  // its consumer has read WAL that the new leader lacks
	Lost      News = "lost"   // PostgreSQL has invalidated a member's slot or a copy
	Unsafe    News = "unsafe" // the copy can't be relied on
	Safe      News = "safe"
	Failed    News = "failed"
)
