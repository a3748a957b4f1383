package synchronous

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/dcs/consul/consultest"
	"github.com/pgregent/regent/dcs/etcd3/etcdtest"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// These tests empty etcd and Consul, or restore them with their own tools.

// storeTools returns the binaries that the tests' user may be unable to reach where they were built.
func storeTools() (paths []string) {
	if os.Getenv("REGENT_TEST_ALL") == "" {
		return nil
	}
	if etcd, err := etcdtest.Find(etcdtest.V37); err == nil {
		paths = append(paths, etcd, filepath.Join(filepath.Dir(etcd), "etcdutl"))
	}
	if consul, err := consultest.Find(); err == nil {
		paths = append(paths, consul)
	}
	return paths
}

// onEachStore plays a story on etcd and on Consul, whose shortest ttl is 20 s.
func onEachStore(t *testing.T, o sandbox.Options, story func(*cluster)) {
	testset.OnlyAll(t)
	need(t)
	t.Run("etcd", func(t *testing.T) {
		story(start(t, testbed.Options{Store: sandbox.Etcd3Store, Server: etcdtest.Binary(t, etcdtest.V37), Cluster: o}))
	})
	t.Run("consul", func(t *testing.T) {
		o.TTL, o.LoopWait, o.RetryTimeout = 20*time.Second, time.Second, 3*time.Second
		story(start(t, testbed.Options{Store: sandbox.ConsulStore, Server: consultest.Binary(t), Cluster: o}))
	})
}

func (c *cluster) store() *sandbox.StoreServer { return c.site.Stores.Members[0] }

// backUpStore returns a function that restores the backup, while the server is down. etcd's revision is raised as its
// manual advises.
func (c *cluster) backUpStore() (restore func()) {
	file := filepath.Join(pgtest.SocketDir(c.T), "snapshot")
	c.goesOn(c.Leader) // etcd writes its database in batches
	c.Must(c.store().Snapshot(c.Ctx, file))
	return func() {
		var links []*testbed.Link // Consul restores only while it runs, and would serve its current keys until then
		for _, n := range c.Nodes() {
			links = append(links, c.cut(testbed.Partition{Hosts: []string{n.Name()}, Traffic: testbed.Store}))
		}
		c.Must(c.store().RestoreSnapshot(c.Ctx, file, "--bump-revision", "1000000000", "--mark-compacted"))
		for _, link := range links {
			c.Must(link.Heal())
		}
	}
}

// emptyStore replaces the server by one without data.
func (c *cluster) emptyStore() {
	c.Must(c.store().Kill())
	c.Must(c.store().Restore(""))
	c.Must(c.store().Start())
}

// The host of the store and of the asynchronous standby is rebuilt, and both return empty.
func TestARebuiltHostCreatesNoSecondCluster(t *testing.T) {
	onEachStore(t, sandbox.Options{}, func(c *cluster) {
		_, _, rebuilt := c.roles()
		system := c.view().Initialize.SystemID
		c.kill(rebuilt)
		c.Must(c.store().Kill())
		for _, dir := range []string{rebuilt.DataDir(), rebuilt.JournalDir()} {
			c.Must(os.RemoveAll(dir))
		}
		c.Await("the primary steps down", c.nobodyServes)
		c.Must(c.store().Restore(""))
		c.Must(c.store().Start())
		c.Must(rebuilt.PowerOn())
		c.Await("the store has a cluster", func() bool { return c.view().Initialize.SystemID.Valid() })
		if now := c.view().Initialize.SystemID; now != system {
			c.T.Fatalf("the store has the cluster %s in place of %s", now, system)
		}
		c.lostNothing()
	})
}

// The backup's leader key is on the lease of a member that has handed over since, and now lacks rows.
func TestARestoredLeaderKeyIsNoHandOver(t *testing.T) {
	onEachStore(t, sandbox.Options{}, func(c *cluster) {
		old, next, third := c.roles()
		restore := c.backUpStore()
		_, err := old.Switchover(c.Ctx, old.Name(), next.Name())
		c.Must(err)
		c.whole()
		link := c.cut(testbed.Partition{Hosts: []string{old.Name()}, Others: []string{next.Name()}})
		c.awaitNamed(third)
		c.goesOn(next)
		c.Must(c.store().Kill())
		c.kill(next)
		c.Must(link.Heal())
		restore()
		c.throughout(2*c.TTL(), "nobody leads", c.nobodyServes)
		c.Must(next.PowerOn())
		c.lostNothing()
	})
}

// The backup's sync key names a member that has been down since. The one that replaced it is up, with every row.
func TestARestoreIsNoticedAtAnyRevision(t *testing.T) {
	onEachStore(t, sandbox.Options{}, func(c *cluster) {
		leader, stale, third := c.roles()
		restore := c.backUpStore()
		c.kill(stale)
		c.awaitNamed(third)
		c.goesOn(leader)
		c.Must(c.store().Kill())
		c.kill(leader)
		restore()
		c.Must(stale.PowerOn())
		c.Await("the store is marked as behind", func() bool {
			if !c.nobodyServes() {
				c.T.Fatal("a member leads by the backup's sync key")
			}
			return c.view().Term.Behind
		})
		c.awaitWords(third, leader.Name()+" has not reported its WAL position", "why")
		c.throughout(3*time.Second, "nobody leads", c.nobodyServes)
		c.Must(leader.PowerOn())
		c.lostNothing()
	})
}

// longestPause is the longest time between two rows that any members have acknowledged.
func (c *cluster) longestPause() (longest time.Duration) {
	var times []time.Duration
	for _, w := range c.writers {
		for _, ack := range w.Log().Acks {
			times = append(times, ack.Acked)
		}
	}
	slices.Sort(times)
	for i := 1; i < len(times); i++ {
		longest = max(longest, times[i]-times[i-1])
	}
	return longest
}

func TestAnEmptiedStoreCostsNoRowAndAtMostATTL(t *testing.T) {
	onEachStore(t, sandbox.Options{TTL: 10 * time.Second, LoopWait: time.Second, RetryTimeout: 3 * time.Second}, func(c *cluster) {
		c.outlastsEmptiedStore()
	})
}

func (c *cluster) outlastsEmptiedStore() {
	c.emptyStore()
	c.Await("the keys are rebuilt", func() bool { v := c.view(); return v.Leader.Locked() && v.Term.Number > 0 && !v.Term.Behind })
	c.lostNothing()
	pause := c.longestPause()
	c.T.Logf("no writes for %s, at a ttl of %s", pause, c.TTL())
	if testset.Timed() && pause > c.TTL() {
		c.T.Error("that is more than a ttl")
	}
	old, next, _ := c.roles()
	_, err := old.Switchover(c.Ctx, old.Name(), next.Name())
	c.Must(err)
	c.lostNothing()
}

// The new server's index stays below what the agents have seen.
func TestAConsulThatHasRunForLongIsEmptied(t *testing.T) {
	testset.OnlyAll(t)
	need(t)
	o := sandbox.Options{TTL: 20 * time.Second, LoopWait: time.Second, RetryTimeout: 3 * time.Second}
	c := start(t, testbed.Options{Store: sandbox.ConsulStore, Server: consultest.Binary(t), Cluster: o}, func(c *cluster) {
		c.Must(c.store().Await(c.Ctx))
		c.Must(c.Nodes()[0].AmendConfig("consul:\n", "consul:\n  consistency: stale\n"))
		for range 3000 {
			req, err := http.NewRequestWithContext(c.Ctx, http.MethodPut, "http://"+c.store().Addr()+"/v1/kv/other", nil)
			c.Must(err)
			resp, err := http.DefaultClient.Do(req)
			c.Must(err)
			c.Must(resp.Body.Close())
		}
	})
	c.outlastsEmptiedStore()
}

// The backup has the system identifier of data that no longer exists.
func TestTheStoreIsRestoredToBeforeAMajorUpgrade(t *testing.T) {
	testset.OnlyAll(t)
	c := start(t, onEtcd(t, sandbox.Options{Nodes: 2, TTL: 10 * time.Second, LoopWait: time.Second, RetryTimeout: 3 * time.Second}))
	backup := filepath.Join(pgtest.SocketDir(t), "backup")
	c.Must(c.store().Kill())
	c.Must(c.store().Save(backup))
	c.Must(c.store().Start())
	c.whole()
	c.stopWriters()
	c.regent(c.Leader, "pg-upgrade", "--to-bin", pgtest.BinDirOf(t, 17), "--force")
	c.whole()
	c.regent(c.Leader, "pg-upgrade", "--finish", "--force")
	c.whole()
	system := c.view().Initialize.SystemID
	c.Must(c.store().Kill())
	c.Must(c.store().Restore(backup))
	c.Must(c.store().Start())
	c.Await("the keys are rebuilt", func() bool {
		v := c.view()
		return v.Initialize.SystemID == system && v.Leader.Locked() && !v.Term.Behind
	})
	c.whole()
	c.hasAllRows(c.Leader)
}

func TestFailsafeModeOutlastsARestartedStandbyAndAnEmptiedStore(t *testing.T) {
	o := sandbox.Options{Nodes: 2, Shared: "failsafe_mode: true", TTL: 10 * time.Second, LoopWait: time.Second, RetryTimeout: 3 * time.Second}
	onEachStore(t, o, func(c *cluster) {
		leader, named, _ := c.roles()
		pid, _ := leader.PostmasterPID()
		c.Await("the failsafe key names both", func() bool { return len(c.view().Failsafe.Members) == 2 })
		link := c.cut(testbed.Partition{Hosts: []string{leader.Name()}, Traffic: testbed.Store})
		c.Await("the leader key expires", func() bool { v := c.view(); return v.Revision != 0 && !v.Leader.Locked() })
		c.Must(named.KillPostmaster())
		c.goesOn(leader)
		c.emptyStore()
		c.Must(link.Heal())
		c.Await("the keys are rebuilt", func() bool { v := c.view(); return len(v.Failsafe.Members) == 2 && !v.Term.Behind })
		c.lostNothing()
		if now, _ := leader.PostmasterPID(); now != pid {
			c.T.Error("the primary was stopped")
		}
	})
}

// All hosts are down. The leader is restored from a base backup, and started by hand before any agent.
func TestABackupThatIsStartedByHandDoesNotLead(t *testing.T) {
	testset.OnlyAll(t)
	c := start(t, onEtcd(t, sandbox.Options{}))
	leader, named, _ := c.roles()
	backup := filepath.Join(pgtest.SocketDir(t), "backup")
	c.run(pgtest.BinDir(t)+"/pg_basebackup", "-d", leader.DSN(), "-D", backup, "-c", "fast")
	c.goesOn(leader)
	c.stopWriters() // rows that a server without an agent accepts are the operator's own risk
	c.kill(c.Nodes()...)
	c.Await("the lease is over", func() bool { v := c.view(); return v.Revision != 0 && !v.Leader.Locked() })
	c.Must(os.RemoveAll(leader.DataDir()))
	c.Must(os.Rename(backup, leader.DataDir()))
	byHand := exec.CommandContext(c.Ctx, pgtest.BinDir(t)+"/pg_ctl", "start", "-D", leader.DataDir(), "-l", backup+".log")
	c.Must(leader.Machine().Start(byHand))
	c.Must(byHand.Wait())
	c.Must(c.PowerOn())
	c.Await("a standby leads", func() bool { return c.serves(named) })
	c.hasAllRows(named)
	c.awaitWords(leader, "Success", "reinit", "demo", leader.Name(), "--force") // its server has written WAL of its own
	c.whole()
}
