package embedded

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// sited is a cluster in virtual time with one node for each of the given sites. Those in "witness" publish no member key.
type sited struct {
	*virtual
	far  *distance
	said *logs
}

func withSites(t *testing.T, sites []events.Site, test func(*sited)) {
	synctest.Test(t, func(t *testing.T) {
		began, network := time.Now(), &pipes{listeners: map[string]*pipeListener{}}
		c := &sited{
			virtual: &virtual{t: t, net: network, stores: make([]*Store, len(sites))}, said: &logs{},
			far: &distance{pipes: network, sites: map[string]string{}, rng: rand.New(rand.NewSource(1)), cut: map[[2]string]bool{}},
		}
		var addrs []string
		for i, site := range sites {
			addrs = append(addrs, fmt.Sprintf("10.0.0.%d:2380", i+1))
			c.far.sites[addrs[i]] = string(site)
		}
		var copying sync.WaitGroup
		defer copying.Wait()
		defer c.closeAll()
		for i, site := range sites {
			c.cfgs = append(c.cfgs, Config{
				Name: events.NodeName(fmt.Sprintf("pg%02d", i+1)), Site: site, SelfAddr: addrs[i], PartnerAddrs: addrs,
				DataDir: filepath.Join(t.TempDir(), "raft"), network: distantEnd{c.far, string(site), &copying},
				Logger: slog.New(slog.NewTextHandler(c.said, nil)).With("on", i),
				now:    func() events.Instant { return events.Instant(time.Since(began)) + 1 },
			})
			c.open(i)
		}
		for _, cfg := range c.cfgs {
			if cfg.Site != "witness" {
				c.put(0, dcs.MemberKey(cfg.Name), fmt.Sprintf(`{"site":%q}`, cfg.Site))
			}
		}
		test(c)
		if t.Failed() {
			c.closeAll()
			t.Log(c.said.buf.String())
		}
	})
}

func (c *sited) put(through int, key, value string) {
	c.t.Helper()
	(&cluster{t: c.t}).put(c.any(through), key, value, "")
}

func (c *sited) pass(d time.Duration) { routines.Pause(c.t.Context(), d) }

// lead makes a node raft's leader, as an election might.
func (c *sited) lead(i int) {
	c.t.Helper()
	eventually(c.t, "the node leads", func() bool {
		if now := c.leading(); now >= 0 && now != i {
			_ = c.any(now).raft.LeadershipTransferToServer(c.any(i).raftDir.id, raft.ServerAddress(c.cfgs[i].SelfAddr)).Error() // tried again
		}
		return c.leading() == i
	})
}

// settlesIn checks that raft's leader comes to one of the sites, and that no election follows.
func (c *sited) settlesIn(sites ...events.Site) {
	c.t.Helper()
	c.pass(20 * time.Second)
	leader := c.leading()
	if leader < 0 || !slices.Contains(sites, c.cfgs[leader].Site) {
		c.t.Fatalf("node %d leads, want one in %v\n%s", leader, sites, c.said.buf.String())
	}
	term := c.any(leader).raft.CurrentTerm()
	c.pass(70 * time.Second)
	if now := c.any(leader).raft.CurrentTerm(); now != term || c.leading() != leader {
		c.t.Errorf("the term went from %d to %d", term, now)
	}
}

func TestTheRaftLeaderLeavesTheHoldersSite(t *testing.T) {
	testset.OnlyAll(t)
	if testing.Short() {
		t.Skip("it takes several seconds")
	}
	withSites(t, []events.Site{"east", "east", "west", "west", "north"}, func(c *sited) {
		c.lead(1)
		c.put(0, dcs.KeyLeader, "pg01")
		c.settlesIn("west", "north")
		c.lead(3)
		c.put(0, dcs.KeyLeader, "pg03")
		c.settlesIn("east", "north")
	})
}

func TestTheRaftLeaderPrefersTheWitnessSite(t *testing.T) {
	testset.OnlyAll(t)
	withSites(t, []events.Site{"east", "west", "witness"}, func(c *sited) {
		c.lead(1)
		c.put(0, dcs.KeyLeader, "pg01")
		c.settlesIn("witness")
		c.far.cutLink("east", "west")
		c.put(0, "k", "from the east")
		c.put(1, "k", "from the west")
		c.settlesIn("witness")
	})
}

func TestTheRaftLeaderDoesNotGoWhereTheHolderCannotReachIt(t *testing.T) {
	withSites(t, []events.Site{"east", "west", "witness"}, func(c *sited) {
		c.lead(1)
		c.far.cutLink("east", "witness")
		c.put(0, dcs.KeyLeader, "pg01")
		c.settlesIn("west")
	})
}

func TestAVoterOfAnOlderVersionIsNotKnownToMissAServer(t *testing.T) {
	servers := []Server{{Name: "a"}, {Name: "b"}}
	if old := (&Status{Servers: servers}); old.misses("b") {
		t.Error("a voter that does not say whom it reaches misses a server")
	}
	if st := (&Status{Servers: servers, Reaches: []string{"a"}}); st.misses("a") || !st.misses("b") || st.misses("no server") {
		t.Error("a voter that reaches only a should miss only b")
	}
}

func TestASiteHasMembersHoweverItIsSpelled(t *testing.T) {
	l := layout{holder: "a", sites: map[events.NodeName]events.Site{"a": "east", "b": "west"}}
	if rank := l.rank("witness", "West"); rank != withMembers {
		t.Errorf("a witness beside a standby has the rank %d", rank)
	}
}

func TestASiteFromAReloadLengthensTheTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVirtual(t, 3)
		defer v.closeAll()
		(&cluster{t: t}).put(v.any(0), "k", "v", "")
		follower := v.any(v.leading() + 1)
		before := follower.raft.ReloadableConfig()
		follower.SetSite("east")
		synctest.Wait()
		now := follower.raft.ReloadableConfig()
		if now.HeartbeatTimeout != before.HeartbeatTimeout+siteMargin || now.ElectionTimeout != before.ElectionTimeout+siteMargin {
			t.Errorf("the timeouts went from %+v to %+v", before, now)
		}
	})
}

// A voter without a site may be next to the holder, so nothing is gained by moving there.
func TestTheRaftLeaderStaysIfNoOtherSiteIsKnown(t *testing.T) {
	withSites(t, []events.Site{"east", "east", ""}, func(c *sited) {
		c.lead(1)
		c.put(0, dcs.KeyLeader, "pg01")
		c.settlesIn("east")
		if c.leading() != 1 || !c.said.has("no voter in another site is healthy") {
			c.t.Errorf("node %d leads", c.leading())
		}
	})
}

// With one site down, each lost packet delays the only answer that the leader can get.
func TestLostPacketsCauseNoElection(t *testing.T) {
	testset.OnlyAll(t)
	if testing.Short() {
		t.Skip("it takes several seconds")
	}
	withSites(t, []events.Site{"east", "west", "north"}, func(c *sited) {
		c.lead(1)
		c.close(2)
		term := c.any(1).raft.CurrentTerm()
		_, err := c.any(0).Grant(c.t.Context(), "l", time.Minute)
		must(c.t, err)
		for range 150 {
			ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
			if _, err := c.any(0).Renew(ctx, "l"); err != nil {
				c.t.Errorf("renew: %v", err)
			}
			cancel()
			c.pass(2 * time.Second)
		}
		if now := c.any(1).raft.CurrentTerm(); now != term {
			c.t.Errorf("%d elections in five minutes", now-term)
		}
	})
}

func TestTheSiteOfADeadServerIsRemembered(t *testing.T) {
	testset.OnlyAll(t)
	withSites(t, []events.Site{"east", "west", "witness"}, func(c *sited) {
		want := map[string]events.Site{"pg01": "east", "pg02": "west", "pg03": "witness"}
		check := func(when string) {
			c.t.Helper()
			c.pass(askSitesLater + askSitesSoon)
			for i := range 2 {
				if got := c.any(i).Sites(); !maps.Equal(got, want) {
					c.t.Errorf("%s, node %d knows %v", when, i, got)
				}
			}
		}
		check("at first")
		c.any(2).SetSite("north")
		want["pg03"] = "north"
		check("after a reload")
		c.close(2)
		for i := range 2 {
			c.close(i)
			c.open(i)
			check("after a restart")
		}
		client, err := Dial(c.t.Context(), ClientConfig{Addrs: []string{c.cfgs[0].SelfAddr}, network: c.net})
		must(c.t, err)
		defer client.Close()
		members, err := client.Members(c.t.Context())
		must(c.t, err)
		if len(members) != 3 || slices.ContainsFunc(members, func(m Member) bool { return m.Site != want[m.Name] }) {
			c.t.Errorf("a client is told %+v", members)
		}
		c.cfgs[2].Site, want["pg03"] = "", ""
		c.open(2)
		check("after its return without a site")
	})
}
