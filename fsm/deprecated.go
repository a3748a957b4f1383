package fsm

import "github.com/pgregent/regent/fsm/slots"

// SlotSeen is a slot that the agent is in charge of.
//
// Deprecated: Use [slots.Seen].
type SlotSeen = slots.Seen

// SlotCopy is a permanent logical slot that a standby is to have.
//
// Deprecated: Use [slots.Copy].
type SlotCopy = slots.Copy

// StuckSlot is a logical slot on a standby that nobody reads.
//
// Deprecated: Use [slots.Stuck].
type StuckSlot = slots.Stuck

// SlotNote is something to be logged about a slot.
//
// Deprecated: Use [slots.Note].
type SlotNote = slots.Note

// SlotNews is what a note is about.
//
// Deprecated: Use [slots.News].
type SlotNews = slots.News

// The kinds of notes.
//
// Deprecated: Use the constants of [slots.News].
const (
	SlotAnew   = slots.Recreated
	SlotAhead  = slots.Ahead
	SlotLost   = slots.Lost
	SlotUnsafe = slots.Unsafe
	SlotSafe   = slots.Safe
	SlotFailed = slots.Failed
)
