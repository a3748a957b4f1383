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

// History is a cluster's history, merged from the available accounts.
type History struct {
	Since, Until time.Time
	// Accounts are sorted by name. A leader that others saw, but that gave no account, gets one with Silent set.
	Accounts []Account
	// All these are oldest first.
	Entries []Entry
	Reigns  []Reign
	Outages []Outage
	// Losses are the losses of WAL that belong to no outage. They come from a standby that was ahead of the new primary,
	// or was promoted by hand.
	Losses []string
	// Suspected is an outage that seems to go on, but that only the members that can't be asked could confirm. It is not in Outages.
	Suspected *Outage

	// changes are the parts of Outages in which a primary stopped or was replaced.
	changes []Outage
}

// Reign is a period in which one member held the leader key. Leader is empty if the key was free.
type Reign struct {
	From, To time.Time
	Leader   events.NodeName
}

// Outage is a time without writes, and what it cost. It lasts from the last commit that succeeded to the next that could, however
// often commits hung or the primary changed in between.
type Outage struct {
	Began, Ended time.Time
	// From and To are the primaries before and after. To is empty if the outage is not over.
	From, To events.NodeName
	// Basis says how Began and Ended were measured. Cause says why it happened. Loss says what was lost, and where a copy
	// is.
	Basis, Cause, Loss string
	// Failover is set if another member took over, and that was not planned. Remedy then says what to do.
	Failover bool
	Remedy   string
	// Hung is set if the primary kept its role, and only failed its health checks. Waited is set if for some of the time there
	// was a primary that took no writes.
	Hung, Waited bool
	// Lost is set if data was lost. Held is set if the outage continues because To is closed to applications.
	Lost, Held bool
	// AtLeast is set if writes may have stopped before Began, or come back after Ended. EndUnknown is set with it if no journal
	// has the end, and Ongoing if the outage outlasts the period.
	AtLeast, EndUnknown, Ongoing bool
	// Change is "major upgrade" or "restore" if one of those was the cause. Back is set if it was reverted.
	Change string
	Back   bool

	// did is what From did, if it remained the primary. hearsay is set if only its standbys say so.
	did     string
	hearsay bool
	// lackedStandbys is set if commits waited for standbys.
	lackedStandbys bool
	// stayed is until when commits hung on a primary that had been replaced meanwhile.
	stayed time.Time
}

// formerMember is Account.Silent for a leader of the past that nobody has asked.
const formerMember = "it is no longer a member"

// byWrites is the Basis of an outage that begins with the last commit that the successor has.
const byWrites = "from the last write to the first"

// Length is how long it took.
func (o Outage) Length() time.Duration { return o.Ended.Sub(o.Began) }

// Merge puts accounts together.
func Merge(since, until time.Time, accounts []Account) History {
	h := History{Since: since, Until: until, Accounts: slices.Clone(accounts)}
	for _, a := range accounts {
		for _, e := range a.Entries {
			e.Member = a.Member
			if !e.Time.Before(since) {
				h.Entries = append(h.Entries, e)
			}
		}
	}
	slices.SortStableFunc(h.Entries, func(a, b Entry) int { return a.Time.Compare(b.Time) })
	h.dropRepeats()
	h.findReigns()
	for _, r := range h.Reigns {
		if r.Leader != "" && h.Account(r.Leader).Member == "" {
			h.Accounts = append(h.Accounts, Account{Member: r.Leader, Silent: formerMember})
		}
	}
	slices.SortFunc(h.Accounts, func(a, b Account) int { return cmp.Compare(a.Member, b.Member) })
	h.findOutages()
	h.findReplacements()
	h.findRestarts()
	for _, e := range h.Entries {
		if e.GivenUp != nil && !slices.ContainsFunc(h.Outages, func(o Outage) bool { return strings.HasSuffix(o.Loss, e.loss()) }) {
			h.Losses = append(h.Losses, e.loss())
		}
	}
	h.changes = h.Outages
	for i := range h.changes {
		if c := &h.changes[i]; c.AtLeast && c.Change == "" {
			h.dateByStreams(c)
			h.awaitPromotion(c)
		}
	}
	h.findUnled()
	h.markUnfinished()
	h.Outages = join(slices.Concat(h.changes, h.hangs()))
	h.sayWhatIsOpen()
	for i := range h.Outages {
		h.widenCause(&h.Outages[i])
	}
	h.findSuspected()
	return h
}

// Account returns a member's account, or the zero value if there is none.
func (h History) Account(member events.NodeName) Account {
	for _, a := range h.Accounts {
		if a.Member == member {
			return a
		}
	}
	return Account{}
}

// findReigns dates each change of the leader key by its first sighting. It ignores a sighting with an older revision as
// a late view. If the same member has seen a newer revision before, though, the store was replaced, and the sighting
// counts.
func (h *History) findReigns() {
	type sighting struct {
		Sighting
		otherStore bool
	}
	var all []sighting
	for _, a := range h.Accounts {
		for i, s := range a.Sightings {
			all = append(all, sighting{s, i > 0 && s.Revision < a.Sightings[i-1].Revision})
		}
	}
	slices.SortStableFunc(all, func(a, b sighting) int { return a.Time.Compare(b.Time) })
	var newest events.Revision
	for _, s := range all {
		if s.Revision < newest && !s.otherStore {
			continue
		}
		newest = s.Revision
		n := len(h.Reigns)
		if n > 0 && h.Reigns[n-1].Leader == s.Leader {
			continue
		}
		if n > 0 {
			h.Reigns[n-1].To = s.Time
		}
		h.Reigns = append(h.Reigns, Reign{From: s.Time, To: h.Until, Leader: s.Leader})
	}
	h.Reigns = slices.DeleteFunc(h.Reigns, func(r Reign) bool { return r.To.Before(h.Since) })
}

// findOutages uses the outages that new primaries measured. Where there is no measurement, it infers the outage from
// the leader key.
func (h *History) findOutages() {
	for _, e := range h.Entries {
		if m := e.Outage; m != nil {
			o := Outage{Began: time.Unix(0, m.Began), From: m.From, To: e.Member, Basis: "from the last heartbeat until writes were possible again"}
			o.Ended = o.Began.Add(m.Length())
			if m.Written != 0 {
				o.Basis = byWrites
			}
			// A member that is promoted by hand in maintenance mode accepts writes alongside the leader, so that is no outage.
			if o.From == o.To || !slices.ContainsFunc(h.Reigns, func(r Reign) bool {
				return r.Leader == o.From && r.From.Before(o.Began) && r.To.After(o.Ended.Add(skew))
			}) {
				h.Outages = append(h.Outages, o)
			}
		}
	}
	for i, r := range h.Reigns[:max(len(h.Reigns)-1, 0)] {
		o := Outage{Began: r.To, Ended: h.Until, From: r.Leader, AtLeast: true,
			Basis: "in which no member held the leader lock. Writes may have stopped up to a ttl earlier"}
		if next := slices.IndexFunc(h.Reigns[i+1:], func(r Reign) bool { return r.Leader != "" }); next >= 0 {
			o.Ended, o.To = h.Reigns[i+1+next].From, h.Reigns[i+1+next].Leader
		}
		// A primary keeps running without the leader key in maintenance mode, and when the store loses its keys.
		wentOn := (o.To == o.From || o.To == "") && slices.ContainsFunc(h.Account(o.From).Spans, func(s Span) bool {
			return s.Phase == fsm.Leading && s.From.Before(o.Began) && s.To.After(o.Began) && s.To.After(o.Ended.Add(-skew))
		})
		if r.Leader != "" && !wentOn && !h.ranWithoutAgent(o) && !slices.ContainsFunc(h.Outages, func(m Outage) bool {
			return m.Began.Before(o.Ended) && m.Ended.After(o.Began) || m.From == o.From && m.To == o.To && m.Ended.Sub(o.Ended).Abs() < skew
		}) {
			h.Outages = append(h.Outages, o)
		}
	}
	// While the store is down the leader key remains, and only the leader itself knows that it has stopped.
	if n := len(h.Reigns); n > 0 {
		if r := h.Reigns[n-1]; h.stopped(r.Leader, h.Until).After(r.From) {
			h.Outages = append(h.Outages, Outage{Began: h.Until, Ended: h.Until, From: r.Leader})
		}
	}
	slices.SortStableFunc(h.Outages, func(a, b Outage) int { return a.Ended.Compare(b.Ended) })
	for i := range h.Outages {
		o := &h.Outages[i]
		if down := h.stopped(o.From, o.Began); !down.IsZero() && (o.Basis == "" || o.Began.Sub(down) > skew) {
			o.Began, o.Basis, o.AtLeast = down, "since the former primary's PostgreSQL stopped", false
		}
		h.explain(o)
		if r := h.replacement(*o); r != nil {
			r.explain(o)
		}
	}
}

// ranWithoutAgent reports whether the primary went on while its agent was away, as it does in maintenance mode. Either the next agent
// has found it running, or a standby has not lost its stream.
func (h History) ranWithoutAgent(o Outage) bool {
	spans := h.Account(o.From).Spans
	if i := slices.IndexFunc(spans, func(s Span) bool { return s.Phase == fsm.Leading && s.From.After(o.Began) }); i > 0 {
		return o.To == o.From && spans[i-1].Phase == fsm.Joining && spans[i].From.Before(o.Ended.Add(nextLook))
	}
	return (o.To == "" || o.To == o.From) && slices.ContainsFunc(h.Accounts, func(a Account) bool {
		paused := slices.ContainsFunc(a.Sightings, func(s Sighting) bool { return s.Paused && s.Time.Sub(o.Began).Abs() < nextLook })
		lost := slices.ContainsFunc(a.Entries, func(e Entry) bool {
			return e.Stream != nil && e.Time.Before(o.Ended) && (e.Stream.Resumed.IsZero() || e.Stream.Resumed.After(o.Began))
		})
		return a.Member != o.From && paused && !lost && slices.ContainsFunc(a.Spans, func(s Span) bool {
			return s.Phase == fsm.Following && s.From.Before(o.Began) && s.To.After(o.Ended.Add(-skew))
		})
	})
}

// findRestarts adds the outages of a primary whose host came back before its leader lock expired. The new agent has no
// measurement, and the leader never changed.
func (h *History) findRestarts() {
	found := map[events.NodeName]Entry{} // when each member found its primary down
	for _, e := range h.Entries {
		if e.Phase == "" {
			continue
		}
		down := found[e.Member]
		found[e.Member] = e
		if down.Phase != fsm.Reviving || e.Phase != fsm.Leading {
			continue
		}
		led := slices.ContainsFunc(h.Account(e.Member).Spans, func(s Span) bool { return s.Phase == fsm.Leading && s.From.Before(down.Time) })
		known := slices.ContainsFunc(h.Outages, func(o Outage) bool { return o.Began.Before(e.Time) && o.Ended.After(down.Time.Add(-skew)) })
		if led && !known {
			o := Outage{Began: down.Time, Ended: e.Time, From: e.Member, To: e.Member, AtLeast: true,
				Basis: "from when the agent found PostgreSQL down. Writes may have stopped earlier",
				Cause: fmt.Sprintf("%s: %s", e.Member, down.Why)}
			if h.Account(e.Member).diedLeading(down.Time) {
				o.Cause = died(e.Member)
			}
			o.Loss, _, _ = h.loss(o)
			h.Outages = append(h.Outages, o)
		}
	}
	slices.SortStableFunc(h.Outages, func(a, b Outage) int { return a.Ended.Compare(b.Ended) })
}

// stopped returns when the PostgreSQL of a former leader stopped. It returns zero if the member was still the leader at
// the given time, or its account shows no such stop.
func (h History) stopped(member events.NodeName, before time.Time) (down time.Time) {
	var left time.Time
	for _, e := range h.Account(member).Entries {
		switch {
		case e.Time.After(before):
		case slices.Contains([]fsm.Phase{fsm.Bootstrapping, fsm.Promoting, fsm.Leading, fsm.Relaying}, e.Phase):
			left, down = time.Time{}, time.Time{}
		case e.Phase != "" && left.IsZero():
			if left = e.Time; down.Before(left) {
				down = time.Time{} // in maintenance mode it was started again
			}
		case e.Down && (down.IsZero() || left.IsZero()):
			down = e.Time
		}
	}
	if left.IsZero() {
		return time.Time{}
	}
	return down
}

// skew is by how much members' clocks may differ before the order of their entries is in doubt.
const skew = 500 * time.Millisecond

// loss describes what an outage lost. That is known only after the former primary has handed over, or has returned and
// compared its timeline history.
func (h History) loss(o Outage) (text string, lost, known bool) {
	if o.From == o.To {
		return "nothing: the same member is the primary again", false, true
	}
	text = fmt.Sprintf("not known yet: any WAL that only %s has is still on its disk", o.From)
	copied := h.copied(o)
	for _, e := range h.Entries {
		switch {
		case e.Replacement != nil && e.Time.After(o.Ended), !copied.IsZero() && !e.Time.Before(copied): // later comparisons are of other data
			return text, lost, lost
		case e.Member != o.From || e.Time.Before(o.Began):
		case e.GivenUp != nil:
			return e.loss(), !e.GivenUp.Commits.None(), true
		case e.Verdict == events.VerdictFollow && !lost:
			text = fmt.Sprintf("nothing: the successor has all that %s had", o.From)
			own, _ := h.identify(o, e)
			if s := h.promotion(o).Succession; !own && (s == nil || s.Commits != story.CommitsComplete) {
				text += ", unless its data was replaced before it returned"
			}
			return text, false, true
		case e.Verdict == events.VerdictRewind || e.Verdict == events.VerdictClone:
			text, lost = fmt.Sprintf("%s had WAL that its successor lacks: %s", o.From, e.Why), true
		case e.Phase == fsm.Leading:
			return text, lost, lost
		}
	}
	return text, lost, lost
}

// loss says how much WAL was lost, and how to inspect it.
func (e Entry) loss() string {
	g := e.GivenUp
	text := fmt.Sprintf("%s of WAL that only %s had", events.Size(g.Bytes()), e.Member)
	dump := fmt.Sprintf("`pg_waldump -p %s -t %d -s %s`", g.Folder, g.Timeline, g.Fork)
	switch {
	case g.Rows.Folder != "":
		return fmt.Sprintf("%s lost %s. To review the rows, see lost-rows.md in the manual", e.Member, g.Loss())
	case g.Commits.Known && g.Folder == "", g.Commits.None():
		return fmt.Sprintf("%s lost %s", e.Member, g.Loss())
	case g.Commits.Known:
		return fmt.Sprintf("%s lost %s. On its host, %s shows the WAL", e.Member, g.Loss(), dump)
	case g.Folder == "":
		return text + "; no copy could be kept, and the number of lost commits is not known"
	}
	return fmt.Sprintf("%s. On its host, %s shows it; each COMMIT in it is a lost transaction", text, dump)
}

// Doubts returns the reasons why the history may be incomplete.
func (h History) Doubts() (out []string) {
	for _, a := range h.Accounts {
		switch {
		case a.Silent != "":
			out = append(out, fmt.Sprintf("%s can't be asked: %s.", a.Member, a.Silent))
		case a.Cut:
			out = append(out, fmt.Sprintf("For %s only the last %d entries are shown: choose a shorter period.", a.Member, maxEntries))
		case len(a.Spans) == 0:
			out = append(out, fmt.Sprintf("The journal of %s has no records for this period.", a.Member))
		case a.Spans[0].From.After(h.Since) && a.Spans[0].Phase != fsm.Init:
			out = append(out, fmt.Sprintf("The journal of %s begins after the start of this period.", a.Member))
		}
		if a.Ahead.Abs() > skew {
			out = append(out,
				fmt.Sprintf("The clock of %s is off by %s, so times and outages may be off too.", a.Member, a.Ahead.Round(100*time.Millisecond)))
		}
	}
	return out
}

// String names the primaries before and after the outage.
func (o Outage) String() string {
	switch {
	case o.did != "":
		return string(o.From) + " " + o.did
	case o.From == "":
		return "there was no primary"
	case o.Held:
		return "a " + o.Change + " is on hold"
	case o.Back:
		return "the " + o.Change + " was reverted"
	case o.Change != "" && o.To != "":
		return "the cluster went through a " + o.Change
	}
	switch o.To {
	case "":
		return string(o.From) + " has no successor yet"
	case o.From:
		return string(o.From) + " stopped and came back"
	default:
		return string(o.To) + " took over from " + string(o.From)
	}
}
