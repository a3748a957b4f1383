package fsm

import (
	"crypto/sha256"
	_ "embed"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
)

// An idle member renews its lease, observes its server and repeats the same decision several times a second, for
// months. The journal folds such a "quiet stretch" into one record, with the number of events and their changes to the
// state. A replay applies the changes, and reaches the same state as if it had stepped every event. Events that matter
// are journaled one by one.

// Stretch is what the journal keeps of a quiet stretch, written when it has ended.
type Stretch struct {
	// Count of the events, and their kinds.
	Count uint64              `json:"count"`
	Kinds map[events.Kind]int `json:"kinds"`
	// Since is the wall time of the first event; the record's own is that of the last.
	Since int64 `json:"since"`
	// These fields are the decision that all the events confirmed. Figures in Text are those of the last event.
	Phase  Phase  `json:"phase"`
	Rule   string `json:"rule"`
	Text   string `json:"text"`
	Status string `json:"status,omitempty"`
	// Changes of the state between the stretch's ends, by path.
	Changes map[string]json.RawMessage `json:"changes"`
	// Added are the changes to addedFields. A release that lacks a path in Changes can't resume from the journal.
	Added map[string]json.RawMessage `json:"added,omitempty"`
	// Digest of the state at the end.
	Digest string `json:"digest"`
}

// Quiet reports whether a step can be folded: a routine event confirmed the current decision, only routine actions
// followed, and only clocks and counters changed. Any other step is journaled by itself. That includes a change to a
// field of the state that state_fields.txt doesn't mark as varying.
func Quiet(before, after State, ev events.Event, d Decision) bool {
	confirmed := !d.Fired() && !d.Refused
	if !routineFact(ev) || !confirmed {
		return false
	}
	if !routineActions(d.Actions) || !slices.Equal(unusual(before.Flight), unusual(after.Flight)) {
		return false
	}
	return eachChange(reflect.ValueOf(before), reflect.ValueOf(after), make([]pathStep, 0, 16), func(path []string, _ reflect.Value) bool {
		return varies(path)
	})
}

func routineFact(ev events.Event) bool {
	switch e := ev.(type) {
	case events.Tick, events.TimerFired, events.LeaseRenewed, events.ClusterObserved, events.PostgresObserved:
		return true
	case events.ActionFinished:
		return e.Class == events.Done && routineAction(e.Action)
	default:
		return false
	}
}

func routineAction(kind string) bool {
	switch kind {
	case SetTimer{}.Kind(), ObservePostgres{}.Kind(), RenewLease{}.Kind(), ExtendFence{}.Kind(), PublishMember{}.Kind(), WriteStatus{}.Kind(),
		SyncSlots{}.Kind():
		return true
	default:
		return false
	}
}

func routineActions(ordered []Ordered) bool {
	return !slices.ContainsFunc(ordered, func(o Ordered) bool {
		if slots, ok := o.Action.(SyncSlots); ok {
			return len(slots.Advance) == 0
		}
		return !routineAction(o.Action.Kind())
	})
}

func unusual(flight []Flight) []Flight {
	return slices.DeleteFunc(slices.Clone(flight), func(f Flight) bool { return routineAction(f.Kind) })
}

// stateFields classifies every field of State. The file explains its format, and tests keep it complete.
//
//go:embed state_fields.txt
var stateFields string

var varyingFields = func() map[string]bool {
	varying := map[string]bool{}
	for line := range strings.Lines(stateFields) {
		if words := strings.Fields(line); len(words) > 1 && words[1] == "varies" {
			varying[words[0]] = true
		}
	}
	return varying
}()

// varies reports whether a path of the state changes while the member is idle: clocks, revisions of the store, WAL
// positions, and the figures in the text of an unchanged decision.
func varies(path []string) bool {
	pattern := slices.Clone(path)
	for i, name := range pattern {
		if name[0] >= '0' && name[0] <= '9' {
			pattern[i] = "*"
		}
	}
	return varyingFields[strings.Join(pattern, ".")]
}

// addedFields are the varying fields that the latest release lacks. After a downgrade, its agent skips them.
var addedFields []string

// Fold makes the record of a quiet stretch from its first and last state. The caller sets Count, Kinds and Since. Fold
// fails if the states can't be encoded.
func Fold(before, after State) (Stretch, error) {
	out := Stretch{
		Phase: after.Phase, Rule: after.Last.Reason.Rule, Text: after.Last.Reason.Text, Status: after.Last.Status,
		Changes: map[string]json.RawMessage{}, Added: map[string]json.RawMessage{},
	}
	var failed error
	eachChange(reflect.ValueOf(before), reflect.ValueOf(after), make([]pathStep, 0, 16), func(path []string, to reflect.Value) bool {
		name := strings.Join(path, ".")
		b, err := json.Marshal(to.Interface())
		switch {
		case err != nil:
			failed = fmt.Errorf("fold a quiet stretch: encode %s: %w", name, err)
		case slices.Contains(addedFields, name):
			out.Added[name] = b
		default:
			out.Changes[name] = b
		}
		return err == nil
	})
	if failed != nil {
		return Stretch{}, failed
	}
	var err error
	out.Digest, err = digest(after)
	return out, err
}

// ErrStretch means that a stretch does not fit the state to which it is applied.
var ErrStretch = errors.New("the quiet stretch doesn't fit the state")

// Unfold returns the state at the end of the stretch. It returns an error that wraps ErrStretch if the state lacks a
// changed part, which means that the stretch was written under another schema.
func (f Stretch) Unfold(before State) (State, error) {
	after := before
	for path, raw := range f.Changes {
		if err := put(reflect.ValueOf(&after).Elem(), strings.Split(path, "."), raw); err != nil {
			return State{}, fmt.Errorf("%w: %s: %w", ErrStretch, path, err)
		}
	}
	for path, raw := range f.Added {
		_ = put(reflect.ValueOf(&after).Elem(), strings.Split(path, "."), raw) // it may be a later release's field
	}
	return after, nil
}

// Verify checks the result of Unfold against the digest. Use it only in the binary that wrote the stretch, since
// another one may have more fields in its state.
func (f Stretch) Verify(after State) error {
	switch sum, err := digest(after); {
	case err != nil:
		return err
	case sum != f.Digest:
		return fmt.Errorf("%w: the resulting state differs from the journaled one", ErrStretch)
	}
	return nil
}

func digest(s State) (string, error) {
	b, err := json.Marshal(s)
	if err != nil {
		return "", fmt.Errorf("encode state: %w", err)
	}
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:12]), nil
}
