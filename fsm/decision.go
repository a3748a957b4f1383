package fsm

import (
	"strings"

	"github.com/pgregent/regent/events"
)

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

// PostponesPromotion reports whether the leader race waits for another member's answer, WAL or vote.
func (d Decision) PostponesPromotion() bool { return strings.HasPrefix(d.Status, notPromotingYet) }

// UpkeepReason says why a row of the upkeep table has ordered an action.
type UpkeepReason struct {
	// Index is the action's position among all actions of its decision, and Action is its kind.
	Index  int    `json:"index"`
	Action string `json:"action"`
	// Rule is the row, as "upkeep/row".
	Rule string `json:"rule"`
	Text string `json:"text"`
}
