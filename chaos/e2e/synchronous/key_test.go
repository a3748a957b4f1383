package synchronous

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func (c *cluster) awaitNamed(n *sandbox.Node) {
	c.T.Helper()
	c.Await("the sync key names "+n.Name()+" alone", func() bool {
		return slices.Equal(c.view().Sync.Standbys, []events.NodeName{events.NodeName(n.Name())})
	})
}

// impersonate runs pg_receivewal under a member's name, until the primary ends.
func (c *cluster) impersonate(n *sandbox.Node) {
	c.T.Helper()
	other := exec.CommandContext(c.Ctx, pgtest.BinDir(c.T)+"/pg_receivewal", "--synchronous", "--no-loop",
		"-D", pgtest.SocketDir(c.T), "-d", c.Leader.DSN()+"&application_name="+n.Name())
	c.Must(other.Start())
	c.T.Cleanup(func() { _ = other.Process.Kill(); _ = other.Wait() }) // it may have ended
}

// A standby remembers a sync key that names it. It has been replaced since, and the store has lost everything.
func TestARememberedSyncKeyHidesNoMemberThatIsAhead(t *testing.T) {
	testset.OnlyAll(t)
	c := start(t, onEtcd(t, sandbox.Options{}))
	leader, stale, third := c.roles()
	c.kill(stale)
	c.awaitNamed(third)
	c.goesOn(leader)
	etcd := c.site.Stores.Members[0]
	c.Must(etcd.Kill())
	c.Await("the primary steps down", c.nobodyServes)
	c.Must(etcd.Restore(""))
	// The stale member is alone with the new store at first.
	link := c.cut(testbed.Partition{Hosts: []string{leader.Name(), third.Name()}, Traffic: testbed.Store})
	c.Must(etcd.Start())
	c.Must(stale.PowerOn())
	c.Await("it leads, with what it has got from the others", func() bool { return c.serves(stale) })
	c.hasAllRows(stale)
	c.Must(link.Heal())
	c.lostNothing()
}

func TestSomethingElseUnderAMembersNameIsReportedAndNotWaitedFor(t *testing.T) {
	testset.OnlyAll(t)
	c := start(t, testbed.Options{})
	leader, named, third := c.roles()
	c.impersonate(named)
	c.awaitNamed(third)
	const words = "replication client uses the name"
	c.awaitWords(leader, words+" "+named.Name(), "list")
	c.awaitWords(leader, words+" "+named.Name(), "doctor")
	c.starve(named) // either of the two
	if said := strings.Count(c.Read(leader.LogFile()), words); said != 1 {
		t.Errorf("the leader's log says it %d times", said)
	}
	c.kill(leader)
	c.goesOn(third)
	c.Must(leader.PowerOn())
	c.lostNothing()
}

func TestCommitsWaitForAStandbyThroughoutAMoveBetweenStores(t *testing.T) {
	testset.OnlyAll(t)
	c := start(t, onEtcd(t, sandbox.Options{}))
	leader := c.Leader
	etcd := func(*sandbox.Node) string { return c.site.Stores.SectionOf(0) }
	move := func(from, to func(*sandbox.Node) string) {
		before := len(c.Read(serverLog(leader)))
		for _, n := range c.Nodes() {
			c.Must(n.NameStores(from(n), to(n)))
		}
		c.regent(leader, "reload", "demo", "--force")
		var out string
		c.Await("the members know the target", func() bool {
			out = c.regent(leader, "dcs", "move", "--force", "demo")
			return !strings.Contains(out, "nothing was changed")
		})
		if !strings.Contains(out, "Success") {
			t.Fatal(out)
		}
		for _, n := range c.Nodes() {
			c.Must(n.NameStores(to(n), ""))
		}
		c.regent(leader, "reload", "demo", "--force")
		c.lostNothing()
		c.throughout(c.TTL(), "synchronous_standby_names stays as it was", func() bool {
			return !strings.Contains(c.Read(serverLog(leader))[before:], `"synchronous_standby_names"`)
		})
	}
	move(etcd, (*sandbox.Node).RaftSection)
	move((*sandbox.Node).RaftSection, etcd)
}

// Nothing is acknowledged without the standby, so it has every row however long it was down.
func TestInStrictModeTheStandbyThatDiedFirstMayLead(t *testing.T) {
	takesOverInStrictMode(t, func(c *cluster, n *sandbox.Node) { c.kill(n) })
}

func TestInStrictModeTheStandbyThatWasShutDownMayLead(t *testing.T) {
	takesOverInStrictMode(t, func(c *cluster, n *sandbox.Node) { c.Must(n.StopAgent(t.Context())) })
}

// takesOverInStrictMode stops the only standby in that way, kills the primary, and starts the standby.
func takesOverInStrictMode(t *testing.T, stop func(*cluster, *sandbox.Node)) {
	testset.OnlyAll(t)
	c := start(t, onEtcd(t, sandbox.Options{Nodes: 2, Shared: "synchronous_mode_strict: true"}))
	leader, named, _ := c.roles()
	stop(c, named)
	c.Await("its member key is gone", func() bool { return len(c.view().Members) == 1 })
	acked := c.writers[leader].Acked()
	c.throughout(c.TTL()/2, "commits wait", func() bool { return c.writers[leader].Acked() == acked })
	c.kill(leader)
	c.Must(named.PowerOn())
	c.Await("the standby leads", func() bool { return c.serves(named) })
	c.hasAllRows(named)
	c.Must(leader.PowerOn())
	c.lostNothing()
}

// In strict mode the sync key keeps naming a standby that is down. Another client that confirms commits under its name
// must not count as that standby.
func TestInStrictModeNothingStandsInForAStandbyThatIsAway(t *testing.T) {
	testset.OnlyAll(t)
	c := start(t, onEtcd(t, sandbox.Options{Nodes: 2, Shared: "synchronous_mode_strict: true"}))
	leader, named, _ := c.roles()
	c.kill(named)
	c.Await("its member key is gone", func() bool { return len(c.view().Members) == 1 })
	c.impersonate(named)
	c.Await("the sync key no longer names it", func() bool { v := c.view(); return v.Revision != 0 && len(v.Sync.Standbys) == 0 })
	c.kill(leader)
	c.Must(named.PowerOn())
	c.throughout(2*c.TTL(), "nobody leads", c.nobodyServes)
	c.Must(leader.PowerOn())
	c.lostNothing()
}
