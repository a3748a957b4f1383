package chronicle

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

const (
	// noticeable is how long something must last within an outage to have prolonged it. An election in the store takes less.
	noticeable = 3 * time.Second
	// together is how far apart two members may notice the same failure.
	together = 5 * time.Second
)

// spell is a period. Its end is zero if it is not known to be over.
type spell struct{ from, to time.Time }

// within returns how much of the outage it covers.
func (s spell) within(o Outage) time.Duration {
	end := o.Ended
	if !s.to.IsZero() && s.to.Before(end) {
		end = s.to
	}
	return end.Sub(later(s.from, o.Began))
}

// cause returns why the former primary stopped, from its own journal if possible.
func (h History) cause(o Outage) string {
	var others string
	for _, e := range h.Entries {
		if e.Phase == fsm.Racing && e.Member != o.From && e.Time.After(o.Began.Add(-skew)) && !e.Time.After(o.Ended) {
			others = cmp.Or(others, fmt.Sprintf(" (%s found: %s)", e.Member, e.Why))
		}
	}
	a, own, s := h.Account(o.From), h.leaving(o).Why, h.promotion(o).Succession
	unasked := a.Silent != "" || a.Cut
	switch {
	case own != "":
		return fmt.Sprintf("%s: %s", o.From, own)
	case s != nil && (unasked || s.Planned):
		return s.Cause
	case a.diedLeading(o.Ended):
		return died(o.From)
	case s != nil || h.missedAt(o.From, o.Began):
		others = ""
	case unasked:
		return fmt.Sprintf("%s stopped leading, and can't be asked why%s", o.From, others)
	}
	return fmt.Sprintf("%s became unreachable: its agent or its host died or froze, or it was cut off%s", o.From, others)
}

func died(member events.NodeName) string {
	return fmt.Sprintf("%s became unreachable: its agent or its host died", member)
}

// leaving returns the entry with which the former primary left its role, or the zero value. How it came back is no reason why it
// stopped. In maintenance mode the agent only watches, so the entry is that of PostgreSQL's end.
func (h History) leaving(o Outage) (left Entry) {
	leads := true
	for _, e := range h.Entries {
		if e.Member != o.From || e.Time.After(o.Ended) {
			continue
		}
		switch {
		case e.Phase == fsm.Leading && e.Time.Before(o.Began):
			left = Entry{}
		case leads && slices.Contains([]fsm.Phase{fsm.Demoting, fsm.Reviving, fsm.Restarting, fsm.Stopping}, e.Phase):
			left = cmp.Or(left, e)
		case leads && e.Down && e.Failure && e.Paused:
			e.Why = e.What
			left = cmp.Or(left, e)
		}
		if e.Phase != "" || e.Started {
			leads = slices.Contains([]fsm.Phase{fsm.Promoting, fsm.Leading, fsm.Relaying}, e.Phase)
		}
	}
	return left
}

// diedLeading reports whether the member's agent was started again between its last time as the leader and then.
func (a Account) diedLeading(before time.Time) (died bool) {
	for i, s := range a.Spans {
		if s.Phase == fsm.Leading && s.From.Before(before.Add(-skew)) {
			died = i+1 < len(a.Spans) && a.Spans[i+1].Phase == fsm.Init && !a.Spans[i+1].From.After(before)
		}
	}
	return died
}

// missedAt reports whether another member has found this one unreachable at about that time.
func (h History) missedAt(member events.NodeName, at time.Time) bool {
	return slices.ContainsFunc(h.Entries, func(e Entry) bool { return e.Missed == member && e.Time.Sub(at).Abs() < together })
}

// absence returns when a member was down or frozen during an outage. The beginning may be too early, because the journal of an
// agent that died lacks its last quiet minutes.
func (h History) absence(a Account, o Outage) (spell, bool) {
	for _, e := range a.Entries {
		if s := (spell{e.Time.Add(-e.Frozen), e.Time}); e.Frozen > 0 && s.within(o) >= shortestHang {
			return s, true
		}
	}
	var recorded time.Time
	for _, span := range a.Spans {
		s := spell{recorded, span.From}
		joinedLater := recorded.IsZero() && s.to.After(o.Ended)
		if span.Phase == fsm.Init && s.within(o) >= shortestHang && !joinedLater {
			return s, true
		}
		recorded = span.To
	}
	silent := a.Present == nil && a.Silent != ErrNone.Error() && a.Silent != formerMember && recorded.Before(o.Ended)
	return spell{from: recorded}, silent && (o.Ongoing || h.missedAt(a.Member, o.Began))
}

// withoutStore returns the longest time of an outage in which the member could not reach the store.
func (a Account) withoutStore(o Outage) (longest spell, found bool) {
	for i, e := range a.Entries {
		if !e.NoStore {
			continue
		}
		s := spell{from: e.Time}
		if back := slices.IndexFunc(a.Entries[i:], func(e Entry) bool { return e.StoreBack || e.Started }); back >= 0 {
			s.to = a.Entries[i+back].Time
		}
		if s.within(o) >= 0 && (!found || s.within(o) > longest.within(o)) {
			longest, found = s, true
		}
	}
	return longest, found
}

// circumstances are what else was wrong during an outage.
type circumstances struct {
	absent map[events.NodeName]spell
	// noStore is when no member that ran reached the store. It is valid with storeLost.
	noStore   spell
	storeLost bool
}

func (h History) circumstancesOf(o Outage) circumstances {
	c := circumstances{absent: map[events.NodeName]spell{}}
	reached := false
	for _, a := range h.Accounts {
		away, absent := h.absence(a, o)
		s, cut := a.withoutStore(o)
		if absent { // it may have returned, and then waited for the store
			c.absent[a.Member], cut = away, cut && !s.from.Before(away.to) && !away.to.IsZero() && s.within(o) >= noticeable
		}
		if cut {
			c.storeLost, c.noStore.from = true, later(c.noStore.from, s.from)
			if c.noStore.to.IsZero() || !s.to.IsZero() && s.to.Before(c.noStore.to) {
				c.noStore.to = s.to
			}
		}
		reached = reached || !cut && !absent && len(a.Spans) > 0
	}
	c.storeLost = c.storeLost && !reached && c.noStore.within(o) >= 0
	return c
}

// widenCause adds what led to the primary's stop or hang, and what prolonged the outage.
func (h History) widenCause(o *Outage) {
	if o.Change != "" || o.Began.Equal(h.Since) {
		return
	}
	c := h.circumstancesOf(*o)
	o.Cause = strings.Join(append(h.origins(*o, c), o.Cause), "; then ")
	switch delays := strings.Join(h.delays(*o, c), "; "); {
	case delays != "" && o.Ongoing:
		o.Cause += ". What prolonged it so far: " + delays
	case delays != "":
		o.Cause += ". What prolonged it: " + delays
	}
}

// origins returns the failures because of which a working primary stopped or hung, in their order.
func (h History) origins(o Outage, c circumstances) (out []string) {
	left := h.leaving(o)
	own, cut := h.Account(o.From).withoutStore(o)
	cut = cut && left.Phase == fsm.Demoting && own.from.Before(left.Time) && (own.to.IsZero() || own.to.After(left.Time))
	var lost []events.NodeName
	for _, a := range h.Accounts {
		if s, is := c.absent[a.Member]; is && a.Member != o.From && s.from.Before(o.Began.Add(skew)) {
			lost = append(lost, a.Member)
		}
	}
	if len(lost) > 0 && (cut && c.storeLost || o.lackedStandbys) {
		out = append(out, list(lost)+" became unreachable")
	}
	switch {
	case cut && c.storeLost:
		out = append(out, "the DCS stopped answering")
	case cut:
		out = append(out, fmt.Sprintf("%s could not reach the DCS", o.From))
	}
	return out
}

// delays returns what kept writes from coming back.
func (h History) delays(o Outage, c circumstances) (out []string) {
	if s, is := h.maintenance(o); is && s.within(o) >= noticeable {
		what := "maintenance mode held up the failover"
		if o.did != "" && !o.hearsay {
			what = "maintenance mode kept the agents from acting"
		}
		out = append(out, what+h.until(s, o))
	}
	stuck := h.refusals(o)
	if c.storeLost && c.noStore.within(o) >= noticeable {
		stuck = slices.Insert(stuck, 0, "the DCS did not answer"+h.until(c.noStore, o))
	}
	out = append(out, stuck...)
	down := map[string][]events.NodeName{}
	var ends []string
	for _, a := range h.Accounts {
		s, is := c.absent[a.Member]
		mattered := len(stuck) > 0 || o.lackedStandbys
		if a.Member == o.From { // that it failed is the cause
			mattered = o.To == o.From && !s.to.IsZero()
		}
		if is && mattered && s.within(o) >= noticeable {
			end := h.until(s, o)
			if down[end] == nil {
				ends = append(ends, end)
			}
			down[end] = append(down[end], a.Member)
		}
	}
	for _, end := range ends {
		out = append(out, list(down[end])+" stayed away"+end)
	}
	return append(out, h.slowSteps(o)...)
}

// until says when a spell ended, unless it outlasted the outage.
func (h History) until(s spell, o Outage) string {
	if s.to.IsZero() || s.to.After(o.Ended.Add(skew)) {
		return ""
	}
	return " until " + s.to.In(h.Until.Location()).Format(time.TimeOnly)
}

// maintenance returns when maintenance mode was on during an outage that the agents would otherwise have ended.
func (h History) maintenance(o Outage) (s spell, on bool) {
	left := h.leaving(o)
	requested := left.Phase != "" && left.Phase != fsm.Stopping && !isFailure(left)
	if requested || o.did != "" && !o.lackedStandbys && !o.hearsay {
		return s, false
	}
	off := false // by a switch, which a member that was away may not have seen yet
	for _, e := range h.Entries {
		switch {
		case e.Time.After(o.Ended):
		case e.Switch != 0 && !e.Paused && on && e.Time.After(o.Began):
			return spell{s.from, e.Time}, true
		case e.Switch != 0:
			s.from, on, off = e.Time, e.Paused, !e.Paused
		case e.Paused && !off && !e.Time.Before(o.Began):
			on = true
		}
	}
	return s, on
}

// refusals returns why members left the leader lock free for a noticeable time. If the successor did, the others don't matter.
// Maintenance mode is told separately.
func (h History) refusals(o Outage) (out []string) {
	for _, a := range h.Accounts {
		for _, e := range slices.Backward(a.Entries) {
			if e.Waits && !e.Paused && slices.ContainsFunc(h.Reigns, func(r Reign) bool {
				return r.Leader == "" && !e.Time.Before(r.From) && (spell{e.Time, r.To}).within(o) >= noticeable
			}) {
				out = append(out, fmt.Sprintf("%s did not take over (%s)", a.Member, e.Why))
				if a.Member == o.To {
					return last(out, 1)
				}
				break
			}
		}
	}
	return out
}

// slowPhases names the work that an outage has to wait for.
var slowPhases = map[fsm.Phase]string{fsm.Demoting: "shutdown", fsm.Reviving: "crash recovery", fsm.Promoting: "promotion"}

// slowSteps returns the work that has taken a good part of the outage.
func (h History) slowSteps(o Outage) (out []string) {
	for _, a := range h.Accounts {
		for _, s := range a.Spans {
			took := spell{s.From, s.To}.within(o)
			needed := a.Member == o.To || a.Member == o.From && s.To.Before(o.Ended)
			if work := slowPhases[s.Phase]; work != "" && needed && took >= max(noticeable, o.Length()/3) {
				out = append(out, fmt.Sprintf("the %s of %s took %s", work, a.Member, took.Round(time.Second)))
			}
		}
	}
	return out
}

// list returns "a, b and c".
func list(members []events.NodeName) (text string) {
	for i, name := range members {
		switch {
		case i > 0 && i == len(members)-1:
			text += " and "
		case i > 0:
			text += ", "
		}
		text += string(name)
	}
	return text
}

// findSuspected sets Suspected if no member that answers has the leader's WAL stream, or the store that would show a successor.
func (h *History) findSuspected() {
	if len(h.Reigns) == 0 || slices.ContainsFunc(h.Outages, func(o Outage) bool { return o.Ongoing }) {
		return
	}
	reign := h.Reigns[len(h.Reigns)-1]
	if leader := h.Account(reign.Leader); leader.Silent == "" || leader.Silent == ErrNone.Error() || leader.Present != nil {
		return
	}
	o := Outage{From: reign.Leader, Ended: h.Until, Ongoing: true, did: "can't be reached", hearsay: true, Loss: "not known yet",
		Cause: fmt.Sprintf("%s became unreachable: its host died or froze, or it was cut off", reign.Leader)}
	for _, a := range h.Accounts {
		if a.Present == nil {
			continue
		}
		var lost time.Time
		for _, e := range a.Entries {
			if e.Stream != nil && !a.Present.Streaming {
				lost = e.Time
			}
		}
		if s, is := a.withoutStore(Outage{Began: h.Until, Ended: h.Until}); is && lost.IsZero() {
			lost = s.from
		}
		if lost.Before(reign.From) {
			return
		}
		o.Began = later(o.Began, lost)
	}
	if !o.Began.IsZero() && h.Until.After(o.Began) {
		o.Basis = "in which no member that answers has had a primary. If those members are only cut off, writes go on without them"
		h.widenCause(&o)
		h.Suspected = &o
	}
}

// dropRepeats leaves one entry for each change of maintenance mode: the first, of a member that was watching if there is one.
func (h *History) dropRepeats() {
	kept := map[events.Revision]Entry{}
	for _, e := range h.Entries {
		if first, listed := kept[e.Switch]; e.Switch != 0 && (!listed || first.Late && !e.Late) {
			kept[e.Switch] = e
		}
	}
	h.Entries = slices.DeleteFunc(h.Entries, func(e Entry) bool { return e.Switch != 0 && kept[e.Switch] != e })
}
