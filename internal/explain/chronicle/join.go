package chronicle

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/explain/story"
)

// shortestHang is how long commits must hang for that alone to be an outage. A slow disk holds them up for less.
const shortestHang = time.Second

// join makes one outage of all changes and hangs between which no write can have succeeded.
func join(parts []Outage) (out []Outage) {
	slices.SortStableFunc(parts, func(a, b Outage) int { return a.Began.Compare(b.Began) })
	margin := func(o Outage) time.Duration { // a hang is known only from observations
		if o.Waited {
			return skew
		}
		return 0
	}
	for len(parts) > 0 {
		n, end, reach := 0, parts[0].Ended, parts[0].Ended
		for ; n < len(parts) && (n == 0 || !parts[n].Began.After(later(reach, end.Add(margin(parts[n]))))); n++ {
			end, reach = later(end, parts[n].Ended), later(reach, parts[n].Ended.Add(margin(parts[n])))
		}
		if o := combine(parts[:n]); o.did == "" || o.Hung || o.Length() >= shortestHang {
			out = append(out, o)
		}
		parts = parts[n:]
	}
	return out
}

// weight orders the parts of an outage by how well they name it.
func (o Outage) weight() int {
	return slices.Index([]bool{o.hearsay, o.Waited, o.To == o.From, o.To == "", o.Change == "", true}, true)
}

// combine returns the outage that consists of these parts, which are sorted by their beginning.
func combine(parts []Outage) Outage {
	main := 0
	for i, p := range parts {
		if cmp.Or(p.weight()-parts[main].weight(), longerHang(p, parts[main])) >= 0 {
			main = i
		}
	}
	o, told := parts[main], []Outage{parts[main]}
	first, final := o, o
	// A measurement is more exact than an observation, so a hang counts only where it clearly goes beyond the changes.
	for _, waited := range []bool{false, true} {
		for i, p := range parts {
			if i == main || p.Waited != waited {
				continue
			}
			if !waited || addsTo(told, p) {
				told = append(told, p)
			}
			if first.Began.Sub(p.Began) > tolerance(first, p) {
				first = p
			}
			if p.Ended.Sub(final.Ended) > tolerance(final, p) || p.Ongoing && !final.Ongoing {
				final = p
			}
		}
	}
	o.Began, o.Ended, o.Ongoing, o.EndUnknown, o.Held = first.Began, final.Ended, final.Ongoing, final.EndUnknown, final.Held
	o.AtLeast = first.AtLeast || final.AtLeast
	if !o.Began.Equal(parts[main].Began) || !o.Ended.Equal(parts[main].Ended) {
		o.Basis = "in which no commit could succeed"
		if first.AtLeast && !first.EndUnknown {
			o.Basis += ". Writes may have stopped earlier"
		}
	}
	if i := slices.IndexFunc(parts, func(p Outage) bool { return !p.hearsay && p.stayed.Sub(o.Ended) >= shortestHang }); i >= 0 {
		o.AtLeast = true
		o.Basis += fmt.Sprintf(". Clients that stayed with %s waited up to %.0f s longer", parts[i].From, parts[i].stayed.Sub(o.Ended).Seconds())
	}
	o.tell(told)
	o.Waited = slices.ContainsFunc(parts, func(p Outage) bool { return p.Waited })
	return o
}

// longerHang prefers the longer of two hangs, and the later of two changes.
func longerHang(a, b Outage) int {
	if !a.Waited {
		return 0
	}
	return cmp.Compare(a.Length(), b.Length())
}

// tolerance is by how much p must go beyond a part to move that end of the outage.
func tolerance(part, p Outage) time.Duration {
	if p.Waited && !part.Waited && !part.AtLeast {
		return skew
	}
	return 0
}

// addsTo reports whether a hang explains time that the other parts don't.
func addsTo(told []Outage, p Outage) bool {
	left := p.Length()
	for _, t := range told {
		left -= max(min(t.Ended.Sub(p.Began), p.Ended.Sub(t.Began), t.Length(), p.Length()), 0)
	}
	// The wait for a standby after a promotion is inside the measurement, and may be most of it.
	return left > skew || !p.hearsay && p.Length() >= shortestHang && slices.ContainsFunc(told, func(t Outage) bool {
		return !t.Waited && t.To == p.From && t.From != p.From
	})
}

// tell sets the cause and the loss from those of the parts.
func (o *Outage) tell(parts []Outage) {
	slices.SortStableFunc(parts, func(a, b Outage) int { return a.Began.Compare(b.Began) })
	var causes []string
	for _, p := range parts {
		if !slices.Contains(causes, p.Cause) {
			causes = append(causes, p.Cause)
		}
		if !p.Waited && p.To != p.From && !strings.Contains(o.Loss, p.Loss) && !strings.HasPrefix(p.Loss, "nothing") {
			o.Loss += ". In the same outage: " + p.Loss
		}
		o.Lost = o.Lost || p.Lost
	}
	o.Cause, o.lackedStandbys = strings.Join(causes, "; then "), parts[0].lackedStandbys
}

// awaitPromotion moves the end of an outage that nobody has measured from the taking of the leader lock to the end of the promotion.
func (h History) awaitPromotion(o *Outage) {
	spans := h.Account(o.To).Spans
	began := slices.IndexFunc(spans, func(s Span) bool { return s.Phase == fsm.Promoting && s.From.Sub(o.Ended).Abs() < nextLook })
	reign := slices.IndexFunc(h.Reigns, func(r Reign) bool { return r.From.Equal(o.Ended) })
	if began < 0 || reign < 0 {
		return
	}
	end := spans[len(spans)-1].To
	if i := slices.IndexFunc(spans[began:], func(s Span) bool { return s.Phase == fsm.Leading || s.Phase == fsm.Relaying }); i >= 0 {
		end = spans[began+i].From
	}
	if end.After(h.Reigns[reign].To) {
		end = h.Reigns[reign].To
	}
	o.Ended = later(o.Ended, end)
}

// findUnled adds the outage that had begun before the period, if no member was the primary at its start.
func (h *History) findUnled() {
	o := Outage{Began: h.Since, Ended: h.Until, AtLeast: true, Basis: "from the start of this period. Writes stopped earlier",
		Cause: "it lies before this period: choose a longer one", Loss: "not known from this period"}
	if len(h.Reigns) == 0 || h.Reigns[0].From.After(h.Since) || slices.ContainsFunc(h.changes, func(c Outage) bool {
		return !c.Began.After(h.Since)
	}) {
		return
	}
	o.From = h.Reigns[0].Leader
	waits := false
	for _, a := range h.Accounts {
		for _, s := range a.Spans {
			switch leads := s.Phase == fsm.Leading || s.Phase == fsm.Relaying; {
			case s.Phase == fsm.Bootstrapping, leads && !s.From.After(h.Since):
				return
			case leads && s.From.Before(o.Ended):
				o.Ended, o.To = s.From, a.Member
			case !s.From.After(h.Since) && s.To.After(h.Since) && (o.From == "" || o.From == a.Member):
				waits = waits || slices.Contains([]fsm.Phase{fsm.Following, fsm.Racing, fsm.Reviving, fsm.Starting, fsm.Rejoining}, s.Phase)
			}
		}
	}
	if i := slices.IndexFunc(h.Reigns[1:], func(r Reign) bool { return r.Leader != "" }); i >= 0 && h.Reigns[1+i].From.Before(o.Ended) {
		o.Ended, o.To = h.Reigns[1+i].From, h.Reigns[1+i].Leader
	}
	if waits && !slices.ContainsFunc(h.changes, func(c Outage) bool { return c.Began.Before(o.Ended) }) {
		h.changes = slices.Insert(h.changes, 0, o)
	}
}

// markUnfinished says of each outage without a successor whether it goes on, or the records end in it.
func (h *History) markUnfinished() {
	var known time.Time
	for _, a := range h.Accounts {
		if a.Present != nil {
			known = h.Until
		} else if n := len(a.Spans); n > 0 {
			known = later(known, a.Spans[n-1].To)
		}
	}
	for i := range h.changes {
		switch c := &h.changes[i]; {
		case c.To != "":
		case known.Before(h.Until):
			c.Ended, c.AtLeast, c.EndUnknown = later(known, c.Began), true, true
		default:
			c.Ongoing = true
		}
	}
}

// sayWhatIsOpen marks the outages whose end is not known as lower bounds.
func (h *History) sayWhatIsOpen() {
	for i := range h.Outages {
		o := &h.Outages[i]
		if o.Ongoing {
			o.Ended = h.Until // the members have answered a little earlier
		}
		switch {
		case o.Ongoing && o.To == "" && slices.ContainsFunc(h.Accounts, func(a Account) bool { return a.Silent != "" && a.Member != o.From }):
			o.AtLeast, o.Basis = true, o.Basis+". It is not over, unless a member that can't be asked has taken over"
		case o.Ongoing:
			o.AtLeast, o.Basis = true, o.Basis+". It is not over"
		case o.EndUnknown && o.Change == "":
			o.AtLeast, o.Basis = true, o.Basis+". No journal at hand has its end"
		}
	}
}

// outageOf returns the outage that a change is a part of.
func (h History) outageOf(c Outage) Outage {
	for _, o := range h.Outages {
		if !o.Began.After(c.Began) && !o.Ended.Before(c.Ended) {
			return o
		}
	}
	return c
}

// Changes returns the stops and changes of the primary, oldest first, each by itself and without the hangs around it.
func (h History) Changes() []Outage { return h.changes }

// LastOutage returns the latest outage, or nil.
func (h History) LastOutage() *story.Outage {
	if len(h.Outages) == 0 {
		return nil
	}
	o := h.Outages[len(h.Outages)-1]
	return &story.Outage{Began: o.Began, Length: o.Length(), AtLeast: o.AtLeast, Ongoing: o.Ongoing || o.Held, Waited: o.Waited,
		Planned: o.Change != "", What: o.String(), Cause: o.Cause}
}

// LastSuccession returns the length of the latest outage in which the primary changed, and who took over. That is "" if there is none.
func (h History) LastSuccession() (to events.NodeName, length time.Duration) {
	for _, c := range slices.Backward(h.changes) {
		if c.To != "" && c.To != c.From {
			return c.To, h.outageOf(c).Length()
		}
	}
	return "", 0
}
