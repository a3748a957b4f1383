// Package replay runs a journal through the state machine again. It rebuilds an agent's state at its start. It also
// verifies that the state machine still makes every journaled decision from the same events.
//
// In this package a "fact" is a journaled event, and a "program" is a binary of Regent, identified by its hash.
package replay

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/fsm"
)

// KindDecision is the kind of the derived records.
const KindDecision = "decision"

// KindQuiet is the kind of the record for a quiet stretch: events that only confirmed the current decision. Its payload
// is an fsm.Stretch, which holds their combined effect on the state.
const KindQuiet = "quiet"

// KindLost is the kind of the placeholder for an event that could not be encoded. A new epoch begins after it.
const KindLost = "lost"

// KindPanic is the kind of the record of a panic. It doesn't affect the state.
const KindPanic = "panic"

// Panic is the payload of KindPanic and KindLost.
type Panic struct {
	Why string `json:"why"`
}

// Snapshot is the payload of a journal's snapshot record (S20).
type Snapshot struct {
	Schema int       `json:"schema"`
	Table  string    `json:"table"`  // hash of the transition table and schemas
	Binary string    `json:"binary"` // hash of the binary that wrote it
	State  fsm.State `json:"state"`
}

// BinaryHash identifies the running binary, even if the file at its path has been replaced. It is a CRC, because it
// runs at every start, while a primary's deadline approaches. A cryptographic hash would take longer than the rest of
// the start.
func BinaryHash() (string, error) {
	f, err := os.Open("/proc/self/exe")
	if err != nil { // not Linux
		var path string
		if path, err = os.Executable(); err != nil {
			return "", fmt.Errorf("find the running binary: %w", err)
		}
		f, err = os.Open(path)
	}
	if err != nil {
		return "", fmt.Errorf("hash the running binary: %w", err)
	}
	defer f.Close()
	h := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	size, err := io.Copy(h, f)
	if err != nil {
		return "", fmt.Errorf("hash the running binary: %w", err)
	}
	return fmt.Sprintf("%08x%08x", h.Sum32(), size), nil
}

// Entry decodes an event's record.
func Entry(r journal.Record) (events.Entry, error) {
	ev, err := events.Unmarshal(events.Kind(r.Kind), r.Payload)
	if err != nil {
		return events.Entry{}, fmt.Errorf("record %d: %w", r.Seq, err)
	}
	return events.Entry{Seq: r.Seq, At: r.At, Wall: r.Wall, Event: ev}, nil
}

// ErrUnusable means that the journal is intact, but this binary can't continue it. It may have another schema, an
// unknown event, or decisions by other rules. The agent then begins a new epoch. It starts with an empty state, which
// is always safe (S19), or with the state that ErrOtherRules keeps.
var ErrUnusable = errors.New("the journal can't be continued")

// ErrOtherRules is the case of ErrUnusable in which a release with other rules wrote the journal. What the journal
// remembers about the cluster is still used.
var ErrOtherRules = fmt.Errorf("%w as it was: another release wrote it, by other rules; what it remembers of the cluster is kept",
	ErrUnusable)

// Resume rebuilds the state from a journal's snapshot and the events after it. On an error it returns the zero State.
// The exception is ErrOtherRules: the state is then marked as coming from another boot, so that its times and promises
// don't count.
func Resume(r journal.Recovered) (fsm.State, error) {
	if r.Snapshot == nil {
		if len(r.Records) > 0 {
			return fsm.State{}, fmt.Errorf("resume: %w: no snapshot", ErrUnusable)
		}
		return fsm.State{}, nil
	}
	var snap Snapshot
	switch err := json.Unmarshal(r.Snapshot.Payload, &snap); {
	case err != nil:
		return fsm.State{}, fmt.Errorf("resume: %w: %w", ErrUnusable, err)
	case snap.Schema != fsm.StateSchema:
		return fsm.State{}, fmt.Errorf("resume: %w: its state has schema %d, not %d", ErrUnusable, snap.Schema, fsm.StateSchema)
	}
	state, err := fold(snap.State, r.Records, fsm.New().Step)
	switch {
	case err != nil:
		return fsm.State{}, fmt.Errorf("resume: %w: %w", ErrUnusable, err)
	case snap.Table != fsm.TableHash():
		state.Boot = ""
		return state, fmt.Errorf("resume: %w", ErrOtherRules)
	}
	return state, nil
}

// fold applies the events to the state. If an event makes the state machine panic, fold returns an error, which makes
// the journal unusable. Otherwise the same event would crash the agent at every start.
func fold(
	state fsm.State, records []journal.Record, step func(fsm.State, events.Entry) (fsm.State, fsm.Decision),
) (_ fsm.State, err error) {
	var seq uint64
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("record %d: the state machine panicked: %v", seq, p)
		}
	}()
	for _, rec := range records {
		seq = rec.Seq
		if rec.Kind == KindQuiet {
			if state, _, err = unfold(state, rec); err != nil {
				return fsm.State{}, err
			}
			continue
		}
		if rec.Derived {
			continue
		}
		entry, err := Entry(rec)
		if err != nil {
			return fsm.State{}, err
		}
		state, _ = step(state, entry)
	}
	return state, nil
}

// unfold returns the state after the quiet stretch that rec stands for.
func unfold(before fsm.State, rec journal.Record) (after fsm.State, stretch fsm.Stretch, err error) {
	if err := json.Unmarshal(rec.Payload, &stretch); err != nil {
		return fsm.State{}, stretch, fmt.Errorf("record %d: decode the quiet stretch: %w", rec.Seq, err)
	}
	if after, err = stretch.Unfold(before); err != nil {
		return fsm.State{}, stretch, fmt.Errorf("record %d: %w", rec.Seq, err)
	}
	return after, stretch, nil
}

// Report is the result of a Check.
type Report struct {
	Facts     int // events stepped
	Quiet     int // quiet stretches applied
	Compared  int // decisions recomputed and found equal
	Epochs    int
	Gaps      int
	Uncounted int // decisions of another binary or transition table, which are not compared
	LastSeq   uint64
	// Programs are the binaries that wrote the journal, in order. Each upgrade adds one.
	Programs []Program
}

// Program is a binary that wrote a part of a journal.
type Program struct {
	Binary string
	From   uint64 // its first event
	// Compared is set if this replay compares its decisions.
	Compared bool
}

// AnyProgram makes Check compare the decisions of every binary with the same transition table.
const AnyProgram = ""

// ErrDiffers means that the state machine doesn't make a journaled decision from the same events.
var ErrDiffers = errors.New("the replay differs from the journal")

// Check recomputes every decision of the journal in dir, and stops at the first that differs. It compares only the
// decisions that the binary with the given hash made under the current transition table (S20). Another binary's events
// are read, but its rules may differ.
func Check(dir, program string) (Report, error) { return CheckEach(dir, program, nil) }

// CheckEach is like Check, and also calls each for every recomputed step, unless each is nil.
func CheckEach(dir, program string, each func(before, after fsm.State, d fsm.Decision)) (Report, error) {
	c := checker{machine: fsm.New(), table: fsm.TableHash(), program: program, each: each}
	for e, err := range journal.Read(dir) {
		if err != nil {
			if _, ok := errors.AsType[*journal.Damage](err); ok {
				c.usable = false
				continue
			}
			return c.report, fmt.Errorf("read journal %s: %w", dir, err)
		}
		if err := c.take(e.Record); err != nil {
			return c.report, fmt.Errorf("record %d: %w", e.Seq, err)
		}
	}
	return c.report, nil
}

type checker struct {
	machine  *fsm.Machine
	table    string
	state    fsm.State
	usable   bool // the state is known
	program  string
	compare  bool // the following records are from that binary, under the same table
	epoch    uint64
	seq      uint64 // of the last record
	decision fsm.Decision
	report   Report
	each     func(before, after fsm.State, d fsm.Decision) // may be nil
}

func (c *checker) take(r journal.Record) error {
	if r.Epoch != c.epoch {
		c.epoch, c.usable = r.Epoch, false
		c.report.Epochs++
	}
	// A segment may be missing: deleted by hand, or by its writer while it was about to be read.
	if own := r.Kind == journal.KindSnapshot || r.Kind == journal.KindGap; own && r.Seq != c.seq || !own && r.First() != c.seq+1 {
		c.usable = false
	}
	c.seq = r.Seq
	switch {
	case r.Kind == KindPanic || r.Kind == KindLost:
		c.report.LastSeq = r.Seq
	case r.Kind == KindQuiet:
		return c.quiet(r)
	case r.Kind == journal.KindGap:
		c.usable = false
		c.report.Gaps++
	case r.Kind == journal.KindSnapshot:
		return c.snapshot(r)
	case r.Derived:
		return c.derived(r)
	default:
		return c.fact(r)
	}
	return nil
}

// snapshot resets the state to a snapshot. In the middle of an epoch, it first compares the two.
func (c *checker) snapshot(r journal.Record) error {
	var snap Snapshot
	if err := json.Unmarshal(r.Payload, &snap); err != nil || snap.Schema != fsm.StateSchema {
		c.usable = false // another schema, so the following events can't be applied to it
		return nil
	}
	same := c.wrote(snap, r.Seq+1)
	if c.usable && c.compare && same {
		mine, err := json.Marshal(c.state)
		if err != nil {
			return fmt.Errorf("encode state: %w", err)
		}
		theirs, err := json.Marshal(snap.State)
		if err != nil {
			return fmt.Errorf("encode state: %w", err)
		}
		if string(mine) != string(theirs) {
			return fmt.Errorf("%w: the state at the snapshot differs", ErrDiffers)
		}
	}
	c.state, c.usable = snap.State, true
	return nil
}

// wrote records which binary wrote the following records, and reports whether it is the same as before. A new binary
// started from its own interpretation of its predecessor's events, so its snapshot is not compared.
func (c *checker) wrote(snap Snapshot, from uint64) (same bool) {
	c.compare = snap.Table == c.table && (c.program == AnyProgram || snap.Binary == c.program)
	if n := len(c.report.Programs); n > 0 && c.report.Programs[n-1].Binary == snap.Binary {
		return true
	}
	c.report.Programs = append(c.report.Programs, Program{Binary: snap.Binary, From: from, Compared: c.compare})
	return false
}

func (c *checker) fact(r journal.Record) error {
	c.report.LastSeq = r.Seq
	if !c.usable {
		return nil
	}
	entry, err := Entry(r)
	if err != nil {
		c.usable = false // an event of a newer binary
		return nil
	}
	before := c.state
	c.state, c.decision = c.machine.Step(c.state, entry)
	if c.each != nil {
		c.each(before, c.state, c.decision)
	}
	c.report.Facts++
	return nil
}

// quiet applies a quiet stretch. If it was written under the current table and doesn't fit the state, that counts as a
// differing decision.
func (c *checker) quiet(r journal.Record) error {
	c.report.LastSeq = r.Seq
	if !c.usable {
		c.report.Uncounted++
		return nil
	}
	after, stretch, err := unfold(c.state, r)
	if err == nil && c.compare {
		err = stretch.Verify(after)
	}
	switch {
	case err != nil && c.compare:
		return fmt.Errorf("%w: %w", ErrDiffers, err)
	case err != nil:
		c.usable = false
		return nil
	}
	c.state = after
	c.report.Quiet++
	return nil
}

func (c *checker) derived(r journal.Record) error {
	c.report.LastSeq = r.Seq
	if !c.usable || !c.compare {
		c.report.Uncounted++
		return nil
	}
	var journaled fsm.Derived
	if err := json.Unmarshal(r.Payload, &journaled); err != nil {
		return fmt.Errorf("decode decision: %w", err)
	}
	mine, err := fsm.Derive(c.state, c.decision)
	if err != nil {
		return err
	}
	if diff := mine.Differ(journaled); diff != "" {
		return fmt.Errorf("%w: %s", ErrDiffers, diff)
	}
	c.report.Compared++
	return nil
}
