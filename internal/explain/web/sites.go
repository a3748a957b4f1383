package web

import (
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/health"
)

// siteGroup is the cards of one site. Verdict is nil if the assessment has none for it.
type siteGroup struct {
	Heading string
	Verdict *siteVerdict
	Cards   []card
}

type siteVerdict struct {
	health.SiteLoss
	Class string
}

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
	verdicts := map[events.Site]*siteVerdict{}
	for _, l := range p.Health.Sites {
		verdicts[l.Site.Folded()], sites = &siteVerdict{l, classOfLoss(l)}, append(sites, l.Site)
	}
	for _, site := range health.Distinct(sites) {
		groups = append(groups, siteGroup{"Site " + string(site), verdicts[site.Folded()], cards[site.Folded()]})
	}
	switch {
	case len(groups) == 0:
		return []siteGroup{{Cards: cards[""]}}
	case len(cards[""]) > 0:
		return append(groups, siteGroup{Heading: "No site", Cards: cards[""]})
	}
	return groups
}

func classOfLoss(l health.SiteLoss) string {
	switch {
	case l.Survives == health.No:
		return "outage"
	case l.Survives == health.Yes && l.KeepsCommits:
		return "primary"
	default:
		return "moving"
	}
}
