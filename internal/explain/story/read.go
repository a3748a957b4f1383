package story

import (
	"encoding/json"
	"errors"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/scrub"
	"github.com/pgregent/regent/internal/explain/replay"
)

// Chapter is one event with the resulting decision.
type Chapter struct {
	Seq  uint64
	Wall time.Time
	Kind string
	// Member is the journal's owner, even if the state is unknown. It is empty if no record has named the member yet.
	Member events.NodeName
	// Event is nil if this binary doesn't know the kind.
	Event events.Event
	// Journaled is what the agent decided then; nil when the record is missing, as at a
	// live journal's end.
	Journaled *fsm.Derived
	// Decision and State are recomputed; Known says that they could be.
	Known    bool
	Decision fsm.Decision
	State    fsm.State
	// Note describes a gap in the journal. If it is set, only Wall and DataReplaced are set besides.
	Note string
	// DataReplaced is set if an upgrade or restore has left the gap.
	DataReplaced bool
	// Quiet is set for a stretch of events that only confirmed the decision. Seq and Wall are then those of the last
	// event, and Event is nil.
	Quiet *fsm.Stretch
	// From is the time of a quiet stretch's first event. Otherwise it equals Wall.
	From time.Time
}

// Phase returns the phase after the chapter, or "" if it is unknown.
func (c Chapter) Phase() fsm.Phase {
	switch {
	case c.Journaled != nil:
		return c.Journaled.To
	case c.Known:
		return c.Decision.To
	default:
		return ""
	}
}

// Turned reports whether the chapter changed the phase.
func (c Chapter) Turned() bool {
	switch {
	case c.Journaled != nil:
		return c.Journaled.From != c.Journaled.To
	case c.Known:
		return c.Decision.From != c.Decision.To
	default:
		return false
	}
}

// derived is the decision in the journal's form.
func (c Chapter) derived() (fsm.Derived, bool) {
	switch {
	case c.Journaled != nil:
		return *c.Journaled, true
	case c.Known:
		d, err := fsm.Derive(c.State, c.Decision)
		return d, err == nil
	default:
		return fsm.Derived{}, false
	}
}

// Agrees reports whether the recomputed decision is the journaled one, or either is missing. The reason's text is not
// compared, because another release may word the same decision differently.
func (c Chapter) Agrees() bool {
	if c.Journaled == nil || !c.Known {
		return true
	}
	j, d := c.Journaled, c.Decision
	return j.From == d.From && j.To == d.To && j.Trigger == d.Trigger && j.Rule == d.Reason.Rule
}

// Read iterates over the journal in dir, oldest first. An unreadable part becomes a chapter with a Note. Errors come
// from the file system. Times are in zone.
func Read(dir string, zone *time.Location) iter.Seq2[Chapter, error] {
	return readEntries(journal.Read(dir), zone)
}

// ReadPlaces is Read of some segments, which are given newest first.
func ReadPlaces(places []journal.Place, zone *time.Location) iter.Seq2[Chapter, error] {
	return readEntries(func(yield func(journal.Entry, error) bool) {
		for _, p := range slices.Backward(places) {
			for e, err := range p.Read() {
				if !yield(e, err) {
					return
				}
			}
		}
	}, zone)
}

// Skim reads one segment and recomputes nothing, which is quick.
func Skim(p journal.Place) iter.Seq2[Chapter, error] {
	return readEntries(func(yield func(journal.Entry, error) bool) {
		for e, err := range p.Read() {
			if e.Kind != journal.KindSnapshot && !yield(e, err) {
				return
			}
		}
	}, time.UTC)
}

// readEntries makes chapters of records.
func readEntries(entries iter.Seq2[journal.Entry, error], zone *time.Location) iter.Seq2[Chapter, error] {
	return func(yield func(Chapter, error) bool) {
		r := reader{machine: fsm.New(), zone: zone, yield: yield}
		for e, err := range entries {
			var damage *journal.Damage
			switch {
			case errors.As(err, &damage):
				r.known = false
				r.flush()
				r.tell(Chapter{Note: "unreadable: " + damage.Error()})
			case err != nil:
				r.flush()
				r.end(err)
			default:
				r.take(e.Record)
			}
			if r.stopped {
				return
			}
		}
		r.flush()
	}
}

// reader pairs each event with the decision that follows it. While the state is unknown it recomputes nothing, and
// needs no state machine.
type reader struct {
	machine *fsm.Machine
	state   fsm.State
	known   bool // state is valid
	epoch   uint64
	zone    *time.Location
	pending *Chapter
	stopped bool
	// secrets holds the secrets from the settings seen in the journal so far.
	secrets scrub.Scrubber
	yield   func(Chapter, error) bool
}

// tell yields a chapter, after removing secrets that an earlier release journaled in messages. It doesn't change the
// state, because the next decision is computed from that.
func (r *reader) tell(c Chapter) {
	s := &r.secrets
	if started, ok := c.Event.(events.AgentStarted); ok {
		r.state.Self = started.Node
	}
	c.Member = r.state.Self
	if seen, ok := c.Event.(events.ClusterObserved); ok {
		r.study(seen.View)
	}
	c.Event, c.Journaled, c.Quiet = scrub.Messages(s, c.Event), scrub.Messages(s, c.Journaled), scrub.Messages(s, c.Quiet)
	c.Decision.Reason, c.Note = scrub.Messages(s, c.Decision.Reason), s.Text(c.Note)
	if !r.stopped && !r.yield(c, nil) {
		r.stopped = true
	}
}

func (r *reader) study(view events.ClusterView) {
	for _, m := range view.Members {
		r.secrets.Keep(string(m.Name))
	}
	r.secrets.Study(view.Config.Raw)
}

func (r *reader) end(err error) {
	if !r.stopped {
		r.yield(Chapter{}, err)
		r.stopped = true
	}
}

func (r *reader) flush() {
	if c := r.pending; c != nil {
		r.pending = nil
		r.tell(*c)
	}
}

func (r *reader) take(rec journal.Record) {
	if rec.Epoch != r.epoch {
		r.epoch, r.known = rec.Epoch, false
	}
	switch {
	case rec.Kind == journal.KindGap:
		r.flush()
		r.known = false
		var g journal.Gap
		note := "a gap"
		if err := json.Unmarshal(rec.Payload, &g); err == nil {
			note = "a gap: " + g.Reason
		}
		at := r.wall(rec.Wall)
		r.tell(Chapter{Seq: rec.Seq, Wall: at, From: at, Note: note, DataReplaced: g.Reason == replay.GapDataReplaced})
	case rec.Kind == journal.KindSnapshot:
		r.flush()
		r.snapshot(rec)
	case rec.Kind == replay.KindQuiet:
		r.flush()
		r.quiet(rec)
	case rec.Kind == replay.KindPanic || rec.Kind == replay.KindLost:
		r.flush()
		r.broken(rec)
	case rec.Derived:
		r.decided(rec)
	default:
		r.flush()
		r.fact(rec)
	}
}

// snapshot takes the state from a snapshot, unless that has another schema.
func (r *reader) snapshot(rec journal.Record) {
	var s replay.Snapshot
	if err := json.Unmarshal(rec.Payload, &s); err != nil || s.Schema != fsm.StateSchema {
		r.known = false
		return
	}
	r.state, r.known = s.State, true
	r.study(s.State.Store.View)
}

func (r *reader) fact(rec journal.Record) {
	c := Chapter{Seq: rec.Seq, Wall: r.wall(rec.Wall), Kind: rec.Kind}
	c.From = c.Wall
	entry, err := replay.Entry(rec)
	switch {
	case err != nil:
		r.known = false
	case r.known:
		c.Event = entry.Event
		r.state, c.Decision = r.machine.Step(r.state, entry)
		c.State, c.Known = r.state, true
	default:
		c.Event = entry.Event
	}
	r.pending = &c
}

func (r *reader) wall(nanos int64) time.Time { return time.Unix(0, nanos).In(r.zone) }

// quiet yields the chapter for a quiet stretch.
func (r *reader) quiet(rec journal.Record) {
	c := Chapter{Seq: rec.Seq, Wall: r.wall(rec.Wall), Kind: rec.Kind}
	c.From = c.Wall
	var q fsm.Stretch
	if err := json.Unmarshal(rec.Payload, &q); err != nil {
		r.known = false
		r.tell(c)
		return
	}
	c.Quiet, c.From = &q, r.wall(q.Since)
	c.Journaled = &fsm.Derived{From: q.Phase, To: q.Phase, Rule: q.Rule, Text: q.Text, Status: q.Status}
	if r.known {
		after, err := q.Unfold(r.state)
		r.known = err == nil && after.Last.Reason.Rule == q.Rule
		if r.known {
			r.state = after
			c.State, c.Decision, c.Known = after, after.Last, true
		}
	}
	r.tell(c)
}

// broken yields the chapter for a panic, or for an event that could not be journaled.
func (r *reader) broken(rec journal.Record) {
	var p replay.Panic
	note := "a part of the agent panicked"
	if rec.Kind == replay.KindLost {
		note = "an event could not be journaled"
	}
	if err := json.Unmarshal(rec.Payload, &p); err == nil && p.Why != "" {
		why, _, _ := strings.Cut(p.Why, "\n")
		note += ": " + why
	}
	r.tell(Chapter{Seq: rec.Seq, Wall: r.wall(rec.Wall), From: r.wall(rec.Wall), Note: note})
}

func (r *reader) decided(rec journal.Record) {
	if r.pending == nil {
		return // its event was lost
	}
	var d fsm.Derived
	if err := json.Unmarshal(rec.Payload, &d); err == nil {
		r.pending.Journaled = &d
	}
	r.flush()
}

// LastState returns the latest state in the journal in dir. ok is false if there is none, or the journal is unreadable.
func LastState(dir string) (last fsm.State, ok bool) {
	places, _ := journal.Newest(dir, 1) // with an error there are none
	for c := range ReadPlaces(places, time.UTC) {
		if c.Known {
			last, ok = c.State, true
		}
	}
	return last, ok
}
