package quorum

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
)

// inSites is a primary p in the site a, with these standbys. The first letter of a name is its site, and x is no site.
func inSites(cross events.CrossSite, count int, any bool, standbys ...string) *Situation {
	s := &Situation{Self: "p", Site: "a", CrossSite: cross, Count: count, Any: any, Settled: true, Key: events.Sync{Leader: "p"}}
	for _, name := range standbys {
		n := events.NodeName(name)
		s.Members = append(s.Members, events.Member{Name: n, Site: siteOf(n), State: "running"})
		s.Standbys = append(s.Standbys, events.StandbyState{Name: n, State: "streaming", SyncState: "async", Flushed: 100})
	}
	return s
}

func siteOf(n events.NodeName) events.Site { return events.Site(strings.Trim(string(n[:1]), "x")) }

func picked(s *Situation) string {
	names, _ := s.Pick()
	return Join(names.Names, " ")
}

// The columns are for synchronous_node_count 1, 2, 3 and so on.
func TestEachValueOfCrossSite(t *testing.T) {
	const all = "a1 a2 b1 b2 c1 x1"
	for cross, want := range map[events.CrossSite]struct{ on, quorum []string }{
		"":                          {[]string{"a1", "a1 a2", "a1 a2 b1"}, []string{all, all}},
		events.CrossSiteAny:         {[]string{"a1", "a1 a2", "a1 a2 b1"}, []string{all, all}},
		events.CrossSiteLocalOnly:   {[]string{"a1", "a1 a2", "a1 a2"}, []string{"a1 a2", "a1 a2", "a1 a2"}},
		events.CrossSitePreferLocal: {[]string{"a1", "a1 a2", "a1 a2 b1"}, []string{"a1 a2", "a1 a2", "a1 a2 b1"}},
		events.CrossSiteRemoteOnly:  {[]string{"b1", "b1 b2", "b1 b2 c1", "b1 b2 c1"}, slices.Repeat([]string{"b1 b2 c1"}, 4)},
		events.CrossSitePreferRemote: {
			[]string{"b1", "b1 b2", "b1 b2 c1", "a1 b1 b2 c1"}, []string{"b1 b2 c1", "b1 b2 c1", "b1 b2 c1", "a1 b1 b2 c1"},
		},
		events.CrossSiteBalanced: {[]string{"b1", "b1 c1", "a1 b1 c1", "a1 b1 b2 c1", "a1 a2 b1 b2 c1", all}, []string{all, all}},
	} {
		for any, column := range map[bool][]string{false: want.on, true: want.quorum} {
			for i, names := range column {
				s := inSites(cross, i+1, any, strings.Fields(all)...)
				if got := picked(s); got != names {
					t.Errorf("%s, %d, quorum %v: %q, want %q", cross, i+1, any, got, names)
				}
				s.Site = ""
				if got, plain := picked(s), picked(inSites("", i+1, any, strings.Fields(all)...)); got != plain {
					t.Errorf("%s, %d, quorum %v: a primary without a site picks %q, want %q", cross, i+1, any, got, plain)
				}
			}
		}
	}
}

func TestTheSiteCountsAfterTheTagsAndBeforeTheLag(t *testing.T) {
	for name, c := range map[string]struct {
		cross  events.CrossSite
		change func(s *Situation)
		want   string
	}{
		"sync_priority within the site":     {"prefer_remote", func(s *Situation) { s.Members[2].Tags.SyncPriority = 2 }, "b2"},
		"sync_priority in the wrong site":   {"prefer_remote", func(s *Situation) { s.Members[0].Tags.SyncPriority = 2 }, "b1"},
		"the standby that is named stays":   {"balanced", func(s *Situation) { s.Key.Standbys = []events.NodeName{"b2"} }, "b2"},
		"unless it is in the wrong site":    {"prefer_remote", func(s *Situation) { s.Key.Standbys = []events.NodeName{"a1"} }, "b1"},
		"the preferred site lags":           {"prefer_local", func(s *Situation) { s.MaxLag, s.Standbys[0].Flushed = 10, 50 }, "b1"},
		"a barred standby is no measure":    {"remote_only", func(s *Situation) { s.MaxLag, s.Standbys[0].Flushed = 10, 500 }, "b1"},
		"another case is no other site":     {"remote_only", func(s *Situation) { s.Members[0].Site = "A" }, "b1"},
		"nor is a blank":                    {"remote_only", func(s *Situation) { s.Members[0].Site = "a " }, "b1"},
		"another case is local":             {"balanced", func(s *Situation) { s.Members[0].Site = "A" }, "b1"},
		"another case has no turn":          {"balanced", func(s *Situation) { s.Count, s.Members[2].Site = 2, "B" }, "a1 b1"},
		"no site is not a remote one":       {"prefer_remote", func(s *Situation) { s.Members[1].Site = "" }, "b2"},
		"no site comes after the local one": {"balanced", func(s *Situation) { s.Members[1].Site, s.Members[2].Site = "", "" }, "a1"},
	} {
		s := inSites(c.cross, 1, false, "a1", "b1", "b2")
		c.change(s)
		if picked(s) != c.want {
			t.Errorf("%s: %q, want %q", name, picked(s), c.want)
		}
	}
}

// The primary is at 1000, and so is every standby but b1.
func TestLagNeverRemovesTheLastRemoteStandby(t *testing.T) {
	for _, c := range []struct {
		cross          events.CrossSite
		site           events.Site
		standbys, want string
	}{
		{"remote_only", "a", "b1", "b1"},
		{"remote_only", "a", "a1 b1", "b1"},
		{"remote_only", "a", "a1 b1 b2", "b2"},
		{"remote_only", "a", "b1 c1", "c1"},
		{"remote_only", "a", "a1", ""},
		{"remote_only", "", "b1", ""},
		{"prefer_remote", "a", "a1 b1", "a1"},
		{"", "a", "b1", ""},
	} {
		for variant := range 4 {
			s := inSites(c.cross, 1, variant&1 != 0, strings.Fields(c.standbys)...)
			s.Site, s.Strict, s.Position, s.MaxLag = c.site, variant&2 != 0, 1000, 10
			for i, st := range s.Standbys {
				if st.Name != "b1" {
					s.Standbys[i].Flushed = 1000
				}
			}
			if got := picked(s); got != c.want {
				t.Errorf("%+v, quorum %v, strict %v: %q", c, s.Any, s.Strict, got)
			}
		}
	}
}

func TestWithoutAnAllowedStandbyCommitsWaitOnlyInStrictMode(t *testing.T) {
	const why = "a1 is in the site a, and synchronous_cross_site is remote_only, x1 has no site, and synchronous_cross_site is remote_only"
	for strict, want := range map[bool]string{false: "", true: events.SyncHolder} {
		s := inSites(events.CrossSiteRemoteOnly, 1, false, "a1", "x1")
		s.Strict, s.InForce, s.Key.Standbys = strict, "a1", []events.NodeName{"a1"} // from before the setting
		if got, none := s.Pick(); got.Text() != want || none != why {
			t.Errorf("strict %v: %q, because %s", strict, got.Text(), none)
		}
	}
}

// settle takes the leader's steps until there is none. Each succeeds at once.
func settle(t *testing.T, s *Situation) {
	t.Helper()
	for range 6 {
		switch step := s.Next(); {
		case step.Write:
			s.Key.Standbys, s.Key.Quorum = step.Standbys, step.Quorum
		case step.Set != nil:
			s.Asked, s.InForce, s.Since = *step.Set, step.Set.Text(), 1
			for i, st := range s.Standbys {
				s.Standbys[i].SyncState = map[bool]string{true: "sync", false: "async"}[Has(step.Set.Names, st.Name)]
			}
		default:
			return
		}
	}
	t.Fatalf("the steps don't end: %+v", s)
}

// layouts returns every way to put up to five standbys into the primary's site, three others, and none.
func layouts() (out [][]string) {
	var grow func(have []string, sites string)
	grow = func(have []string, sites string) {
		out = append(out, have)
		for i := 0; i < len(sites) && len(have) < 5; i++ {
			grow(append(slices.Clone(have), fmt.Sprintf("%c%d", sites[i], len(have))), sites[i:])
		}
	}
	grow(nil, "abcdx")
	return out
}

// harm says what the loss of the primary's site would do. Standbys without a site may be in it.
func harm(s *Situation) string {
	waits := OfNames(events.ReadSyncNames(s.InForce))
	var survivors []events.NodeName
	for _, m := range s.Members {
		if m.Site.Apart(s.Site) {
			survivors = append(survivors, m.Name)
		}
	}
	switch {
	case len(survivors) == 0 && s.InForce != events.SyncHolder:
		return "commits are acknowledged, and there is no standby in another site"
	case len(survivors) == 0:
		return ""
	case waits.certainAmong(survivors) == 0:
		return "a commit may be in the primary's site alone"
	case !Elects(s.Key, survivors):
		return "the survivors can't gather their votes"
	default:
		return ""
	}
}

// S60, for every small layout, mode and count, and whatever the key and the setting were before.
func TestRemoteOnlySurvivesTheLossOfAnySite(t *testing.T) {
	harmless := map[events.CrossSite]bool{}
	for _, cross := range []events.CrossSite{events.CrossSiteRemoteOnly, events.CrossSiteAny, events.CrossSitePreferRemote} {
		harmless[cross] = true
		for _, layout := range layouts() {
			for variant := range 3 * 2 * 2 {
				s := inSites(events.CrossSiteLocalOnly, 1+variant/4, variant&1 != 0, layout...)
				s.Strict = true
				if variant&2 != 0 {
					settle(t, s)
				}
				s.CrossSite = cross
				settle(t, s)
				why := harm(s)
				// Another site is lost first. The primary must go on, and be as safe again as the remaining sites allow.
				if why == "" && cross == events.CrossSiteRemoteOnly && len(s.Key.Standbys) > 0 {
					why = harmAfterLosing(t, s, siteOf(s.Key.Standbys[0]))
				}
				if why != "" && cross == events.CrossSiteRemoteOnly {
					t.Fatalf("%v, count %d, quorum %v: %s", layout, s.Count, s.Any, why)
				}
				harmless[cross] = harmless[cross] && why == ""
			}
		}
	}
	if harmless[events.CrossSiteAny] || harmless[events.CrossSitePreferRemote] {
		t.Errorf("the check finds no harm with the other values: %v", harmless)
	}
}

func harmAfterLosing(t *testing.T, s *Situation, lost events.Site) string {
	s.Members = slices.DeleteFunc(s.Members, func(m events.Member) bool { return m.Site == lost })
	s.Standbys = slices.DeleteFunc(s.Standbys, func(st events.StandbyState) bool { return siteOf(st.Name) == lost })
	settle(t, s)
	waits := events.ReadSyncNames(s.InForce).Names
	if slices.ContainsFunc(s.Members, func(m events.Member) bool { return m.Site.Apart(s.Site) }) {
		if slices.ContainsFunc(waits, func(n events.NodeName) bool { return siteOf(n) == lost }) {
			return "commits still wait for the lost site"
		}
		return harm(s)
	}
	if s.InForce == "" || slices.ContainsFunc(waits, func(n events.NodeName) bool { return !siteOf(n).Apart(s.Site) }) {
		return "strict mode acknowledges commits without another site"
	}
	return ""
}

// b2 streams from b1, and the sync key names b1.
func TestWhetherACascadingStandbyWouldBePicked(t *testing.T) {
	for name, c := range map[string]struct {
		change func(s *Situation, me *events.Member)
		want   bool
	}{
		"the key is full":        {func(*Situation, *events.Member) {}, false},
		"quorum mode":            {func(s *Situation, _ *events.Member) { s.Any = true }, true},
		"a higher sync_priority": {func(_ *Situation, me *events.Member) { me.Tags.SyncPriority = 2 }, true},
		"the key is short":       {func(s *Situation, _ *events.Member) { s.Key.Standbys = nil }, true},
		"two are needed":         {func(s *Situation, _ *events.Member) { s.Count = 2 }, true},
		"the named one has gone": {func(s *Situation, _ *events.Member) { s.Members[1].State = "stopped" }, true},
		"short, but nosync":      {func(s *Situation, me *events.Member) { s.Count, me.Tags.NoSync = 2, true }, false},
		"short, but local_only":  {func(s *Situation, _ *events.Member) { s.Count, s.CrossSite = 2, events.CrossSiteLocalOnly }, false},
		"the count isn't set":    {func(s *Situation, _ *events.Member) { s.Count, s.Key.Standbys = 0, nil }, true},
		"a higher one, and direct": {func(s *Situation, me *events.Member) {
			me.Tags.SyncPriority, s.Members[2].Tags.ReplicateFrom = 2, ""
		}, true},
		"the better one cascades": {func(s *Situation, _ *events.Member) { s.Members[1].Tags.ReplicateFrom = "a1" }, true},
	} {
		s := inSites(events.CrossSiteRemoteOnly, 1, false, "a1", "b1", "b2")
		s.Key.Standbys, s.Standbys, s.Members[2].Tags.ReplicateFrom = []events.NodeName{"b1"}, nil, "b1"
		me := s.Members[2]
		c.change(s, &me)
		if s.WouldPick(me) != c.want {
			t.Errorf("%s: want %v", name, c.want)
		}
	}
}

// The advice works, and changes synchronous_cross_site only where the tag alone doesn't.
func TestHowAMemberOfAnySiteBecomesSynchronous(t *testing.T) {
	sites := []events.Site{"east", "east", "west", "west", "north", ""}
	picked := func(by events.CrossSite, candidate int) bool {
		s := Situation{Self: "p", Site: "east", CrossSite: by}
		for i, site := range sites {
			name := events.NodeName(rune('a' + i))
			s.Members = append(s.Members, events.Member{Name: name, Site: site, State: "running"})
			s.Standbys = append(s.Standbys, events.StandbyState{Name: name, State: "streaming", Flushed: 1})
		}
		s.Members[candidate].Tags.SyncPriority = 9
		names, _ := s.Pick()
		return Has(names.Names, s.Members[candidate].Name)
	}
	for _, by := range []events.CrossSite{events.CrossSiteAny, events.CrossSiteRemoteOnly, events.CrossSiteLocalOnly,
		events.CrossSitePreferRemote, events.CrossSitePreferLocal, events.CrossSiteBalanced} {
		for i, site := range sites {
			advice := HowToChoose(by, "east", site)
			if !strings.Contains(advice, "sync_priority") || strings.Contains(advice, " to any ") == picked(by, i) ||
				!picked(events.CrossSiteAny, i) {
				t.Errorf("%s, for a member in %q: %s", by, site, advice)
			}
		}
	}
	if advice := HowToChoose(events.CrossSitePreferLocal, "", "west"); advice != "" {
		t.Errorf("for a primary without a site: %s", advice)
	}
}
