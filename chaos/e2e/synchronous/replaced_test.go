package synchronous

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// The leader and its synchronous standby die. The leader returns with an empty disk, and restores a backup.
func TestARestoredLeaderWaitsForItsSynchronousStandby(t *testing.T) {
	need(t)
	dir := pgtest.SocketDir(t)
	c := start(t, testbed.Options{Cluster: sandbox.Options{
		Postgres: fmt.Sprintf("create_replica_methods: [basebackup, tape]\ntape: {command: %s/tape, no_leader: true}", dir),
	}})
	script := fmt.Sprintf("#!/bin/sh\nfor a; do case $a in --datadir=*) cp -a %s/backup/. \"${a#*=}\" || exit;; esac; done\n", dir)
	c.Must(os.WriteFile(dir+"/tape", []byte(script), 0o700))
	leader, named, _ := c.roles()
	c.run(pgtest.BinDir(t)+"/pg_basebackup", "-d", leader.DSN(), "-D", dir+"/backup", "-c", "fast")
	c.goesOn(leader)

	c.kill(leader, named)
	c.Must(os.RemoveAll(leader.DataDir()))
	c.Must(leader.PowerOn())
	c.awaitWords(leader, "the data directory was replaced", "why")
	c.throughout(c.TTL(), "nobody leads", c.nobodyServes)
	c.Must(named.PowerOn())
	c.lostNothing()
}

// snapshot copies a member's data directory, and returns when the store has a later position on record for it.
func (c *cluster) snapshot(n *sandbox.Node) (putBack func()) {
	c.T.Helper()
	copied := filepath.Join(pgtest.SocketDir(c.T), "snapshot")
	frozen, err := n.Freeze(sandbox.Server)
	c.Must(err)
	c.run("cp", "-a", n.DataDir(), copied)
	frozen.Thaw()
	c.goesOn(c.Leader)
	later := c.position()
	c.Await("the store records a position beyond the snapshot", func() bool {
		return quorum.DataOf(c.view().Status.SyncData, events.NodeName(n.Name())).LSN >= later
	})
	return func() {
		c.Must(os.RemoveAll(n.DataDir()))
		c.Must(os.Rename(copied, n.DataDir()))
	}
}

// putBack kills the primary, and restarts its synchronous standby from an older snapshot of its disk.
func (c *cluster) putBack() {
	c.T.Helper()
	leader, named, third := c.roles()
	putBack := c.snapshot(named)
	c.stopWriters()
	last := c.position()
	c.Await("the third member has every row", func() bool {
		return c.Holds(third, fmt.Sprintf("SELECT pg_last_wal_replay_lsn() >= '%s'", last))
	})
	c.kill(leader, named)
	putBack()
	c.Must(named.PowerOn())
	c.awaitWords(named, "and it has only", "why")
	c.Await("the lease is over", func() bool { v := c.view(); return v.Revision != 0 && !v.Leader.Locked() })
	c.throughout(c.TTL(), "nobody leads", c.nobodyServes)
}

func TestAStandbyFromASnapshotLeadsOnlyByAnOperatorsWord(t *testing.T) {
	c := start(t, testbed.Options{})
	leader, named, _ := c.roles()
	c.putBack()
	out := c.regent(named, "failover", "--candidate", named.Name(), "--force")
	if !strings.Contains(out, "may lack acknowledged commits") {
		t.Errorf("the command gave no warning: %s", out)
	}
	c.Await("the chosen member leads", func() bool { return c.serves(named) })
	c.hasAllRows(named) // from the third member
	c.Must(leader.PowerOn())
	c.whole()
}

// The leader is back before its lease ends, and before the standby that has more.
func TestALeaderFromASnapshotDoesNotServe(t *testing.T) {
	c := start(t, onEtcd(t, sandbox.Options{Nodes: 2, TTL: 15 * time.Second, LoopWait: time.Second, RetryTimeout: 3 * time.Second}))
	leader, named, _ := c.roles()
	putBack := c.snapshot(leader)
	c.kill(leader, named)
	putBack()
	c.Must(leader.PowerOn())
	c.Await("it gives the leader key up", func() bool {
		if c.serves(leader) {
			t.Fatal("the old data is served")
		}
		v := c.view()
		return v.Revision != 0 && !v.Leader.Locked()
	})
	c.awaitWords(leader, "and it has only", "why")
	c.throughout(3*time.Second, "nobody leads", c.nobodyServes)
	c.Must(named.PowerOn())
	c.lostNothing()
}

// No other data is left, so the operator promotes the replaced data. From then on that data counts as valid.
func TestAnOperatorMakesReplacedDataThePrimary(t *testing.T) {
	choose := func(t *testing.T, copyOf func(*cluster) (putBack func())) {
		testset.OnlyAll(t)
		c := start(t, onEtcd(t, sandbox.Options{Nodes: 2}))
		leader, named, _ := c.roles()
		putBack := copyOf(c)
		c.kill(leader, named)
		putBack()
		c.Must(leader.PowerOn())
		c.Await("the lease is over", func() bool { v := c.view(); return v.Revision != 0 && !v.Leader.Locked() })
		c.awaitWords(leader, "`regent failover --candidate", "why")
		c.awaitWords(leader, "may lack acknowledged commits", "failover", "--candidate", leader.Name(), "--force")
		c.goesOn(leader)
		c.Must(leader.KillPostmaster())
		c.goesOn(leader)
		c.kill(leader)
		c.Must(leader.PowerOn())
		c.goesOn(leader)
	}
	t.Run("a snapshot", func(t *testing.T) { choose(t, func(c *cluster) func() { return c.snapshot(c.Leader) }) })
	t.Run("a base backup", func(t *testing.T) {
		choose(t, func(c *cluster) func() {
			dir := filepath.Join(pgtest.SocketDir(t), "backup")
			c.run(pgtest.BinDir(t)+"/pg_basebackup", "-d", c.Leader.DSN(), "-D", dir, "-c", "fast")
			return func() {
				c.Must(os.RemoveAll(c.Leader.DataDir()))
				c.Must(os.Rename(dir, c.Leader.DataDir()))
			}
		})
	})
}
