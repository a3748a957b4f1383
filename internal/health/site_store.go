package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
)

// voterSite is the site that a voter publishes, or else that of the members on its host. It is empty if neither is known.
func (a *assessor) voterSite(v StoreVoter) events.Site {
	if site := a.siteOf(events.NodeName(v.Name)); v.Embedded && site != "" {
		return site // after a reload this is newer than the list of voters
	}
	if v.Site != "" || v.Embedded {
		return v.Site
	}
	var site events.Site
	for _, m := range a.membersBeside(v) {
		if m.Site == "" {
			continue
		}
		if site.Apart(m.Site) {
			return ""
		}
		site = m.Site
	}
	return site
}

// votersIn returns the names of a site's voters. With an empty site they are those whose site is not known.
func (a *assessor) votersIn(site events.Site) (names []string) {
	for _, v := range a.leader.StoreVoters {
		if a.voterSite(v).Folded() == site.Folded() {
			names = append(names, v.Name)
		}
	}
	slices.Sort(names)
	return names
}

// storeSurvives says whether a majority of the voters is outside the site. With now, they must also work and reach each other.
func (a *assessor) storeSurvives(site events.Site, now bool) Answer {
	voters := a.leader.StoreVoters
	var surely, perhaps []StoreVoter
	for _, v := range voters {
		switch its := a.voterSite(v); {
		case its.Same(site) || now && a.isDown(v):
		case its == "":
			perhaps = append(perhaps, v)
		default:
			surely = append(surely, v)
		}
	}
	majority := func(left []StoreVoter) bool {
		return len(left) > len(voters)/2 && (!now || a.mostVotes(left) > len(voters)/2)
	}
	switch {
	case majority(surely):
		return Yes
	case majority(slices.Concat(surely, perhaps)) || len(voters) == 0:
		return Unknown
	default:
		return No
	}
}

// checkStoreSites judges where the voters are. Those that are down are reported elsewhere, and count as working here.
func (a *assessor) checkStoreSites(sites []events.Site) {
	var fatal, shares []string
	unknown, voters := false, a.leader.StoreVoters
	for _, site := range sites {
		switch a.storeSurvives(site, false) {
		case No:
			fatal = append(fatal, string(site))
			shares = append(shares, fmt.Sprintf("%s has %d of its %d voters", site, len(a.votersIn(site)), len(voters)))
		case Unknown:
			unknown = true
		case Yes:
		}
	}
	if len(fatal) > 0 {
		remedy := "Add or move voters until every site has fewer than half of them."
		if len(sites) == 2 {
			remedy = "Two sites need a voter in a third: a witness for the embedded store, or a server of etcd or Consul. " +
				"Every site must have fewer than half of the voters."
		}
		a.add(SiteStoreMajority, Warning, "", fmt.Sprintf("The store would not survive the loss of the site %s.", strings.Join(fatal, " or ")),
			strings.Join(shares, "; "), remedy)
	}
	const title = "It is not known whether the store would survive the loss of a site."
	switch {
	case !unknown:
	case len(voters) == 0:
		a.add(SiteStoreUnknown, Note, "", title, "the leader has no list of the store's voters",
			"Wait if the leader is new. Otherwise `regent doctor` says why the store's servers can't be listed.")
	case !voters[0].Embedded: // otherwise it is reported as SiteMissing
		a.add(SiteStoreUnknown, Note, "", title,
			"the site of "+strings.Join(a.votersIn(""), ", ")+" does not follow from the members' addresses",
			"Check by hand that every site has fewer than half of the store's voters.")
	}
}
