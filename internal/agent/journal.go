package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/explain/replay"
)

// recorder writes the loop's events and decisions to the journal. Only the loop uses it, except for Agent.Quiet.
//
// An event is journaled before it is acted on. The decision is computed first, which has no side effects. Then the
// event and the decision are journaled, and then the actions are carried out.
//
// Events that only confirm the current decision form a quiet stretch. The recorder keeps only their count and the state
// before the first of them. It journals the stretch as one record when a significant event arrives, or after
// longestStretch (ADR 0014).
type recorder struct {
	j    *journal.Journal
	boot string
	log  *slog.Logger
	// open is the event that is being processed. It is still set after a panic of the state machine.
	open *events.Entry
	last uint64 // sequence number of the last event

	// mu guards the current quiet stretch, which Agent.Quiet reads from other goroutines.
	mu    sync.Mutex
	quiet quietStretch
}

// quietStretch is a quiet stretch that has not been journaled yet. A Count of 0 means that there is none.
type quietStretch struct {
	fsm.Stretch
	before       fsm.State
	began, ended events.Entry // the first and the last event
}

// longestStretch limits the duration of a quiet stretch. The journal on disk is at most this far behind its agent, also
// after the agent was killed.
const longestStretch = 2 * time.Minute

// snapshotOf encodes the snapshot that begins each segment of the journal.
func snapshotOf(state fsm.State, binary string) json.RawMessage {
	b, err := json.Marshal(replay.Snapshot{
		Schema: fsm.StateSchema, Table: fsm.TableHash(), Binary: binary, State: state,
	})
	if err != nil {
		return nil // the journal writes null, and a replay begins at the next one
	}
	return b
}

// withoutKnownHistory removes the lines of the history key that the state already has. Otherwise each journaled view would
// grow with every failover. The last line stays, so that the record alone shows the cluster's timeline.
func withoutKnownHistory(seen events.ClusterObserved, known events.History) events.ClusterObserved {
	h, n := &seen.View.History, 0
	for n < min(len(known.Lines), len(h.Lines)-1) && known.Lines[n] == h.Lines[n] {
		n++
	}
	seen.KnownHistory, h.Lines, h.Raw = n, h.Lines[n:], nil // no decision reads Raw
	return seen
}

// next returns the sequence number of the next event. The number must not change afterwards, because the ids of the
// event's actions contain it.
func (r *recorder) next() uint64 {
	return max(r.j.LastSeq()+r.quiet.Count, r.last) + 1
}

// begin records which event is about to be processed.
func (r *recorder) begin(entry events.Entry) { r.open, r.last = &entry, entry.Seq }

// record journals an event and its decision, or adds the event to the quiet stretch. The journal's snapshot source must
// still hold the state before the event. An event that can't be journaled is acted on anyway: the journal must never
// stop the agent.
func (r *recorder) record(before, after fsm.State, entry events.Entry, d fsm.Decision) {
	r.open = nil
	if !r.j.WantsFact() && fsm.Quiet(before, after, entry.Event, d) {
		if r.fold(before, entry) >= longestStretch {
			r.flush(after)
		}
		return
	}
	r.flush(before)
	if !r.fact(entry) {
		return // without the event, a replay could not check the decision
	}
	derived, err := fsm.Derive(after, d)
	if err == nil {
		err = r.append(replay.KindDecision, entry, derived, 0)
	}
	if err != nil {
		r.log.Error("a decision could not be journaled", "seq", entry.Seq, "err", err)
	}
}

// fold adds an event to the quiet stretch, and returns the stretch's duration.
func (r *recorder) fold(before fsm.State, entry events.Entry) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	q := &r.quiet
	if q.Count == 0 {
		*q = quietStretch{before: before, began: entry, Since: entry.Wall, Kinds: map[events.Kind]int{}}
	}
	q.Count++
	q.Kinds[entry.Event.Kind()]++
	q.ended = entry
	return entry.At.Sub(q.began.At)
}

// flush journals the current quiet stretch, if there is one. now is the state at its end.
func (r *recorder) flush(now fsm.State) {
	r.mu.Lock()
	q := r.quiet
	r.quiet = quietStretch{}
	r.mu.Unlock()
	if q.Count == 0 {
		return
	}
	folded, err := fsm.Fold(q.before, now)
	if err == nil {
		folded.Count, folded.Kinds, folded.Since = q.Count, q.Kinds, q.Since
		err = r.append(replay.KindQuiet, q.ended, folded, q.Count)
	}
	if err != nil {
		r.lose(q.ended, q.Count, err)
	}
}

// fact journals a single event, and reports whether that succeeded.
func (r *recorder) fact(entry events.Entry) bool {
	payload, err := events.Marshal(entry.Event)
	if err == nil {
		_, err = r.j.Append(journal.Record{
			Kind: string(entry.Event.Kind()), Covers: entry.Seq - r.j.LastSeq(), At: entry.At, Wall: entry.Wall, Boot: r.boot, Payload: payload,
		})
	}
	if err != nil {
		r.lose(entry, 1, err)
	}
	return err == nil
}

// append journals what the state machine derived from an entry.
func (r *recorder) append(kind string, entry events.Entry, content any, covers uint64) error {
	payload, err := json.Marshal(content)
	if err != nil {
		return fmt.Errorf("encode %s: %w", kind, err)
	}
	_, err = r.j.Append(journal.Record{
		Kind: kind, Covers: covers, At: entry.At, Wall: entry.Wall, Boot: r.boot, Derived: true, Payload: payload,
	})
	return err
}

// lose writes a placeholder for events that can't be journaled, so that their sequence numbers are not reused. The next
// event begins a new epoch (S19).
func (r *recorder) lose(entry events.Entry, covers uint64, cause error) {
	r.log.Error("an event could not be journaled", "event", string(entry.Event.Kind()), "err", cause)
	r.j.StartEpoch("an event could not be journaled")
	if err := r.append(replay.KindLost, entry, replay.Panic{Why: cause.Error()}, covers); err != nil {
		r.log.Error("the loss could not be journaled", "seq", entry.Seq, "err", err)
	}
}

// crash journals a panic of the agent, with the event that was being processed.
func (r *recorder) crash(s fsm.State, why error) {
	r.flush(s)
	if r.open != nil {
		r.fact(*r.open)
	}
	at := events.Entry{At: mono.Now(), Wall: s.Wall}
	if err := r.append(replay.KindPanic, at, replay.Panic{Why: why.Error()}, 0); err != nil {
		r.log.Error("the panic could not be journaled", "seq", s.Seq, "err", err)
	}
}

// Quiet returns the current quiet stretch, which is not journaled yet, and the time of its last event. Only Count,
// Kinds and Since are set. Count is 0 if the journal is complete. The stretch confirms the decision in Snapshot.
func (a *Agent) Quiet() (under fsm.Stretch, last time.Time) {
	r := &a.journal
	r.mu.Lock()
	defer r.mu.Unlock()
	return fsm.Stretch{Count: r.quiet.Count, Kinds: maps.Clone(r.quiet.Kinds), Since: r.quiet.Since}, time.Unix(0, r.quiet.ended.Wall)
}

// watchJournal turns the journal's degradation into events.
func (a *Agent) watchJournal(ctx context.Context) {
	for notified(ctx, a.opt.Journal.Changed()) {
		d, bad := a.opt.Journal.Degraded()
		if !bad {
			d.Reason = ""
		}
		a.mail.put(events.JournalDegraded{Why: d.Reason})
	}
}
