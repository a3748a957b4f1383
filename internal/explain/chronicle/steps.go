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
	// Kind says whether it was an upgrade or a restore. Back is set if that was reverted, or failed and went back.
	// RevertsHold is set with Back if an operator reverted it while applications were kept out.
	Kind        cutover.Kind `json:"kind,omitempty"`
	Back        bool         `json:"back,omitempty"`
	RevertsHold bool         `json:"reverts_hold,omitempty"`
	// Down is when the primary From was stopped. It is set only on the step in which the next primary, To, is up, or in
	// which a hold ends.
	Down time.Time       `json:"down,omitzero"`
	From events.NodeName `json:"from,omitempty"`
	To   events.NodeName `json:"to,omitempty"`
	// Up is when To began to serve, if that was before this step.
	Up time.Time `json:"up,omitzero"`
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
		noted, stored := t.Situation.Note.Record.Change, t.Situation.Record.Change
		e := Entry{Time: t.Began.UTC(), What: fmt.Sprintf("%s: %s", c.Kind, d.Step), Why: clip(d.Why), Failure: d.Step == cutover.GoBack}
		switch {
		case story.Failed(t):
			e.What, e.Why, e.Failure = fmt.Sprintf("%s: failed to %s", c.Kind, d.Step), clip(t.Error), true
		case d.Step == cutover.Lead:
			e.Replacement = replacementOf(c)
		case d.Step == cutover.Announce:
			e.Replacement = servedBy(c, c.Primary)
		case d.Step == cutover.Remember && noted.Halts() && ran(&stored):
			// The primary's own account may be missing, so every member records when the cluster ran again.
			e.What, e.Why = fmt.Sprintf("%s: see the cluster run again", stored.Kind), ""
			e.Replacement = servedBy(&stored, stored.Primary)
			e.Replacement.Up = stored.Up
		case d.Step == cutover.Remember && noted.Held() && !c.Hold && !c.Back && c.Down.Equal(noted.Down):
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

// ran reports whether the cluster has been stopped for a change, and serves again.
func ran(c *cutover.Change) bool {
	return !c.Halts() && !c.Down.IsZero() && (!c.Up.IsZero() || c.Served)
}

// explain makes the upgrade or restore the cause of an outage.
func (r *Replacement) explain(o *Outage) {
	o.Cause, o.Loss, o.Lost, o.Change, o.Back = r.Cause, r.Loss, r.Lost, "restore", r.Back
	if r.Kind == cutover.Upgrade {
		o.Change = "major upgrade"
	}
}

func replacementOf(c *cutover.Change) *Replacement {
	const kept = ", which is kept in DATA_DIR.kept-* until --finish"
	r := &Replacement{Kind: c.Kind, Back: c.Back, Cause: "an operator ran regent " + string(c.Kind), Loss: "nothing"}
	switch {
	case c.Back && c.Failure != "":
		r.Cause += ", which failed and went back: " + clip(c.Failure)
	case c.Back && c.Hold:
		r.Cause, r.RevertsHold = r.Cause+" --hold, and then --revert", true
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
		if r := e.Replacement; r != nil && r.Up.IsZero() && e.Time.After(o.Began.Add(-skew)) && e.Time.Before(o.Ended.Add(skew)) {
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

// ends reports whether an entry is the end of an outage for an upgrade or restore, or the beginning of its hold.
func (e Entry) ends() bool { return e.Replacement != nil && !e.Replacement.Down.IsZero() }

// replacements derives the outages of upgrades and restores from their steps. A hold is part of the outage, which then
// ends with --open or after --revert. Several members may record the same step, and any of them may be missing.
func (h History) replacements() (found []Outage) {
	var steps []Entry
	for _, a := range h.Accounts { // with those from before the period
		steps = append(steps, slices.DeleteFunc(slices.Clone(a.Entries), func(e Entry) bool { return !e.ends() })...)
	}
	slices.SortStableFunc(steps, func(a, b Entry) int {
		return cmp.Or(a.Replacement.Down.Compare(b.Replacement.Down), a.Time.Compare(b.Time))
	})
	var down, heldAt time.Time // of the last step that counted
	for _, e := range steps {
		r := e.Replacement
		o := Outage{Began: r.Down, Ended: cmp.Or(r.Up, e.Time), From: r.From, To: r.To, Held: r.Held,
			Basis: "from the stop of the primary until applications were let in again"}
		r.explain(&o)
		var hold *Outage
		if n := len(found); n > 0 && found[n-1].Held {
			hold = &found[n-1]
		}
		switch same := r.Down.Equal(down); {
		case same && (hold == nil || r.Held):
			continue
		case hold != nil && (same || r.RevertsHold):
			if !o.Back {
				o.Cause = hold.Cause // after --open the record doesn't show the hold any more
			}
			o.Began, o.From = hold.Began, hold.From
			found = found[:len(found)-1]
		case hold != nil: // something else followed, so the hold had ended
			hold.Ended, hold.Held, hold.AtLeast, hold.EndUnknown = heldAt, false, true, true
			hold.Basis = "from the stop of the primary until the hold began. It is not known when the hold ended"
		case r.RevertsHold:
			o.AtLeast, o.Basis = true, "from the revert until applications were let in again. It is not known when the hold began"
		}
		down, heldAt = r.Down, o.Ended
		if o.Held {
			o.Ended, o.Basis = h.Until, "since the stop of the primary; applications are kept out until --open"
		}
		found = append(found, o)
	}
	return slices.DeleteFunc(found, func(o Outage) bool { return o.Ended.Before(h.Since) })
}

// findReplacements puts those outages in the place of what the leader key shows of them. No state machine runs during an
// upgrade or restore, so possibly no member saw the key free.
func (h *History) findReplacements() {
	for _, o := range h.replacements() {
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
