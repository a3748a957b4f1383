package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// siteOf returns a member's site. That of a member that doesn't answer comes from its key, or from the others' memory.
func (a *assessor) siteOf(name events.NodeName) events.Site {
	if r := a.report(name); r.Member != "" && r.Unreachable == "" {
		return r.Key.Site
	}
	if m, there := a.View.Member(name); there {
		return m.Site
	}
	for _, r := range a.Reports {
		if i := slices.IndexFunc(r.Missing, func(m Absent) bool { return m.Name == name && m.Site != "" }); i >= 0 {
			return r.Missing[i].Site
		}
	}
	return ""
}

// sites returns the sites of all members and voters, sorted.
func (a *assessor) sites() (sites []events.Site) {
	for _, r := range a.Reports {
		sites = append(sites, a.siteOf(r.Member))
	}
	for _, v := range a.leader.StoreVoters {
		sites = append(sites, v.Site)
	}
	return Distinct(sites)
}

// Distinct returns the known sites, sorted, each in the spelling that comes first in the list.
func Distinct(sites []events.Site) []events.Site {
	sites = slices.DeleteFunc(slices.Clone(sites), func(s events.Site) bool { return s == "" })
	slices.SortStableFunc(sites, func(x, y events.Site) int { return cmp.Compare(x.Folded(), y.Folded()) })
	return slices.CompactFunc(sites, events.Site.Same)
}

// checkSites predicts the loss of each site, and reports layouts that would not survive one.
func (a *assessor) checkSites() {
	sites, cross := a.sites(), a.Rules.CrossSite
	if cross != "" && !a.Rules.Synchronous && !a.Rules.Standby {
		a.add(CrossSiteIgnored, Warning, "", fmt.Sprintf("synchronous_cross_site is %s, and has no effect.", cross), "synchronous_mode is off",
			"Set synchronous_mode to on or quorum with `regent edit-config`, or remove synchronous_cross_site.")
	}
	if len(sites) > 0 || cross != "" && a.Rules.Synchronous {
		a.checkMissingSites()
	}
	if len(sites) == 0 || !a.leader.settled() || a.has(Suspended, "") || a.hiddenStandbys() != "" {
		return
	}
	for _, site := range sites {
		a.Sites = append(a.Sites, a.siteLoss(site))
	}
	a.checkAllowedStandbys()
	if len(sites) > 1 { // a cluster in a single site is not meant to survive it
		a.checkStoreSites(sites)
		a.checkPrimarySite()
		a.checkStrictSites()
	}
}

func (a *assessor) checkMissingSites() {
	const setSite = "Set `site` in its file, and reload it."
	cross := a.Rules.CrossSite
	for _, r := range a.Reports {
		if r.Unreachable != "" || r.Key.Site != "" {
			continue
		}
		cause := "it is not known which other members would be lost with it"
		switch {
		case !a.Rules.Synchronous || cross == "":
		case r.Member == a.Leader:
			cause = fmt.Sprintf("it is the primary, so synchronous_cross_site: %s has no effect", cross)
		case cross == events.CrossSiteRemoteOnly || cross == events.CrossSiteLocalOnly:
			cause = fmt.Sprintf("it can't be synchronous for a primary with a site, because synchronous_cross_site is %s", cross)
		}
		a.add(SiteMissing, Warning, r.Member, fmt.Sprintf("%s has no site.", r.Member), cause,
			setSite+" If it is set, the agent is too old to publish it: upgrade it.")
	}
	for _, v := range a.leader.StoreVoters {
		if v.Embedded && v.Site == "" && a.report(events.NodeName(v.Name)).Member == "" {
			a.add(SiteMissing, Warning, "", fmt.Sprintf("No site is known for the store's voter %s.", v.Name),
				"it has none, is too old to publish it, or has never answered", setSite+" If it is set, start or upgrade it.")
		}
	}
}

// checkAllowedStandbys reports that synchronous_cross_site bars all standbys that could be synchronous.
func (a *assessor) checkAllowedStandbys() {
	able := a.members(func(r Report) bool { return a.couldConfirm(r, a.Leader) })
	if !a.Rules.Synchronous || len(able) == 0 ||
		slices.ContainsFunc(able, func(name events.NodeName) bool { return a.allows(a.Leader, a.report(name)) }) {
		return
	}
	a.add(SiteNoStandby, Warning, "", "synchronous_cross_site allows none of the running standbys.",
		fmt.Sprintf("it is %s, which bars %s", a.Rules.CrossSite, join(able)),
		fmt.Sprintf("Bring back or add a standby%s, or change synchronous_cross_site.", a.allowedSites()))
}

// allowedSites says where a synchronous standby has to be, as a phrase that begins with a blank. It is empty if any site will do.
func (a *assessor) allowedSites() string {
	switch home := a.siteOf(a.Leader); {
	case a.Rules.CrossSite.Allows(home, ""):
		return ""
	case a.Rules.CrossSite == events.CrossSiteLocalOnly:
		return " in the site " + string(home)
	default:
		return " outside the site " + string(home)
	}
}

// checkPrimarySite reports why no other site would take over, although one has members.
func (a *assessor) checkPrimarySite() {
	home := a.siteOf(a.Leader)
	remote := func(r Report) bool { return home.Apart(a.siteOf(r.Member)) }
	if !slices.ContainsFunc(a.Reports, remote) || a.Rules.Paused {
		return
	}
	atHome := func(r Report) bool { return home.Same(a.siteOf(r.Member)) }
	local := a.members(func(r Report) bool { return atHome(r) && a.inSync(r.Member) })
	if len(local) > 0 && !quorum.Elects(a.View.Sync, a.members(func(r Report) bool { return !atHome(r) })) {
		severity := Warning
		remedy := "Set synchronous_cross_site to remote_only with `regent edit-config`. Each commit then waits for another site."
		switch a.Rules.CrossSite {
		case events.CrossSiteLocalOnly, events.CrossSitePreferLocal:
			severity = Note // the operator has chosen that
		case events.CrossSiteRemoteOnly, events.CrossSitePreferRemote:
			remedy = "Bring back a standby in another site. If one streams, wait: the leader makes it synchronous."
		default:
		}
		a.add(SiteCommitsLocal, severity, "", fmt.Sprintf("Acknowledged commits may be in the site %s alone.", home),
			fmt.Sprintf("%s can confirm them in the primary's own site, so no other site would take over by itself", join(local)), remedy)
		return
	}
	if a.successor().winner.Member == "" { // reported as NoSuccessor
		return
	}
	if after := a.without(atHome); after.Leader == "" {
		severity := Note // the operator has chosen that
		if slices.ContainsFunc(a.Reports, func(r Report) bool { return remote(r) && !r.Key.Tags.NoFailover }) {
			severity = Warning
		}
		a.add(SiteNoSuccessor, severity, "", fmt.Sprintf("If the site %s were lost, no member outside it would take over.", home), after.Obstacle,
			"Remove what keeps a standby in another site from taking over, or add one.")
	}
}

// checkStrictSites reports the sites without which commits would wait.
func (a *assessor) checkStrictSites() {
	for _, l := range a.Sites {
		if l.Commits == CommitsWait && len(l.Unplaced) == 0 && a.Writable == Yes {
			a.add(SiteCommitsWait, Note, "", fmt.Sprintf("Commits would wait after the loss of the site %s.", l.Site),
				fmt.Sprintf("synchronous_mode_strict is on, and no standby could be synchronous for %s", l.Leader),
				"Add a standby that could, which for remote_only takes a third site. Or be ready to turn synchronous_mode_strict off then.")
		}
	}
}
