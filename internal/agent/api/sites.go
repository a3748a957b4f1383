package api

import (
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
)

// readSite adds the body's site to the request, and reports whether that is valid. As in Patroni, a candidate overrides it.
// A cluster without sites ignores it like any unknown field.
func (w *failoverRequest) readSite(body fields, v events.ClusterView) bool {
	if w.candidate != "" || !slices.ContainsFunc(v.Members, func(m events.Member) bool { return m.Site != "" }) {
		return true
	}
	site, ok := body.text("site")
	w.site = events.Site(site)
	return ok
}

// checkLeaderHasSite refuses a request for a site, also a scheduled one, unless the leader publishes its own site. Patroni
// and older agents would ignore the site, and switch over to any member. The results are those of checkPossible.
func (w failoverRequest) checkLeaderHasSite(v events.ClusterView) (text, why string) {
	if w.site == "" || siteOf(v.Leader.Name, v) != "" && siteOf(w.leader, v) != "" {
		return "", ""
	}
	if w.leader != v.Leader.Name {
		return wrongLeader(v)
	}
	return w.action + " to a site is not possible: leader does not have a site",
		"set site in the file of " + string(w.leader) + ", or name a candidate"
}

// siteOf returns a member's site according to the first view that has its key.
func siteOf(name events.NodeName, views ...events.ClusterView) events.Site {
	for _, v := range views {
		if m, ok := v.Member(name); ok {
			return m.Site
		}
	}
	return ""
}

// sitesOf names the members' sites, so that a misspelled one is noticed.
func sitesOf(v events.ClusterView) string {
	var sites []string
	for _, m := range v.Members {
		if m.Site != "" {
			sites = append(sites, string(m.Site))
		}
	}
	slices.Sort(sites)
	return "the sites are " + strings.Join(slices.Compact(sites), ", ")
}
