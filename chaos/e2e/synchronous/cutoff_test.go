package synchronous

import (
	"fmt"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// calls is the file in which callbacks note when they ran, on which host, and with what arguments.
type calls string

// startWithCalls starts a cluster with the default lease, which lasts far longer than a takeover after its retry_timeout.
func startWithCalls(t *testing.T, o testbed.Options) (*cluster, calls) {
	t.Helper()
	need(t)
	dir := pgtest.SocketDir(t)
	o.Cluster.TTL, o.Cluster.LoopWait, o.Cluster.RetryTimeout = 30*time.Second, 10*time.Second, 3*time.Second
	o.Cluster.Postgres = fmt.Sprintf("callbacks: {on_start: %[1]s/note, on_stop: %[1]s/note, on_role_change: %[1]s/note}", dir)
	return start(t, o, func(c *cluster) {
		c.Must(os.WriteFile(dir+"/note", fmt.Appendf(nil, "#!/bin/sh\necho \"$(date +%%s%%N) $NODE $1 $2\" >> %s/calls\n", dir), 0o700))
		for _, n := range c.Nodes() {
			n.SetEnv("NODE=" + n.Name())
		}
	}), calls(dir + "/calls")
}

// awaitCall returns the time of the member's first callback with that role after the given time.
func (c *cluster) awaitCall(file calls, n *sandbox.Node, role string, after time.Time) (at time.Time) {
	c.T.Helper()
	c.Await(fmt.Sprintf("the callback of %s is told %s", n.Name(), role), func() bool {
		for line := range strings.Lines(c.Read(string(file))) {
			if f := strings.Fields(line); len(f) == 4 && f[1] == n.Name() && f[3] == role {
				nanos, err := strconv.ParseInt(f[0], 10, 64)
				c.Must(err)
				if at = time.Unix(0, nanos); at.After(after) {
					return true
				}
			}
		}
		return false
	})
	return at
}

// replaces cuts the primary off, and checks that it stops serving long before its lease ends.
func replaces(t *testing.T, o testbed.Options, way testbed.Way) {
	c, file := startWithCalls(t, o)
	old := c.Leader
	began := time.Now()
	link := c.cut(testbed.Partition{Hosts: []string{old.Name()}, Way: way})
	var stopped, promoted time.Time
	var next *sandbox.Node
	for stopped.IsZero() || next == nil {
		if stopped.IsZero() && !c.serves(old) {
			stopped = time.Now()
		}
		if i := slices.IndexFunc(c.Nodes(), func(n *sandbox.Node) bool { return next == nil && n != old && c.serves(n) }); i >= 0 {
			next, promoted = c.Nodes()[i], time.Now()
		}
		c.Must(sandbox.Pause(c.Ctx, 20*time.Millisecond))
	}
	released, taken := c.awaitCall(file, old, "demoted", began), c.awaitCall(file, next, "primary", began)
	since := func(at time.Time) time.Duration { return at.Sub(began).Round(10 * time.Millisecond) }
	t.Logf("after the cut: the old primary ended its sessions at %v and ran its callback at %v; "+
		"the new one served at %v and ran its callback at %v; overlap %v",
		since(stopped), since(released), since(promoted), since(taken), max(0, since(stopped)-since(promoted)))
	// The lease was renewed at most loop_wait before the cut, so it lasts longer.
	if limit := c.TTL() / 2; since(stopped) > limit || since(released) > limit {
		t.Errorf("the old primary went on for more than %v", limit)
	}

	// Simulate a user who turns off the wait for standbys because commits hang. The server may be down, or a standby.
	acked := c.writers[old].Acked()
	_ = c.exec(old, "ALTER SYSTEM SET synchronous_standby_names = ''", "SELECT pg_reload_conf()")
	c.goesOn(next)
	if c.serves(old) || c.writers[old].Acked() != acked || c.health(old, "/primary") == http.StatusOK {
		t.Error("the old primary serves again")
	}
	c.Must(link.Heal())
	c.lostNothing()
}

func TestAReplacedPrimaryStopsServing(t *testing.T) {
	t.Run("both ways", func(t *testing.T) {
		strict := sandbox.Setup{Logins: sandbox.PasswordFileLogins, Rejoin: sandbox.RewindAsOwnRole, Debian: true, Watchdog: true}
		replaces(t, testbed.Options{Cluster: sandbox.Options{Setup: strict}}, testbed.Both)
	})
	for _, way := range []testbed.Way{testbed.Out, testbed.In} {
		t.Run("only "+string(way), func(t *testing.T) {
			testset.OnlyAll(t)
			replaces(t, testbed.Options{}, way)
		})
	}
	t.Run("two members and a witness", func(t *testing.T) {
		testset.OnlyAll(t)
		replaces(t, testbed.Options{Cluster: sandbox.Options{Nodes: 2, Witnesses: 1}}, testbed.Both)
	})
	t.Run("quorum on etcd", func(t *testing.T) {
		testset.OnlyAll(t)
		replaces(t, onEtcd(t, sandbox.Options{Shared: quorumMode}), testbed.Both)
	})
}

// All members are cut off from each other, so none takes over.
func TestAPrimaryThatNobodyReplacedServesAgain(t *testing.T) {
	c, file := startWithCalls(t, testbed.Options{})
	old, began := c.Leader, time.Now()
	for _, n := range c.Nodes() {
		c.cut(testbed.Partition{Hosts: []string{n.Name()}})
	}
	c.awaitCall(file, old, "demoted", began)
	c.Await("the primary stops serving", c.nobodyServes)
	healed := time.Now()
	c.Must(c.site.Heal())
	c.Await("somebody serves", func() bool { return !c.nobodyServes() })
	t.Logf("the network was down for %v, and a primary served %v later", healed.Sub(began), time.Since(healed))
	c.lostNothing()
	// The standbys have been without the primary just as long, and may reach the store first.
	t.Logf("%s led before, and %s leads now", old.Name(), c.Leader.Name())
	c.awaitCall(file, c.Leader, "primary", healed)
}

func TestAnOutageOfTheStoreAloneStopsNoPrimaryWithinItsLease(t *testing.T) {
	testset.OnlyAll(t)
	c, _ := startWithCalls(t, onEtcd(t, sandbox.Options{}))
	old := c.Leader
	link := c.cut(testbed.Partition{Hosts: []string{c.site.Stores.Members[0].Name()}})
	c.throughout(8*time.Second, "the primary serves", func() bool { return c.serves(old) && c.health(old, "/primary") == http.StatusOK })
	c.goesOn(old)
	c.Must(link.Heal())
	c.lostNothing()
}

// The standbys stream, and admit no connection from the leader.
func TestAPrimaryServesStandbysBehindAFirewall(t *testing.T) {
	testset.OnlyAll(t)
	c, _ := startWithCalls(t, testbed.Options{})
	leader, named, third := c.roles()
	for _, n := range []*sandbox.Node{named, third} {
		postgres, rest, _ := n.Ports()
		_, err := c.site.Net.Cut(testbed.Flow{From: leader.Name(), To: n.Name(), ToPort: postgres},
			testbed.Flow{From: leader.Name(), To: n.Name(), ToPort: rest})
		c.Must(err)
	}
	healthy := func() bool { return c.serves(leader) && c.health(leader, "/primary") == http.StatusOK }
	c.throughout(8*time.Second, "the primary is healthy", healthy)
	// An agent that has never received their heartbeats still keeps one of them in the sync key.
	runs, _ := leader.Runs()
	c.Must(leader.KillAgent())
	c.Await("the agent is back", func() bool { now, _ := leader.Runs(); return now > runs && healthy() })
	c.whole()
	c.throughout(8*time.Second, "the primary is healthy under a new agent", healthy)
	c.lostNothing()
}
