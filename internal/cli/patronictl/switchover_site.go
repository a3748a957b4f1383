package patronictl

import (
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/health"
)

// checkArgs refuses a --site that would be ignored.
func (m *leaderChange) checkArgs(cmd *cobra.Command, args []string) error {
	switch {
	case m.site != "" && m.candidate != "":
		return cmdline.Usage(cmd, "--site and --candidate cannot be used together")
	case m.site == "" && cmd.Flags().Changed("site"):
		return cmdline.Usage(cmd, "--site needs the name of a site")
	}
	return cmdline.AtMostOneArg(cmd, args)
}

// toSite returns the site that the request names. A failover names none, because it needs a candidate.
func (m leaderChange) toSite() events.Site {
	if m.action != "switchover" {
		return ""
	}
	return events.Site(m.site)
}

func currentRules(c session.Cluster) succession.Rules {
	return succession.Rules{Sync: c.Synchronous() && c.Sync.Leader != "", Paused: c.Paused()}
}

// checkSite refuses a switchover to a site that the leader would refuse under those rules. It also refuses a leader that
// publishes no site: Patroni and older agents would ignore the site, and switch over to any member.
func checkSite(c session.Cluster, m leaderChange, rules succession.Rules) error {
	site := session.Printable(m.site)
	if leader, _ := c.Find(c.Leader.Name); leader.Site == "" {
		return session.Fail("Cannot switch over to site %s: the leader %s has no site. Set site in its file, or use --candidate", site, m.leader)
	}
	switch _, no := succession.Judge(c.ClusterView, rules, events.FailoverRequest{Leader: c.Leader.Name, Site: m.toSite()}); no {
	case "":
		return nil
	case succession.NobodyInSite:
		return session.Fail("Cannot switch over to site %s: %s", site, whyNobodyIn(c, m.toSite()))
	default:
		return session.Fail("Cannot switch over to site %s: %s", site, no)
	}
}

// whyNobodyIn says why a site has no candidate. For an unknown site it names the known ones, so that a typo is noticed.
func whyNobodyIn(c session.Cluster, site events.Site) string {
	var sites []events.Site
	tagged := false
	for _, m := range c.All {
		sites = append(sites, m.Site)
		tagged = tagged || m.Site.Same(site) && m.Name != c.Leader.Name && m.Tags.NoFailover
	}
	var names []string
	for _, known := range health.Distinct(sites) {
		names = append(names, session.Printable(string(known)))
	}
	switch {
	case len(names) == 0:
		return "no member has a site"
	case !slices.ContainsFunc(sites, site.Same):
		return "the members' sites are " + strings.Join(names, ", ")
	case tagged:
		return "its standbys are tagged nofailover"
	default:
		return string(succession.NobodyInSite)
	}
}

// warnOfSite is for a scheduled switchover to a site. The leader checks that only at its time, when nobody may be watching.
func warnOfSite(s *session.Session, c session.Cluster, m leaderChange) {
	if m.site == "" || m.scheduled == "" {
		return
	}
	if err := checkSite(c, m, currentRules(c)); err != nil {
		s.Env.Log.Warn(err.Error() + ". If that is still so at the scheduled time, the switchover is cancelled")
	}
}

// limitToSite excludes the leader's successors that are outside the site, as the leader does for such a request.
func limitToSite(c health.Cluster, site events.Site) health.Cluster {
	c.Reports = slices.Clone(c.Reports)
	for i, r := range c.Reports {
		if r.Member != c.View.Leader.Name {
			continue
		}
		inside, excluded := []events.NodeName(nil), map[events.NodeName]string{}
		maps.Copy(excluded, r.Excluded)
		for _, name := range r.Successors {
			if m, _ := c.View.Member(name); m.Site.Same(site) {
				inside = append(inside, name)
			} else {
				excluded[name] = "is not in site " + string(site)
			}
		}
		c.Reports[i].Successors, c.Reports[i].Excluded = inside, excluded
	}
	return c
}
