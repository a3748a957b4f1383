package chronicle

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/explain/replay"
	"github.com/pgregent/regent/internal/explain/story"
)

// Replacement says that an outage was caused by an upgrade or restore, and what it cost.
type Replacement struct {
	Cause string `json:"cause"`
	Loss  string `json:"loss"`
	Lost  bool   `json:"lost,omitempty"`
	// Down is when the primary From was stopped. It is set only on the step in which the next primary, To, is up, or in
	// which a hold ends.
	Down time.Time       `json:"down,omitzero"`
	From events.NodeName `json:"from,omitempty"`
	To   events.NodeName `json:"to,omitempty"`
	// Held is set if applications are still kept out.
	Held bool `json:"held,omitempty"`
}

// stepEntries returns the steps of upgrades and restores, except for mere bookkeeping.
func stepEntries(dir string) (entries []Entry, err error) {
	bookkeeping := []cutover.Step{cutover.Wait, cutover.Remember, cutover.Settle, cutover.Leave, cutover.Measure, cutover.Tidy,
		cutover.WatchCopy, cutover.Resume}
	steps, err := replay.Steps(dir)
	for _, t := range steps {
		c, d := t.Change(), t.Decision
		e := Entry{Time: t.Began.UTC(), What: fmt.Sprintf("%s: %s", c.Kind, d.Step), Why: clip(d.Why), Failure: d.Step == cutover.GoBack}
		switch {
		case story.Failed(t):
			e.What, e.Why, e.Failure = fmt.Sprintf("%s: failed to %s", c.Kind, d.Step), clip(t.Error), true
		case d.Step == cutover.Lead:
			e.Replacement = replacementOf(c)
		case d.Step == cutover.Announce:
			e.Replacement = servedBy(c, c.Primary)
		case d.Step == cutover.Remember && t.Situation.Note.Record.Change.Held() && !c.Hold:
			e.What, e.Why = fmt.Sprintf("%s: let applications in", c.Kind), "an operator has given --open"
			e.Replacement = servedBy(c, cmp.Or(t.Situation.Cluster.Leader, c.Primary))
		case d.Step == cutover.Tidy && c.Phase == cutover.Finished:
			e.What, e.Why = fmt.Sprintf("%s: delete the kept data", c.Kind), "an operator has given --finish"
		case slices.Contains(bookkeeping, d.Step):
			continue
		}
		entries = append(entries, e)
	}
	return entries, err
}

func replacementOf(c *cutover.Change) *Replacement {
	const kept = ", which is kept in DATA_DIR.kept-* until --finish"
	r := &Replacement{Cause: "an operator ran regent " + string(c.Kind), Loss: "nothing"}
	switch {
	case c.Back && c.Failure != "":
		r.Cause += ", which failed and went back: " + clip(c.Failure)
	case c.Back && c.Hold:
		r.Cause += " --hold, and then --revert"
	case c.Back:
		r.Cause += " --revert"
	case c.Hold:
		r.Cause += " --hold"
	}
	switch {
	case c.Back && c.Served && !c.Hold:
		r.Loss, r.Lost = fmt.Sprintf("all that was written since the %s is only in the other data%s", c.Kind, kept), true
	case c.Back && c.Named && !c.Whole(c.Primary):
		r.Loss, r.Lost = fmt.Sprintf("any WAL that %s had not received from the last primary", c.Primary), true
	case c.Back && c.Former != "" && c.Primary != c.Former:
		r.Loss = fmt.Sprintf("only the rows of unlogged tables: %s leads with a standby's data", c.Primary)
	case !c.Back && c.Kind == cutover.Restore:
		r.Loss, r.Lost = fmt.Sprintf("%s. What was written later is only in the old data%s", c.Result, kept), true
	}
	return r
}

// replacement returns the upgrade or restore that ended an outage, or nil.
func (h History) replacement(o Outage) (found *Replacement) {
	for _, e := range h.Entries {
		if e.Replacement != nil && e.Time.After(o.Began.Add(-skew)) && e.Time.Before(o.Ended.Add(skew)) {
			found = e.Replacement
		}
	}
	return found
}

func servedBy(c *cutover.Change, primary events.NodeName) *Replacement {
	r := replacementOf(c)
	r.Down, r.From, r.To, r.Held = c.Down, cmp.Or(c.Last, primary), primary, c.Held()
	return r
}

// findReplacements derives the outages of upgrades and restores from their steps. No state machine runs during them, so
// possibly no member saw the leader key free. A hold is part of the outage, which then ends with --open or after
// --revert.
func (h *History) findReplacements() {
	var found []Outage
	for _, e := range h.Entries {
		r := e.Replacement
		if r == nil || r.Down.IsZero() {
			continue
		}
		o := Outage{
			Began: r.Down, Ended: e.Time, From: r.From, To: r.To, Cause: r.Cause, Loss: r.Loss, Lost: r.Lost, Held: r.Held,
			Basis: "from the stop of the primary until applications were let in again",
		}
		if r.Held {
			o.Ended, o.Basis = h.Until, "since the stop of the primary; applications are kept out until --open"
		}
		switch n := len(found); {
		case n > 0 && found[n-1].Held:
			before := found[n-1]
			if o.Began.Equal(before.Began) {
				o.Cause = before.Cause // after --open the record doesn't show the hold any more
			}
			o.Began, o.From = before.Began, before.From
			found[n-1] = o
		case n == 0 || !o.Began.Equal(found[n-1].Began): // otherwise this is another member's entry for the same --open
			found = append(found, o)
		}
	}
	for _, o := range found {
		h.Outages = slices.DeleteFunc(h.Outages, func(seen Outage) bool {
			same := seen.Began.Before(o.Ended) && seen.Ended.After(o.Began)
			if same && seen.Began.Before(o.Began.Add(-skew)) { // the cluster was down already
				o.Began, o.From, o.Cause = seen.Began, seen.From, h.cause(seen)+"; then "+o.Cause
			}
			return same
		})
		h.Outages = append(h.Outages, o)
	}
	slices.SortStableFunc(h.Outages, func(a, b Outage) int { return a.Ended.Compare(b.Ended) })
}
