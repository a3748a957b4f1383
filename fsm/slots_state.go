package fsm

import "github.com/pgregent/regent/events"

// PermanentWork is how far the work on slots is.
type PermanentWork struct {
	// Three kinds of work go on side by side, so that no member waits for its slot behind something slow: Keep makes
	// physical slots and drops, Advance advances, and Logical waits for transactions or for the primary.
	Keep    SlotJob `json:"keep,omitzero"`
	Advance SlotJob `json:"advance,omitzero"`
	Logical SlotJob `json:"logical,omitzero"`
	// Copies are those that this standby is to have, as found under the leadership Under (its LeaderSince).
	Copies []SlotCopy     `json:"copies,omitempty"`
	Under  events.Instant `json:"under,omitempty"`
	// Unseen is when a job ended that may have made slots, until PostgreSQL has been looked at since.
	Unseen events.Instant `json:"unseen,omitempty"`
	// Touched is when idle slots were last used, so that they don't time out.
	Touched events.Instant `json:"touched,omitempty"`
	// Checked is the copy that was last asked about.
	Checked string `json:"checked,omitempty"`
	// Fetched is since when copies wait for a restart, Calm since when no other member is in one; 0: that isn't so.
	Fetched events.Instant `json:"fetched,omitempty"`
	Calm    events.Instant `json:"calm,omitempty"`
	// Restarts for copies since all were last found safe; there is no other one before RestartAfter.
	Restarts     int            `json:"restarts,omitempty"`
	RestartAfter events.Instant `json:"restart_after,omitempty"`
	// Inherited is where consumers were under the predecessor, until that has been compared with the fork.
	Inherited []events.SlotAt `json:"inherited,omitempty"`
	// Unrecorded are losses that the status key doesn't show yet.
	Unrecorded []events.SlotLoss `json:"unrecorded,omitempty"`
	// GaveUp has an entry for each member that this run has seen.
	GaveUp []GaveUp `json:"gave_up,omitempty"`
	// Failsafe has the positions that came with failsafe mode's last questions and answers.
	Failsafe FailsafeSlots `json:"failsafe,omitzero"`
	// Notes are what an operator is to know now. The agent says each one when it appears.
	Notes []SlotNote `json:"notes,omitempty"`
}

// SlotJob is one kind of work on slots, of which one action is under way at most.
type SlotJob struct {
	ID events.ActionID `json:"id,omitzero"`
	// Notable: the action under way is no routine, so that its outcome is journaled too.
	Notable bool           `json:"notable,omitempty"`
	Again   events.Instant `json:"again,omitempty"`
	Failed  string         `json:"failed,omitempty"`
}

// SlotCopy is a permanent logical slot that a standby is to have, Since when it hasn't been Safe.
type SlotCopy struct {
	Name  string         `json:"name"`
	Since events.Instant `json:"since"`
	// From is the position from which on the primary keeps the catalog's rows for the copy; 0: it isn't known to.
	From events.LSN `json:"from,omitempty"`
	Safe bool       `json:"safe,omitempty"`
	// LSN is where a copy is that PostgreSQL synchronizes. Moved is when it last moved, or had no need to.
	LSN   events.LSN     `json:"lsn,omitempty"`
	Moved events.Instant `json:"moved,omitempty"`
}

// SlotNote is something to be said of a slot.
type SlotNote struct {
	Kind SlotNews `json:"kind"`
	Slot string   `json:"slot,omitempty"`
	Why  string   `json:"why,omitempty"`
}

// SlotNews is what a note is about.
type SlotNews string

// The news.
const (
	SlotAnew   SlotNews = "anew"   // its reader misses something
	SlotAhead  SlotNews = "ahead"  // its consumer has read WAL that the new leader lacks
	SlotLost   SlotNews = "lost"   // a member's slot or a copy was given up by PostgreSQL
	SlotUnsafe SlotNews = "unsafe" // the copy can't be relied on
	SlotSafe   SlotNews = "safe"
	SlotFailed SlotNews = "failed"
)

// SlotSeen is a slot that the agent is in charge of, also after its restart: a member's, which was last of
// use At, or a Permanent one, which a leader last had then.
type SlotSeen struct {
	Name string         `json:"name"`
	At   events.Instant `json:"at"`
	// LSN is where it was last known to be. Of a permanent one 0 means that no member is known to have had it.
	LSN       events.LSN `json:"lsn,omitempty"`
	Permanent bool       `json:"permanent,omitempty"`
	// Database is that of the entry in "slots" when the slot last agreed with it.
	Database string `json:"database,omitempty"`
	// Removed: its member is gone for good, so that member_slots_ttl isn't waited for.
	Removed bool `json:"removed,omitempty"`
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

// SyncSlots is work on the local server's slots. None that is in use is touched, and all of it may be done twice.
type SyncSlots struct {
	// Want are physical slots to make where they are missing, Drop physical ones to drop.
	Want []string `json:"want,omitzero"`
	Drop []string `json:"drop,omitempty"`
	// Stuck and Discard are logical slots to drop on a standby only, Remove on a primary only.
	Stuck   []string `json:"stuck,omitempty"`
	Discard []string `json:"discard,omitempty"`
	Remove  []string `json:"remove,omitempty"`
	// Advance comes alone. The slots are listed by their database, physical ones under the empty name.
	Advance map[string][]events.SlotAt `json:"advance,omitempty"`
	// Create are logical slots to make on a primary, Fetch those to copy From the primary for the next start.
	Create []events.PermanentSlot `json:"create,omitempty"`
	Fetch  []events.PermanentSlot `json:"fetch,omitempty"`
	// Enlist are logical slots on a primary that are to get the failover property.
	Enlist []events.PermanentSlot `json:"enlist,omitempty"`
	From   *events.Upstream       `json:"from,omitempty"`
	// Native: slots are created with the failover property, and such ones aren't fetched: PostgreSQL synchronizes them itself.
	Native bool `json:"native,omitempty"`
	// Seed: such ones are fetched all the same, for PostgreSQL to keep them up from then on.
	Seed bool `json:"seed,omitempty"`
	// Check is a copy for which the primary is to keep the catalog's rows, by its physical slot Through. The
	// outcome's Position is from where on it does; 0: it doesn't.
	Check   string `json:"check,omitempty"`
	Through string `json:"through,omitempty"`
}
