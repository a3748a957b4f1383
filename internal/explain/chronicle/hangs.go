package chronicle

import (
	"fmt"
	"slices"

	"github.com/pgregent/regent/fsm"
)

// findHangs adds the times in which the primary failed its health checks, and kept its role.
func (h *History) findHangs() {
	for _, a := range h.Accounts {
		for i, e := range a.Entries {
			if !e.Hangs || e.Time.Before(h.Since) || !slices.ContainsFunc(a.Spans, func(s Span) bool {
				return s.Phase == fsm.Leading && !s.From.After(e.Time) && !s.To.Before(e.Time)
			}) {
				continue
			}
			o := Outage{Began: e.Time, Ended: a.Spans[len(a.Spans)-1].To, From: a.Member, To: a.Member, Hung: true, AtLeast: true,
				Basis: "in which load balancers sent it no clients. Open sessions may have worked",
				Cause: fmt.Sprintf("%s: %s", a.Member, e.What), Loss: "nothing: the same member is still the primary"}
			if end := slices.IndexFunc(a.Entries[i:], func(e Entry) bool { return e.Answers || e.Phase != "" }); end >= 0 {
				o.Ended = a.Entries[i+end].Time
			}
			if !slices.ContainsFunc(h.Outages, func(m Outage) bool { return !m.Began.After(o.Ended.Add(skew)) && m.Ended.After(o.Began) }) {
				h.Outages = append(h.Outages, o)
			}
		}
	}
	slices.SortStableFunc(h.Outages, func(a, b Outage) int { return a.Ended.Compare(b.Ended) })
}
