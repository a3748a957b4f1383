package patronictl

import (
	"context"
	"time"

	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/health"
)

// surveyWithin is for warnings, which must not hold up a change of the primary.
func surveyWithin(ctx context.Context, s *session.Session, c session.Cluster, limit time.Duration) health.Cluster {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return s.Surveyed(ctx, c)
}

// heedPlans keeps a member with an older plan from becoming the primary unnoticed. It might lock applications out.
func heedPlans(s *session.Session, surveyed health.Cluster, m *leaderChange) {
	preferUpToDate(s, surveyed, m)
	for _, p := range health.Assess(surveyed).Problems {
		key, _ := surveyed.View.Member(p.Member)
		chosen := string(p.Member) == m.candidate
		possible := m.candidate == "" && p.Member != surveyed.View.Leader.Name && !key.TagBars(false) &&
			(m.toSite() == "" || key.Site.Same(m.toSite()))
		if p.Code == health.PlanOutdated && (chosen || possible) {
			s.Errorf("%s\n  -> %s\n", session.Printable(p.CandidateWarning()), session.Printable(p.Remedy))
		}
	}
}

// preferUpToDate names the candidate of a switchover that leaves the choice open, and that is due now.
func preferUpToDate(s *session.Session, surveyed health.Cluster, m *leaderChange) {
	if m.action != "switchover" || m.candidate != "" || m.site != "" || m.scheduled != "" {
		return
	}
	if better := health.UpToDateCandidate(surveyed, m.dropSlots); better != "" {
		m.candidate = string(better)
		s.Errorf("The candidate is %s, because another standby has an older plan. `regent list` names it.\n", session.Printable(m.candidate))
	}
}
