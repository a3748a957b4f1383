package web

import (
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/health"
)

// siteGroup is the cards of one site.
type siteGroup struct {
	Heading string
	Cards   []card
	// State is how the site is now, and Class its colour. Both are empty if nothing is known.
	State, Class string
	// Forecast is nil if the assessment has none for the site, or the site is down already.
	Forecast *health.SiteLoss
	Voters   []string
}

// Width is how many cards the site has side by side, at most.
func (g siteGroup) Width() int { return min(max(len(g.Cards), 1), 3) }

// BySite groups the cards by site, with those without a site last. A cluster without sites has one group, without a heading.
func (p page) BySite() (groups []siteGroup) {
	known := slices.Concat(p.View.Members, p.State.Peers()) // the peers include those whose keys are gone
	cards, sites := map[events.Site][]card{}, []events.Site{}
	for _, c := range p.Cards() {
		var site events.Site
		if c.Name == p.State.Self {
			site = p.State.Settings.Site
		} else if i := slices.IndexFunc(known, func(m events.Member) bool { return m.Name == c.Name }); i >= 0 {
			site = known[i].Site
		}
		cards[site.Folded()], sites = append(cards[site.Folded()], c), append(sites, site)
	}
	for _, l := range p.Health.Sites {
		sites = append(sites, l.Site)
	}
	for _, site := range health.Distinct(sites) {
		groups = append(groups, p.site(site, cards[site.Folded()]))
	}
	switch {
	case len(groups) == 0:
		return []siteGroup{{Cards: cards[""]}}
	case len(cards[""]) > 0:
		return append(groups, siteGroup{Heading: "No site", Cards: cards[""]})
	}
	return groups
}

func (p page) site(site events.Site, cards []card) siteGroup {
	g := siteGroup{Heading: "Site " + string(site), Cards: cards}
	if i := slices.IndexFunc(p.Health.Sites, func(l health.SiteLoss) bool { return l.Site.Same(site) }); i >= 0 {
		g.Forecast, g.Voters = &p.Health.Sites[i], p.Health.Sites[i].Voters
	}
	var up, down, unwell int
	for _, c := range cards {
		switch {
		case c.Class == "outage":
			down++
		case c.Class == "moving" || c.Unwell:
			unwell++
		default:
			up++
		}
	}
	for _, voter := range g.Voters { // a witness has no card, and only a problem says that it is down
		if p.hasProblem(func(found health.Problem) bool { return found.Code == health.StoreDegraded && found.Subject == voter }) {
			down++
		}
	}
	switch {
	case down > 0 && up+unwell == 0:
		g.State, g.Class, g.Forecast = "no answer", "outage", nil
	case down+unwell > 0:
		g.State, g.Class = "degraded", "moving"
	case up > 0:
		g.State, g.Class = "up", "primary"
	}
	return g
}

func (p page) hasProblem(which func(health.Problem) bool) bool {
	return slices.ContainsFunc(p.Health.Problems, func(found health.Problem) bool { return found.Severity >= health.Warning && which(found) })
}
