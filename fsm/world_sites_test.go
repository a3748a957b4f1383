package fsm

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// place gives the members sites, one letter each, beginning with the primary.
func (w *world) place(layout string, change func(*events.Settings)) {
	first := w.primary().index
	for i := range w.nodes {
		n := w.nodes[(first+i)%len(w.nodes)]
		n.set.Site = events.Site(layout[i : i+1])
		change(&n.set)
		n.take(events.ConfigChanged{Settings: n.set})
	}
}

// siteWorld is a healthy cluster in synchronous mode with remote_only. The store survives the loss of any site.
func siteWorld(t *testing.T, seed int, layout string, m modes, ttl string, cascade bool) *world {
	w := syncWorld(t, seed, len(layout), m, ttl, 2*time.Second)
	w.place(layout, func(s *events.Settings) { s.CrossSite, s.SiteCascade = events.CrossSiteRemoteOnly, cascade })
	w.expect("remote synchronous standbys", w.inSync)
	w.run(3*time.Second, nil)
	return w
}

// plainSites is a healthy asynchronous cluster.
func plainSites(t *testing.T, seed int, layout string, cascade bool) *world {
	w := newWorld(t, uint64(seed), len(layout), args{"ttl": "30s"})
	w.calm = true
	w.expect("a cluster", w.healthy)
	w.place(layout, func(s *events.Settings) { s.SiteCascade = cascade })
	w.run(3*time.Second, nil)
	return w
}

func (w *world) inSite(site events.Site) []*node {
	return slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return n.set.Site != site })
}

// cutSite parts a site from the other sites and from the store. Its members still reach each other.
func (w *world) cutSite(site events.Site) {
	w.note("site %s is cut off", site)
	for _, n := range w.inSite(site) {
		w.setOffline(n, true)
		for _, o := range w.nodes {
			w.cut[[2]int{min(n.index, o.index), max(n.index, o.index)}] = o.set.Site != site
		}
	}
}

// loseSite cuts a site off, and also takes its power unless cut is set. The result brings it back.
func (w *world) loseSite(site events.Site, cut bool) (restore func()) {
	w.cutSite(site)
	if cut {
		return w.peace
	}
	for _, n := range w.inSite(site) {
		n.powerOff()
	}
	return func() {
		w.peace()
		for _, n := range w.inSite(site) {
			n.start()
		}
	}
}

// acknowledgesOutside waits until a primary in another site has acknowledged a new commit.
func (w *world) acknowledgesOutside(lost events.Site, within time.Duration) {
	w.t.Helper()
	before := map[*node]events.LSN{}
	for _, n := range w.nodes {
		before[n] = n.pg.lsn
	}
	var primary *node
	if !w.run(within, func() bool {
		i := slices.IndexFunc(w.nodes, func(n *node) bool { return n.set.Site != lost && n.pg.writable() && n.pg.acked > before[n] })
		if i >= 0 {
			primary = w.nodes[i]
		}
		return i >= 0
	}) {
		w.fail("no commit is acknowledged within %s of the loss of site %s", within, lost)
	}
	w.checkWrites(primary.pg)
}

// S60. The streams stall now and then, so that the standbys differ. The ttl is so long that only a takeover is in time.
func TestTheLossOfAnySiteLosesNothingAcknowledged(t *testing.T) {
	t.Parallel()
	layouts := []string{"aabb", "abc", "aabbc", "abb"}
	for _, seed := range chosenSeeds(map[bool]int{true: 4, false: 16}[testing.Short()]) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			layout := layouts[seed%4]
			w := siteWorld(t, 140000+seed, layout, modes{count: 1 + seed/8%2, quorum: (seed/4+seed)%2 == 1}, "30s", seed%3 == 0)
			for round := range 3 {
				lost := w.primary().set.Site
				if round == 1 {
					lost = w.named()[0].set.Site
				}
				for _, n := range w.nodes {
					n.pg.slow = w.now.Add(time.Duration(w.pick(2)) * w.between(0, 600*time.Millisecond))
				}
				w.run(w.between(100*time.Millisecond, 500*time.Millisecond), nil)
				restore := w.loseSite(lost, w.pick(2) == 0)
				w.acknowledgesOutside(lost, 6*time.Second)
				w.run(w.between(0, 3*time.Second), nil)
				restore()
				w.keepsAll()
				w.run(2*time.Second, nil)
			}
		})
	}
}

// Without remote_only the same loss leaves the cluster without a primary: no survivor is known to have all commits.
func TestALocalSynchronousStandbyDoesNotSurviveItsSite(t *testing.T) {
	w := syncWorld(t, 1, 4, modes{count: 1}, "2s", 0)
	w.place("aabb", func(s *events.Settings) { s.CrossSite = events.CrossSiteLocalOnly })
	w.expect("a local synchronous standby", w.inSync)
	w.loseSite("a", false)
	w.staysLeaderless(15 * time.Second)
}

func TestNothingAcknowledgedIsLostWithSitesInAnyWeather(t *testing.T) {
	t.Parallel()
	for _, seed := range chosenSeeds(map[bool]int{true: 1, false: 6}[testing.Short()]) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := siteWorld(t, 160000+seed, []string{"aabb", "abbb", "abc"}[seed%3], modes{count: 1, quorum: seed%2 == 1}, "8s", true)
			w.strict = seed%5 == 4
			w.weather()
		})
	}
}

func TestTheLeadStaysInItsSiteUnlessAnotherIsAskedFor(t *testing.T) {
	t.Parallel()
	for seed := range 3 {
		w := plainSites(t, seed, "abca", false)
		for _, c := range []struct{ asked, want events.Site }{{"", "a"}, {"c", "c"}, {"b", "b"}} {
			old := w.primary()
			old.take(events.SwitchoverRequested{ID: "s" + string(c.asked), From: old.name, Site: c.asked})
			if next := w.successor(old, 5*time.Second); next == nil || next.set.Site != c.want {
				w.fail("a switchover to the site %q does not end in %s", c.asked, c.want)
			}
			w.expect("current_site", func() bool { return w.healthy() && w.keys().Status.CurrentSite == c.want })
			w.run(2*time.Second, nil)
		}
		old := w.primary()
		old.take(events.SwitchoverRequested{ID: "alone", From: old.name, Site: "b"})
		const refusal = "switchover to the site b: there is no other member in that site"
		if w.successor(old, 8*time.Second) != nil || old.s.Store.Refusal.Why != refusal {
			w.fail("a switchover to a site without a standby: %q", old.s.Store.Refusal.Why)
		}
	}
}

// crossings counts the streams between sites. It is -1 unless all standbys stream.
func (w *world) crossings() (count int) {
	for _, n := range w.nodes {
		switch {
		case !n.up || n.pg.writable():
		case !n.pg.streaming || n.pg.upstream == nil:
			return -1
		case w.node(n.pg.upstream.Name).set.Site != n.set.Site:
			count++
		}
	}
	return count
}

// crosses waits for that many streams between sites, and checks that no standby changes its upstream afterwards.
func (w *world) crosses(want int, within time.Duration) {
	w.t.Helper()
	if !w.run(within, func() bool { return w.crossings() == want }) {
		w.fail("%d streams cross between sites, want %d", w.crossings(), want)
	}
	w.run(3*time.Second, nil)
	if w.run(5*time.Second, func() bool { return w.crossings() != want }) {
		w.fail("the streams don't stay as they are")
	}
}

func TestWALCrossesToEachSiteOnce(t *testing.T) {
	t.Parallel()
	plainSites(t, 0, "abbb", false).crosses(3, 0)
	for seed := range 2 {
		w := plainSites(t, seed, "aabbb", true)
		w.crosses(1, 10*time.Second)
		i := slices.IndexFunc(w.nodes, func(n *node) bool { return n.s.SiteUpstream != "" })
		follower, upstream := w.nodes[i], w.node(w.nodes[i].s.SiteUpstream)
		follower.kill()
		follower.start()
		if w.run(3*time.Second, func() bool { return w.crossings() != 1 }) {
			w.fail("the restart of an agent moves a stream")
		}
		upstream.powerOff()
		w.isolate(upstream, true)
		w.run(worldTick, nil)
		if !w.run(2*time.Second, func() bool { return w.crossings() > 0 }) {
			w.fail("the standbys don't leave an upstream that has died")
		}
		w.crosses(1, 10*time.Second)
		w.peace()
		upstream.start()
		w.expect("its return", w.healthy)
		w.crosses(1, 10*time.Second)
		old := w.primary()
		old.take(events.SwitchoverRequested{ID: "s", From: old.name, Site: "b"})
		w.expect("the switchover", func() bool { return w.healthy() && w.primary() != old })
		w.crosses(1, 10*time.Second)
	}
}

func TestAStandbyThatCommitsNeedStreamsFromThePrimary(t *testing.T) {
	t.Parallel()
	siteWorld(t, 1, "abb", modes{count: 2}, "30s", true).crosses(2, 0)
	siteWorld(t, 1, "abb", modes{count: 1, quorum: true}, "30s", true).crosses(2, 0)
	w := siteWorld(t, 1, "aabb", modes{count: 1}, "30s", true)
	w.strict = true
	w.maintenance(false)
	w.crosses(1, 10*time.Second)
	lost := w.named()[0]
	lost.powerOff()
	w.isolate(lost, true)
	w.acknowledgesOutside("b", 4*time.Second)
	w.expect("the other remote standby", func() bool { return len(w.named()) == 1 && w.named()[0] != lost && w.named()[0].set.Site == "b" })
}
