package synchronous

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// After each of these events, the member that has every commit becomes leader automatically. pg_wal is a link to
// another disk.
func TestOrdinaryEventsKeepNobodyFromLeading(t *testing.T) {
	o := onEtcd(t, sandbox.Options{Nodes: 2})
	o.Disks, o.Room = []sandbox.Disk{sandbox.WALDisk}, 256<<20
	c := start(t, o)
	// The former primary is rewound afterwards.
	standbyTakesOver := func(after string) {
		t.Helper()
		t.Log("after " + after)
		leader, named, _ := c.roles()
		c.kill(leader)
		c.goesOn(named)
		c.Must(leader.PowerOn())
		c.lostNothing()
	}

	_, named, _ := c.roles()
	before := quorum.DataOf(c.key.Data, events.NodeName(named.Name())).ID
	c.Must(named.Reinitialize(c.Ctx))
	c.Await("the new copy is named", func() bool {
		id := quorum.DataOf(c.view().Sync.Data, events.NodeName(named.Name())).ID
		return id != "" && id != before
	})
	c.whole()
	standbyTakesOver("a reinit")
	standbyTakesOver("a rewind")

	for _, onlyLeader := range []bool{true, false} {
		leader, named, _ := c.roles()
		c.kill(leader, named)
		back := map[bool]*sandbox.Node{true: leader, false: named}[onlyLeader]
		t.Logf("after a power failure %s comes back alone", back.Name())
		c.Must(back.PowerOn())
		c.goesOn(back)
		c.Must(c.PowerOn())
		c.lostNothing()
	}

	c.Must(c.StopAll(c.Ctx))
	c.Must(c.PowerOn())
	c.lostNothing()
	standbyTakesOver("a stop of all")
}

func TestARestartOfAnAgentLeavesTheSyncKeyAlone(t *testing.T) {
	testset.OnlyAll(t)
	c, _ := startWithCalls(t, onEtcd(t, sandbox.Options{Nodes: 2}))
	leader, named, _ := c.roles()
	for _, n := range []*sandbox.Node{named, leader} {
		runs, _ := n.Runs()
		c.Must(n.KillAgent())
		c.Await("the agent is back", func() bool { now, _ := n.Runs(); return now > runs })
		c.Must(n.AwaitHealthy(c.Ctx))
		c.throughout(c.TTL()/10, "the sync key is as it was", func() bool { return c.view().Sync.Version == c.key.Version })
	}
	c.lostNothing()
}

// Commits wait for no standby until the agent has seen the change. From then on the guarantee holds again.
func TestStandbyNamesThatWereChangedByHandArePutBack(t *testing.T) {
	testset.OnlyAll(t)
	c := start(t, onEtcd(t, sandbox.Options{Nodes: 3}))
	for _, names := range []string{"", "nobody"} {
		leader, _, _ := c.roles()
		changes := func() int { return strings.Count(c.Read(serverLog(leader)), `parameter "synchronous_standby_names"`) }
		before := changes()
		c.Must(c.exec(leader, "ALTER SYSTEM SET synchronous_standby_names = '"+names+"'", "SELECT pg_reload_conf()"))
		c.Await("the change takes effect", func() bool { return changes() > before })
		c.Await("commits wait for a standby again", func() bool {
			return c.Holds(leader, "SELECT count(*) = 1 FROM pg_stat_replication WHERE sync_state = 'sync'")
		})
		c.lostNothing()
	}
	leader, named, _ := c.roles()
	c.kill(leader)
	c.goesOn(named)
	c.hasAllRows(named)
}
