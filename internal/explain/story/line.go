package story

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// TimeLayout is how times are printed.
const TimeLayout = "2006-01-02 15:04:05.000"

// Line formats a chapter as one line: the time, the sequence number, the event, and after "=>" the decision.
func (c Chapter) Line() string {
	if c.Note != "" {
		return "------- " + oneLine(c.Note) + " -------"
	}
	if c.Quiet != nil {
		i := Idle{Count: c.Quiet.Count, From: c.From, To: c.Wall, Phase: c.Quiet.Phase}
		return i.Line() + " (" + kindsText(c.Quiet.Kinds) + "): " + oneLine(c.Quiet.Text)
	}
	fact := c.Kind + ", which this version doesn't know"
	if c.Event != nil {
		fact = Sentence(c.Event)
	}
	line := fmt.Sprintf("%s  #%d  %s", c.Wall.Format(TimeLayout), c.Seq, fact)
	if made := c.decided(); made != "" {
		line += "  =>  " + made
	}
	return oneLine(line)
}

// decided formats the phase or its change, the reason, and the actions.
func (c Chapter) decided() string {
	d, ok := c.derived()
	if !ok {
		return ""
	}
	s := string(d.From)
	if d.From == "" {
		s = "(new)"
	}
	if d.To != d.From {
		s += " -> " + string(d.To)
	}
	s += ": " + d.Text
	if d.Refused {
		s += " (REFUSED)"
	}
	return s + ordered(d.Actions, d.Upkeep)
}

// ordered formats a decision's actions in brackets, followed by the reasons for those that its rule did not order.
func ordered(kinds []string, upkeep []fsm.UpkeepReason) (text string) {
	if told := orders(kinds); len(told) > 0 {
		text = "  [" + strings.Join(told, ", ") + "]"
	}
	for _, r := range upkeep {
		if worthTelling(r.Action) {
			text += "  (" + r.Action + ": " + r.Text + ")"
		}
	}
	return text
}

// orders returns the actions that matter to a reader.
func orders(kinds []string) []string {
	return slices.DeleteFunc(slices.Clone(kinds), func(kind string) bool { return !worthTelling(kind) })
}

// worthTelling is false for timers, probes and reads of the store.
func worthTelling(kind string) bool {
	return kind != fsm.SetTimer{}.Kind() && kind != fsm.ObservePostgres{}.Kind() && kind != fsm.RefreshView{}.Kind()
}

// oneLine replaces control characters, so that each chapter stays on one line whatever an error's text contains.
func oneLine(s string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '\n' || r == '\t':
			return ' '
		case r < ' ' || r == 0x7f:
			return '?'
		}
		return r
	}, s)
}

// Idle summarizes the events that a Digest left out. After each of them, the same rule kept the same phase.
type Idle struct {
	Count uint64
	// Failed counts those that repeat an earlier failure.
	Failed   uint64
	From, To time.Time
	Phase    fsm.Phase
}

// Line formats the summary that is printed instead of the events.
func (i Idle) Line() string {
	if i.To.Before(i.From) {
		return fmt.Sprintf("%s  ...  quiet until %s, by a clock that was set back, %d routine event%s, still %s",
			i.From.Format(TimeLayout), i.To.Format(TimeLayout), i.Count, Plural(int(min(i.Count, 2))), i.Phase)
	}
	if i.Failed > 0 {
		return fmt.Sprintf("%s  ...  no change for %s, %d event%s, %d of them failures like those before, still %s",
			i.From.Format(TimeLayout), short(i.To.Sub(i.From)), i.Count, Plural(int(min(i.Count, 2))), i.Failed, i.Phase)
	}
	return fmt.Sprintf("%s  ...  quiet for %s, %d routine event%s, still %s",
		i.From.Format(TimeLayout), short(i.To.Sub(i.From)), i.Count, Plural(int(min(i.Count, 2))), i.Phase)
}

// minIdle is how long an idle stretch must be to get a line. There are routine events between the steps of a failover
// too, and a line for each pause would hide the steps.
const minIdle = time.Second

// Digest filters out what a reader would skip: repeated failures, and ticks and observations after which the same rule
// kept the same phase. The zero Digest is ready to use.
type Digest struct {
	rule string
	idle Idle
	// failed holds the failures that were shown since the last change of phase, or since the store came back.
	failed map[string]bool
}

// Take reports whether the chapter should be shown. It also returns what was left out before it, if that deserves a
// line.
func (d *Digest) Take(c Chapter) (tell bool, idle *Idle) {
	rule := d.rule
	j, ok := c.derived()
	if ok {
		rule = j.Rule
	}
	again := d.again(c)
	tell = rule != d.rule && c.Quiet == nil || c.Note != "" || c.Turned() || !routine(c) && !again
	d.rule = rule
	if tell {
		return true, d.End()
	}
	if d.idle.Count == 0 {
		d.idle = Idle{From: c.From}
	}
	d.idle.To, d.idle.Phase = c.Wall, c.Phase()
	d.idle.Count++
	if again {
		d.idle.Failed++
	}
	if c.Quiet != nil {
		d.idle.Count += c.Quiet.Count - 1
	}
	return false, nil
}

// again reports whether the chapter repeats a failure that was already shown.
func (d *Digest) again(c Chapter) bool {
	if _, back := c.Event.(events.DCSRestored); back || c.Turned() || d.failed == nil {
		d.failed = map[string]bool{}
	}
	var what string
	switch e := c.Event.(type) {
	case events.RenewalFailed:
		what = string(e.Kind()) // of any class; the first one is informative enough
	case events.ActionFinished:
		if e.Class != events.Done {
			what = e.Action
		}
	}
	if what == "" {
		return false
	}
	known := d.failed[what]
	d.failed[what] = true
	return known
}

// End returns what was left out since the last chapter that was shown, or nil if that doesn't deserve a line.
func (d *Digest) End() *Idle {
	out := d.idle
	d.idle = Idle{}
	if lasted := out.To.Sub(out.From); out.Count == 0 || lasted >= 0 && lasted < minIdle {
		return nil
	}
	return &out
}

// routine reports whether the chapter is one of the events that occur all the time.
func routine(c Chapter) bool {
	if c.Quiet != nil {
		return true
	}
	switch e := c.Event.(type) {
	case events.Tick, events.TimerFired, events.Reconsider, events.LeaseRenewed, events.ClusterObserved, events.PostgresObserved:
		return true
	case events.ActionFinished:
		return e.Class == events.Done
	default:
		return false
	}
}
