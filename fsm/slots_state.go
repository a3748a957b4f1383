package fsm

import (
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/slots"
)

// PermanentWork is how far the work on slots is.
type PermanentWork struct {
	// Three jobs run in parallel, so that no member has to wait for its slot behind slow work. Keep creates physical slots
	// and drops slots, Advance advances them, and Logical does the work that waits for transactions or for the primary.
	Keep    SlotJob `json:"keep,omitzero"`
	Advance SlotJob `json:"advance,omitzero"`
	Logical SlotJob `json:"logical,omitzero"`
	// Copies are the slot copies that this standby should have. They were checked under the leadership whose LeaderSince
	// is Under, against the leader's slot Through.
	Copies  []slots.Copy   `json:"copies,omitempty"`
	Under   events.Instant `json:"under,omitempty"`
	Through string         `json:"through,omitempty"`
	// Unseen is when a job ended that may have created slots. It is cleared by the next observation.
	Unseen events.Instant `json:"unseen,omitempty"`
	// Touched is when idle slots were last used, so that they don't time out.
	Touched events.Instant `json:"touched,omitempty"`
	// Checked is the copy that was last asked about.
	Checked string `json:"checked,omitempty"`
	// Fetched is since when copies have waited for a restart, and Calm since when no other member has been restarting.
	// Each is 0 if that isn't so.
	Fetched events.Instant `json:"fetched,omitempty"`
	Calm    events.Instant `json:"calm,omitempty"`
	// Restarts counts the restarts for copies since all were last safe. The next one is not before RestartAfter.
	Restarts     int            `json:"restarts,omitempty"`
	RestartAfter events.Instant `json:"restart_after,omitempty"`
	// Inherited are the consumers' positions under the previous leader, until they have been compared with the timeline's
	// fork.
	Inherited []events.SlotAt `json:"inherited,omitempty"`
	// Unrecorded are losses that the status key doesn't show yet.
	Unrecorded []events.SlotLoss `json:"unrecorded,omitempty"`
	// GaveUp has an entry for each member that this run has seen.
	GaveUp []GaveUp `json:"gave_up,omitempty"`
	// Failsafe has the positions that came with failsafe mode's last questions and answers.
	Failsafe FailsafeSlots `json:"failsafe,omitzero"`
	// Notes are what an operator should know now. The agent logs each one when it appears.
	Notes []slots.Note `json:"notes,omitempty"`
}

// SlotJob is one kind of work on slots. At most one of its actions is in flight.
type SlotJob struct {
	ID events.ActionID `json:"id,omitzero"`
	// Notable is set if the action in flight is not routine, so that its outcome is journaled too.
	Notable bool           `json:"notable,omitempty"`
	Again   events.Instant `json:"again,omitempty"`
	Failed  string         `json:"failed,omitempty"`
}

// SyncSlots is work on the local server's slots.
type SyncSlots slots.Work
