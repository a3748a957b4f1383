package rolling

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/health"
)

// upToDate returns the best successor that has no older plan, in the site of the first. If there is none, it returns the first,
// and a warning.
func (r *roll) upToDate(ctx context.Context, now round, next []succession.RollingMember) (candidate events.NodeName, warning string) {
	reports := make([]health.Report, len(now.All))
	var asking sync.WaitGroup
	for i, m := range now.All {
		asking.Go(func() { reports[i] = r.reportOf(ctx, m) })
	}
	asking.Wait()
	outdated := health.OutdatedPlans(r.Name, reports)
	problemOf := func(m succession.RollingMember) int {
		return slices.IndexFunc(outdated, func(p health.Problem) bool { return p.Member == m.Key.Name })
	}
	for _, m := range next {
		if problemOf(m) < 0 && m.InSync == next[0].InSync && !m.Key.Site.Apart(next[0].Key.Site) {
			return m.Key.Name, ""
		}
	}
	p := outdated[problemOf(next[0])]
	return p.Member, fmt.Sprintf("%s\n  -> %s\n", session.Printable(p.CandidateWarning()), session.Printable(p.Remedy))
}

// warnOfPlans gives that warning before the operator confirms.
func (r *roll) warnOfPlans(ctx context.Context, now round, left []session.Member) {
	next := now.successors(r.names)
	if len(next) > 0 && slices.ContainsFunc(left, func(m session.Member) bool { return m.Name == now.Leader.Name }) {
		_, warning := r.upToDate(ctx, now, next)
		r.Errorf("%s", warning)
	}
}
