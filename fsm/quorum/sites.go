package quorum

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pgregent/regent/events"
)

// synchronous_cross_site bars some standbys by their site (S60), and changes the order of the others. It has no effect on a
// primary without a site.

// wrongSite says why the member's site bars it from being synchronous. It is empty if it doesn't.
func (s *Situation) wrongSite(m events.Member) string {
	switch {
	case s.CrossSite.Allows(s.Site, m.Site):
		return ""
	case m.Site == "":
		return fmt.Sprintf("%s has no site, and synchronous_cross_site is %s", m.Name, s.CrossSite)
	default:
		return fmt.Sprintf("%s is in the site %s, and synchronous_cross_site is %s", m.Name, m.Site, s.CrossSite)
	}
}

// secondChoice reports whether a standby of that site is only taken if the preferred sites have too few.
func (s *Situation) secondChoice(site events.Site) bool {
	switch s.CrossSite {
	case events.CrossSitePreferLocal:
		return s.Site != "" && !s.Site.Same(site)
	case events.CrossSitePreferRemote:
		return s.Site != "" && !s.Site.Apart(site)
	default:
		return false
	}
}

// orderBySite sorts candidates that are already in the preferred order. Within a site they keep that order.
func (s *Situation) orderBySite(able []candidate) {
	slices.SortStableFunc(able, func(a, b candidate) int { return cmp.Compare(yes(s.secondChoice(a.site)), yes(s.secondChoice(b.site))) })
	if s.CrossSite != events.CrossSiteBalanced || s.Site == "" || s.Any { // any standby may confirm a commit, so no site is sure of it
		return
	}
	// Each round takes one standby from each remote site, and then a local one.
	round, taken := map[events.NodeName]int{}, map[events.Site]int{}
	for _, c := range able {
		round[c.name] = taken[c.site.Folded()]
		taken[c.site.Folded()]++
	}
	slices.SortStableFunc(able, func(a, b candidate) int {
		return cmp.Or(
			cmp.Compare(yes(a.site == ""), yes(b.site == "")), cmp.Compare(round[a.name], round[b.name]),
			cmp.Compare(yes(a.site.Same(s.Site)), yes(b.site.Same(s.Site))),
		)
	})
}

// HowToChoose tells an operator what makes a streaming member of that site synchronous, as the end of a sentence. It is empty for
// a primary without a site.
func HowToChoose(by events.CrossSite, primary, site events.Site) string {
	const tag = "give the candidate the highest sync_priority"
	s := Situation{CrossSite: by, Site: primary}
	localUnderBalanced := by == events.CrossSiteBalanced && !primary.Apart(site)
	switch {
	case primary == "":
		return ""
	case !by.Allows(primary, site) || s.secondChoice(site) || localUnderBalanced:
		return fmt.Sprintf("; change synchronous_cross_site from %s to any until after the switchover, and %s", by, tag)
	default:
		return "; " + tag
	}
}

// WouldPick reports whether the leader would make the member synchronous if it streamed directly from the primary. A standby asks
// this, so it goes by the members' keys and not by the primary's connections. While the sync key is short of standbys, every
// member that is allowed counts as needed, because the leader may know reasons against the others.
func (s Situation) WouldPick(me events.Member) bool {
	me.State, me.ReplicationState, me.Timeline = "running", "streaming", s.Timeline
	others := slices.DeleteFunc(slices.Clone(s.Members), func(m events.Member) bool {
		return Same(m.Name, me.Name) || m.Tags.ReplicateFrom != "" || len(s.Key.Standbys) < max(s.Count, 1)
	})
	s.Members, s.Standbys, s.MaxLag = append(others, me), nil, 0
	for _, m := range s.Members {
		s.Standbys = append(s.Standbys, events.StandbyState{Name: m.Name, State: "streaming", Flushed: 1})
	}
	picked, _ := s.Pick()
	return Has(picked.Names, me.Name)
}
