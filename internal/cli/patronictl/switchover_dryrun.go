package patronictl

import (
	"context"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/health"
)

// dryRun says what a switchover would do, and changes nothing.
func dryRun(ctx context.Context, s *session.Session, c session.Cluster, m leaderChange) error {
	m.force = true // it asks nothing
	if err := completeLeader(ctx, s, c, &m); err != nil {
		return err
	}
	surveyed := s.Surveyed(ctx, c)
	if site := m.toSite(); site != "" {
		if err := checkSite(c, m, currentRules(c)); err != nil {
			return err
		}
		surveyed = limitToSite(surveyed, site)
	}
	preferUpToDate(s, surveyed, &m)
	plan, err := health.PlanSwitchover(surveyed, events.NodeName(m.candidate), m.dropSlots)
	if err != nil {
		return session.Fail("The switchover would not succeed: %s", session.Printable(err.Error()))
	}
	for _, line := range plan {
		s.Println(session.Printable(line))
	}
	s.Println("This was a dry run. Nothing was changed.")
	return nil
}
