package fsm

import (
	"fmt"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/takeover"
)

// MaxChain is how many Reconsider events may follow each other. A longer chain means that the state machine is looping,
// which is a defect (S22).
const MaxChain = 16

// Machine computes steps. It holds no state of its own except looplab's arbiter, and is not safe for concurrent use.
// The goroutine that owns the State owns the Machine.
type Machine struct {
	arbiter *arbiter
	rules   map[Phase][]rule
	upkeep  []upkeepRow
}

// New returns a machine.
func New() *Machine {
	return &Machine{arbiter: newArbiter(), rules: map[Phase][]rule{}, upkeep: upkeepTable()}
}

// Step absorbs one entry, decides at most one trigger, fires it, and keeps leases
// and published facts fresh. It is total: every state and every entry have a
// result. The given state is not changed.
//
// When the decision fired, the caller must step a Reconsider next, before
// anything else, so that the machine comes to rest (S22).
func (m *Machine) Step(s State, entry events.Entry) (State, Decision) {
	e := &effects{State: &s, entry: entry}
	e.Seq, e.Wall = entry.Seq, entry.Wall
	e.Now = max(e.Now, entry.At)
	if _, started := entry.Event.(events.AgentStarted); started {
		e.Now = entry.At // another boot's clock starts again
	}
	if _, again := entry.Event.(events.Reconsider); again {
		e.Chain++
	} else {
		e.Chain = 0
	}
	absorb(e)
	e.useLock()
	e.reviewResume()
	e.reviewInherited()
	e.reviewVote()
	e.updateHeartbeats((*takeover.Situation).Review)
	e.noteClusterKind()
	e.endDetour()
	e.reviewSiteUpstream()
	d := m.decide(e)
	e.runUpkeep(m.upkeep)
	e.wake()
	d.Actions = e.out
	s.Last = d
	s.Last.Actions = nil
	return s, d
}

// decide checks the phase's rules, and fires the trigger of the first that applies.
func (m *Machine) decide(e *effects) Decision {
	d := Decision{Seq: e.Seq, At: e.Now, Event: e.entry.Event.Kind(), From: e.Phase, To: e.Phase}
	if m.rules[e.Phase] == nil {
		m.rules[e.Phase] = phaseRules(e.Phase)
	}
	rules := m.rules[e.Phase]
	for _, r := range rules {
		if r.only != nil && !r.only(e.State) {
			continue
		}
		ok, text := r.when(e.State)
		if !ok {
			d.Reason.Rejected = append(slices.Grow(d.Reason.Rejected, len(rules)-len(d.Reason.Rejected)), Rejected{Rule: r.id, Why: text})
			continue
		}
		d.Reason.Rule, d.Reason.Text, d.Trigger = string(e.Phase)+"/"+r.id, text, r.trigger
		m.fire(e, &d, r)
		d.Status = text
		if r.status != nil {
			d.Status = r.status(e.State)
		}
		if e.Settings.Pause {
			d.Status = "PAUSE: " + d.Status
		}
		return d
	}
	e.Defects++
	d.Refused = true
	d.Reason.Text = fmt.Sprintf("no rule of phase %s applies, which must not happen", e.Phase)
	return d
}

// fire moves to the phase that the table says, and runs the rule's effects.
func (m *Machine) fire(e *effects, d *Decision, r rule) {
	e.from = e.Phase
	if r.trigger != "" {
		to, err := m.arbiter.fire(e.Phase, r.trigger)
		if err == nil && e.Chain >= MaxChain {
			err = fmt.Errorf("still looping after %d reconsiderations", MaxChain)
		}
		if err != nil {
			e.Defects++
			d.Refused = true
			d.Reason.Text += "; refused: " + err.Error()
			return
		}
		d.To = to
		if to != e.Phase {
			e.Phase, e.Since = to, e.Now
		}
	}
	if r.do != nil {
		r.do(e)
	}
}

// Reason explains a decision, "no action" included. The log line, the journal,
// `regent why` and the REST API show the same words.
type Reason struct {
	// Rule that decided, as "phase/rule".
	Rule string `json:"rule"`
	// Text says in one sentence what was found, with the values it was read from.
	Text string `json:"text"`
	// Rejected are the rules that were checked before, and why they did not apply.
	Rejected []Rejected `json:"rejected,omitempty"`
}

// Rejected is an alternative that was considered.
type Rejected struct {
	Rule string `json:"rule"`
	Why  string `json:"why"`
}

// Decision is the result of one step.
type Decision struct {
	Seq     uint64         `json:"seq"`
	At      events.Instant `json:"at"`
	Event   events.Kind    `json:"event"`
	From    Phase          `json:"from"`
	To      Phase          `json:"to"`
	Trigger Trigger        `json:"trigger,omitempty"`
	// Refused is set if a rule chose a trigger for which the table has no edge. That is a defect in the rules, and the
	// phase does not change.
	Refused bool   `json:"refused,omitempty"`
	Reason  Reason `json:"reason"`
	// Status is the Patroni-compatible line for logs.
	Status  string    `json:"status"`
	Actions []Ordered `json:"-"`
}

// Fired reports whether the decision fired a trigger.
func (d Decision) Fired() bool { return d.Trigger != "" && !d.Refused }
