package slots

import (
	"slices"
	"time"

	"github.com/pgregent/regent/events"
)

// Progress is how far the work on slots is.
type Progress struct {
	// Three jobs run in parallel, so that no member has to wait for its slot behind slow work. Keep creates physical slots
	// and drops slots, Advance advances them, and Logical does the work that waits for transactions or for the primary.
	Keep    Job `json:"keep,omitzero"`
	Advance Job `json:"advance,omitzero"`
	Logical Job `json:"logical,omitzero"`
	// Copies are the slot copies that this standby should have. They were checked under the leadership whose LeaderSince
	// is Under, against the leader's slot Through.
	Copies  []Copy         `json:"copies,omitempty"`
	Under   events.Instant `json:"under,omitempty"`
	Through string         `json:"through,omitempty"`
	// Unseen is when a job ended that may have created slots. It is cleared by the next observation.
	Unseen events.Instant `json:"unseen,omitempty"`
	// Touched is when idle slots were last used, so that they don't time out.
	Touched events.Instant `json:"touched,omitempty"`
	// Checked is the copy that was last asked about.
	Checked string `json:"checked,omitempty"`
	// Fetched is since when fetched copies have waited for a restart. Calm is since when nothing has kept this standby from
	// restarting. Each is 0 if that isn't so.
	Fetched events.Instant `json:"fetched,omitempty"`
	Calm    events.Instant `json:"calm,omitempty"`
	// Restarts and RestartAfter are no longer used, because each Copy has its own.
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
	Failsafe Relayed `json:"failsafe,omitzero"`
	// Notes are what an operator should know now. The agent logs each one when it appears.
	Notes []Note `json:"notes,omitempty"`
}

// Job is one kind of work on slots. At most one of its actions is in flight.
type Job struct {
	ID events.ActionID `json:"id,omitzero"`
	// Notable is set if the action in flight is not routine, so that its outcome is journaled too.
	Notable bool           `json:"notable,omitempty"`
	Again   events.Instant `json:"again,omitempty"`
	Failed  string         `json:"failed,omitempty"`
}

// Relayed are positions that came with the requests and answers of failsafe mode. Without them an outage of the store
// would fill every disk that has a slot without a reader.
type Relayed struct {
	// Told, on a standby, are the slot positions of the primary From.
	From events.NodeName      `json:"from,omitempty"`
	Told events.SlotPositions `json:"told,omitempty"`
	// Readers, on the primary, are the standbys' own positions, by the names of their slots.
	Readers events.SlotPositions `json:"readers,omitempty"`
}

// Memory returns what the next plan starts from.
func (w *Progress) Memory(seen []Seen, stuck []Stuck) Memory {
	return Memory{Seen: seen, Stuck: stuck, Copies: w.Copies, Under: w.Under, Through: w.Through, Checked: w.Checked}
}

// Apply records a plan here and in the situation. It reports whether the plan shows a new loss.
func (w *Progress) Apply(s *Situation, plan Plan) (lost bool) {
	m := plan.Memory
	s.Memory, w.Notes = m, plan.Notes
	w.Copies, w.Under, w.Through, w.Checked = m.Copies, m.Under, m.Through, m.Checked
	w.noteTurn(s)
	w.noteAhead(s)
	return w.noteLosses(s)
}

// Note adds a message for the operator.
func (w *Progress) Note(kind News, slot, why string) {
	w.Notes = append(slices.Clone(w.Notes), Note{Kind: kind, Slot: slot, Why: why})
}

// nextCheck is the pause between the checks of two copies. After a change of the leader all need one before they are safe again.
const nextCheck = 100 * time.Millisecond

// Finish applies the outcome of a job. After a success the pause is short, so that a member that joins now need not wait a
// loop_wait for its slot.
func (w *Progress) Finish(ev events.ActionFinished, now events.Instant, loopWait time.Duration) {
	job, again := &w.Keep, loopWait
	switch ev.ID {
	case w.Advance.ID:
		job = &w.Advance
	case w.Logical.ID:
		job = &w.Logical
		if i := slices.IndexFunc(w.Copies, func(c Copy) bool { return c.Name == w.Checked }); i >= 0 {
			w.Copies = slices.Clone(w.Copies)
			w.Copies[i].From = ev.Result.Position
		}
	}
	if ev.Class == events.Done && (job != &w.Logical || ev.Result.Position != 0) {
		again = min(again, time.Second)
		if job == &w.Logical && slices.ContainsFunc(w.Copies, func(c Copy) bool { return !c.Safe && c.From == 0 }) {
			again = nextCheck
		}
	}
	if job != &w.Advance {
		w.Unseen = now
	}
	*job = Job{Again: now.Add(again), Failed: ev.Why}
}

// Inherit changes Seen, so that a new leader keeps slots for the same members as the previous leader did. That one is among
// them, and needs the WAL since the failover when it returns. It reports whether a consumer's slot is lost.
func (w *Progress) Inherit(s *Situation) (lost bool) {
	if !s.Settings.UseSlots {
		return false
	}
	lost = w.inheritCopies(s)
	w.Keep.Again, w.Logical.Again = 0, 0
	names := s.View.Status.RetainSlots
	s.Seen = slices.DeleteFunc(slices.Clone(s.Seen), func(have Seen) bool { return !have.Permanent && slices.Contains(names, have.Name) })
	for _, name := range names {
		if name != events.SlotName(s.Self) && !s.SeenSlot(name).Permanent {
			s.Seen = append(s.Seen, Seen{Name: name, At: s.Now})
		}
	}
	return lost
}

// NoteReader records, on the primary, the position that a standby has sent in failsafe mode.
func (r *Relayed) NoteReader(slot string, at events.LSN) {
	others := slices.DeleteFunc(slices.Clone(r.Readers), func(old events.SlotAt) bool { return old.Name == slot })
	*r = Relayed{Readers: append(others, events.SlotAt{Name: slot, LSN: at})}
}
