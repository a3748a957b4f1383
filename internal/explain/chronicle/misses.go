package chronicle

import (
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/fsm/quorum"
)

// Miss is a time in which a synchronous standby could reach neither the agent nor the PostgreSQL of its leader. It is the only
// record of an outage whose leader has recorded nothing, and whose leader key remained.
type Miss struct {
	Block
	Leader events.NodeName `json:"leader"`
	// Spare is how many standbys commits could do without. Alone is set if the leader had no other standby to turn to, and
	// could not go on without one.
	Spare int  `json:"spare,omitempty"`
	Alone bool `json:"alone,omitempty"`
}

// lostEarlier is how long before the leader another standby must have been lost, for the fault not to be this member's own link.
const lostEarlier = 2 * time.Second

// hear adds a mark if the leader whose commits wait for this member is lost, or is back.
func (d *digest) hear(at time.Time, ev events.PulseChanged) {
	switch _, lost := d.lost[ev.Member]; {
	case ev.Pulse != events.PulseSilent && ev.Pulse != events.PulseGone:
		delete(d.lost, ev.Member)
		if ev.Member == d.awaitedBy {
			d.marks = append(d.marks, Miss{From: at})
		}
		return
	case lost:
		return
	case ev.Pulse == events.PulseSilent:
		at = at.Add(-events.PulseLate)
	}
	d.lost[ev.Member] = at
	if ev.Member != d.awaitedBy {
		return
	}
	other := slices.ContainsFunc(d.newest.Members, func(m events.Member) bool {
		since, lost := d.lost[m.Name]
		return m.Name != d.member && m.Name != ev.Member && m.State != "stopped" && (!lost || at.Sub(since) < lostEarlier)
	})
	stops := ev.Pulse == events.PulseGone || d.isOn("synchronous_mode_strict")
	d.marks = append(d.marks, Miss{From: at, Leader: ev.Member, Spare: d.newest.Sync.Quorum, Alone: stops && !other})
}

// noteAwaited ends a miss when the leader changes, or its commits no longer wait for this member.
func (d *digest) noteAwaited(at time.Time) {
	var leader events.NodeName
	if v := &d.newest; v.Sync.Leader == v.Leader.Name && quorum.Has(v.Sync.Standbys, d.member) {
		leader = v.Leader.Name
	}
	if leader != d.awaitedBy && d.awaitedBy != "" {
		d.marks = append(d.marks, Miss{From: at})
	}
	d.awaitedBy = leader
}

// missesOf ends each miss at the next mark, and returns those that reach into the period. A mark without a leader is only an end.
func missesOf(marks []Miss, since, until, now time.Time) (out []Miss) {
	for i, m := range marks {
		m.To, m.Ongoing = now, true
		if i+1 < len(marks) {
			m.To, m.Open, m.Ongoing = marks[i+1].From, marks[i+1].Open, false
		}
		for _, m.Block = range within([]Block{m.Block}, since, until) {
			if m.Leader != "" {
				out = append(out, m)
			}
		}
	}
	return last(out, maxBlocks)
}

// missed returns the times in which the standbys' records prove that a leader took no writes.
func (h History) missed() (out []Outage) {
	for _, a := range h.Accounts {
		for _, m := range a.Misses {
			leader := h.Account(m.Leader)
			froze := slices.ContainsFunc(leader.Entries, func(e Entry) bool {
				return e.Frozen > 0 && e.Time.After(m.From) && e.Time.Add(-e.Frozen).Before(m.From.Add(events.PulseLate+skew)) &&
					e.Time.After(m.To.Add(-lostEarlier))
			})
			recorded, ended := leader.recordsAt(m.From.Add(events.PulseLate))
			if !froze && (recorded || !ended && !m.Alone && !h.confirm(&m, a.Member)) {
				continue
			}
			m.AtLeast = !froze && !ended // only the leader's journal says when it took writes again
			o := hang(m.Leader, a.current(m.Block), "could not be reached", "became unreachable: its host died or froze, or it was cut off")
			o.Basis, o.hearsay = "in which its synchronous standbys could not reach it", true
			if o.Ongoing || o.EndUnknown {
				o.Loss = "not known yet"
			}
			out = append(out, o)
		}
	}
	return out
}

// recordsAt reports whether the journal covers a time, or is known to have broken off before it while the member led. A leader
// that lives journals the loss of a standby, so that tells its own death from the standby's broken link.
func (a Account) recordsAt(at time.Time) (recorded, ended bool) {
	for _, s := range a.Spans {
		if s.From.Before(at) {
			recorded, ended = s.To.After(at), s.Phase == fsm.Leading && a.Silent == ""
		}
	}
	return recorded, ended && !recorded
}

// streamEndedWithin is how long before an outage was noticed the end of a stream may be its beginning.
const streamEndedWithin = time.Minute

// dateByStreams moves the beginning of an outage that nobody has measured back to when the last standby lost its stream, if the
// former primary has no record since.
func (h History) dateByStreams(o *Outage) {
	var ended time.Time
	for _, e := range h.Entries {
		if s := e.Stream; s != nil && e.Time.Before(o.Began) && (s.Resumed.IsZero() || s.Resumed.After(o.Began)) {
			ended = e.Time
		}
	}
	recorded, _ := h.Account(o.From).recordsAt(ended.Add(skew))
	ledSince := slices.ContainsFunc(h.Account(o.From).Spans, func(s Span) bool {
		return s.Phase == fsm.Leading && s.From.After(ended) && s.From.Before(o.Began)
	}) || slices.ContainsFunc(h.Reigns, func(r Reign) bool { return r.Leader != "" && r.From.After(ended) && r.From.Before(o.Began) })
	if o.Began.Sub(ended) < streamEndedWithin && !recorded && !ledSince {
		o.Began, o.Basis = ended, "from when the standbys lost their streams. Writes may have stopped earlier"
	}
}

// confirm reports whether so many other standbys have missed the leader too that its commits had to wait. It narrows the miss to
// their common time. One standby is never enough, because it may be cut off, and replaced without knowing it.
func (h History) confirm(m *Miss, by events.NodeName) bool {
	witnesses := 1
	for _, a := range h.Accounts {
		i := slices.IndexFunc(a.Misses, func(x Miss) bool { return x.Leader == m.Leader && x.From.Before(m.To) && x.To.After(m.From) })
		if i < 0 || a.Member == by {
			continue
		}
		witnesses++
		if x := a.Misses[i]; x.From.After(m.From) {
			m.From = x.From
		}
		if x := a.Misses[i]; x.To.Before(m.To) && !(x.Ongoing && m.Ongoing) {
			m.To, m.Open, m.Ongoing = x.To, x.Open, x.Ongoing
		}
	}
	return witnesses > max(m.Spare, 1)
}
