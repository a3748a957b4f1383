package chronicle

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// unwritten is how far the journal of an agent that was killed may be behind.
const unwritten = 2*time.Minute + 10*time.Second

// blockWords has what a primary did, and why, for each kind of block.
var blockWords = map[BlockKind][2]string{
	NoStandby:  {"kept commits waiting", "had too few synchronous standbys, so commits waited"},
	Unflushed:  {"kept commits waiting", "got no confirmation from its synchronous standbys, so commits waited"},
	Unreplayed: {"kept commits waiting", "had synchronous standbys that replayed nothing, so commits waited (remote_apply)"},
	Closed:     {"took no sessions", "took no sessions, because its PostgreSQL was shutting down or recovering from a crash"},
	NoSpace:    {"had a full disk", "had a full disk, so writes that needed space failed"},
	ReadOnly:   {"was read-only", "had default_transaction_read_only on, so writes failed"},
}

// hang returns a time without writes in which a member remained the primary.
func hang(member events.NodeName, b Block, did, because string) Outage {
	return Outage{Began: b.From, Ended: b.To, From: member, To: member, AtLeast: b.AtLeast || b.Open, EndUnknown: b.Open, Ongoing: b.Ongoing,
		Basis: "in which no commit could succeed", Cause: fmt.Sprintf("%s %s", member, because),
		Loss: "nothing: the same member is still the primary", Waited: true, did: did}
}

// current makes an ongoing block an open one if the account is an older answer of a member that is silent now.
func (a Account) current(b Block) Block {
	if a.Silent != "" && b.Ongoing {
		b.Ongoing, b.Open = false, true
	}
	return b
}

// hangs returns the times in which the primary kept its role, and took no writes.
func (h History) hangs() []Outage {
	all := h.missed()
	for _, a := range h.Accounts {
		for _, b := range a.Blocks {
			words, known := blockWords[b.Kind]
			if !known { // a later release's
				words = [2]string{"took no writes", "took no writes: " + string(b.Kind)}
			}
			o := hang(a.Member, a.current(b), words[0], words[1])
			o.lackedStandbys = b.Kind == NoStandby || b.Kind == Unflushed
			if b.Kind == NoSpace {
				o.Basis = "in which no table or index could grow"
			}
			all = append(all, o)
		}
		all = append(all, h.stalls(a)...)
	}
	for i := range all {
		h.continueUnwritten(&all[i])
		h.keepToReign(&all[i])
	}
	return slices.DeleteFunc(all, func(o Outage) bool { return o.Length() <= 0 || o.Ended.Before(h.Since) })
}

// stalls returns the times in which a primary failed its health checks.
func (h History) stalls(a Account) (out []Outage) {
	for i, e := range a.Entries {
		if !e.Hangs || !slices.ContainsFunc(a.Spans, func(s Span) bool {
			return s.Phase == fsm.Leading && !s.From.After(e.Time) && !s.To.Before(e.Time)
		}) {
			continue
		}
		b := Block{From: e.Time, To: a.Spans[len(a.Spans)-1].To, AtLeast: true, Open: a.Present == nil, Ongoing: a.Present != nil}
		if end := slices.IndexFunc(a.Entries[i:], func(e Entry) bool { return e.Answers || e.Phase != "" }); end >= 0 {
			b.To, b.Open, b.Ongoing = a.Entries[i+end].Time, false, false
		} else if b.To.After(h.Until) {
			b.To, b.Open, b.Ongoing = h.Until, false, true
		}
		o := hang(a.Member, b, "failed its health checks", "")
		o.Hung, o.Cause = true, fmt.Sprintf("%s: %s", a.Member, e.What)
		o.Basis = "in which load balancers sent it no clients. Open sessions may have worked"
		if n := len(out); n == 0 || !out[n-1].Ended.Equal(o.Ended) { // otherwise only the reason has changed
			out = append(out, o)
		}
	}
	return out
}

// continueUnwritten extends a hang with which a primary's records end to that primary's failure. Had commits succeeded again in
// between, the journal would say so.
func (h History) continueUnwritten(o *Outage) {
	for _, c := range h.changes {
		if o.EndUnknown && !o.hearsay && c.From == o.From && c.Ended.After(o.Ended) && c.Began.Sub(o.Ended) < unwritten {
			o.Ended, o.EndUnknown = later(o.Ended, c.Began), false
			o.AtLeast = o.Hung || slices.ContainsFunc(h.Account(o.From).Blocks, func(b Block) bool { return b.From.Equal(o.Began) && b.AtLeast })
		}
	}
}

// keepToReign cuts off the time in which another member led. Commits hang on a primary that was replaced, but the cluster takes
// writes. Only the clients that have stayed with it wait on.
func (h History) keepToReign(o *Outage) {
	for _, r := range h.Reigns {
		switch {
		case r.Leader == "" || r.Leader == o.From || !r.From.Before(o.Ended) || !r.To.After(o.Began):
		case r.From.After(o.Began):
			o.stayed, o.Ended, o.Ongoing, o.EndUnknown = o.Ended, r.From, false, false
		default:
			o.Began = r.To
		}
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
