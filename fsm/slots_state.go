package fsm

import "github.com/pgregent/regent/events"

// PermanentWork is how far the work on permanent slots is.
type PermanentWork struct{}

// SlotSeen is when a member's slot was last of use.
type SlotSeen struct {
	Name string         `json:"name"`
	At   events.Instant `json:"at"`
}

// StuckSlot is a logical slot on a standby that nobody reads from.
type StuckSlot struct {
	Name string `json:"name"`
	// LSN is where it stands, since At.
	LSN events.LSN     `json:"lsn,omitempty"`
	At  events.Instant `json:"at"`
	// Moved: something advances it all the same.
	Moved bool `json:"moved,omitempty"`
}

// SyncSlots creates missing member slots and drops those in Drop, if inactive. On a standby, too.
// Stuck are logical slots to drop, on a standby only.
type SyncSlots struct {
	Want  []string `json:"want"`
	Drop  []string `json:"drop,omitempty"`
	Stuck []string `json:"stuck,omitempty"`
}
