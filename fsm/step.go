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

// Step takes one entry through the stages that the package's comment shows. It is total: every state and every entry have a
// result. The given state is not changed.
//
// When the decision fired a trigger, the caller must step a Reconsider next, before anything else, so that the machine comes to
// rest (S22).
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
	review(e)
	d := m.decide(e)
	e.runUpkeep(m.upkeep)
	e.wake()
	d.Actions = e.out
	s.Last = d
	s.Last.Actions = nil
	return s, d
}

// review updates what follows from several facts together, or from time alone. Any event may change that.
func review(e *effects) {
	e.useLock()                                      // a leader key that names this member may be confirmed by now
	e.reviewResume()                                 // a delayed end of maintenance mode may be due
	e.reviewInherited()                              // the previous run's lease may have become trustworthy
	e.reviewVote()                                   // this member's vote may be over
	e.updateHeartbeats((*takeover.Situation).Review) // it may have to listen to other members, or to question the leader
	e.noteClusterKind()                              // the data directory may show that this is a standby cluster
	e.endDetour()                                    // replicatefrom may apply again
	e.reviewSiteUpstream()                           // another member of the site may be the better upstream
}

func (s *State) countDefect() { s.Defects++ }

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

func phaseRules(p Phase) []rule {
	switch p {
	case Init:
		return initRules()
	case Joining:
		return joiningRules()
	case Bootstrapping:
		return bootstrappingRules()
	case Cloning:
		return cloningRules()
	case Starting:
		return startingRules()
	case Following:
		return followingRules()
	case Rejoining:
		return rejoiningRules()
	case Racing:
		return racingRules()
	case Promoting:
		return promotingRules()
	case Leading:
		return leadingRules()
	case Relaying:
		return relayingRules()
	case Reviving:
		return revivingRules()
	case Demoting:
		return demotingRules()
	case Restarting:
		return restartingRules()
	case Stopping:
		return stoppingRules()
	default:
		return stoppedRules()
	}
}
