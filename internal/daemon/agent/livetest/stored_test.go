package livetest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/embedded"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/lab/sandbox"
	"github.com/pgregent/regent/internal/lab/testset"
)

// withStore hands a client of the cluster's store to use.
func (c *cluster) withStore(use func(dcs.Store) error) {
	c.t.Helper()
	local, err := config.Load(c.primary.ConfigFile(), nil)
	c.must(err)
	store, err := embedded.Dial(c.ctx, embedded.ClientConfig{
		Addrs: []string{local.Raft.SelfAddr.String()}, Cluster: dcs.BasePath(local.Namespace, local.Scope), Secret: c.Password(),
	})
	c.must(err)
	defer func() { c.must(store.Close()) }()
	c.must(use(store))
}

func (c *cluster) hasKey(key string) (there bool) {
	c.t.Helper()
	c.withStore(func(store dcs.Store) error {
		v, err := store.View(c.ctx, dcs.Linearizable)
		_, there = v.Get(key)
		return err
	})
	return there
}

// put writes keys into the store, as another program or an earlier release might have.
func (c *cluster) put(values map[string]string) {
	c.t.Helper()
	for _, n := range c.Nodes() { // these configurations drop the setting, and a killed server would then leak shared memory
		c.exec(n, "ALTER SYSTEM SET dynamic_shared_memory_type = mmap")
	}
	for key, value := range values {
		c.withStore(func(store dcs.Store) error {
			_, err := store.Commit(c.ctx, dcs.Txn{Writes: []dcs.Write{dcs.Put(key, []byte(value))}})
			return err
		})
	}
}

// awaitInvalidConfig waits until all agents run, and report that they can't apply the dynamic configuration.
func (c *cluster) awaitInvalidConfig() {
	c.t.Helper()
	for _, n := range c.Nodes() {
		c.await(n.Name()+" stands aside", func() bool {
			out, _ := c.try(n, "why", "--details")
			return strings.Contains(out, "it can't apply the dynamic configuration")
		})
	}
}

// Synchronous mode is not in the members' files, so an agent that went by bootstrap.dcs would end it.
func TestAgentsStartUnderAnInvalidConfigurationAndItIsRepaired(t *testing.T) {
	for name, row := range map[string]struct {
		stored map[string]string
		repair []string
	}{
		"a misspelt mode": {
			map[string]string{dcs.KeyConfig: `{"ttl":10,"loop_wait":1,"retry_timeout":3,"synchronous_mode":"qourum","standby_cluster":7}`},
			[]string{"-s", "synchronous_mode=on", "-s", "standby_cluster=null"},
		},
		"no JSON": {map[string]string{
			dcs.KeyConfig: `{"ttl":`, dcs.KeyHistory: "\xff", dcs.KeyStatus: "[7]", dcs.KeyFailover: "{", dcs.KeyFailsafe: "7", "members/ghost": "[",
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			if row.repair == nil {
				testset.OnlyAll(t)
			}
			c := start(t, sandbox.Options{Nodes: 2})
			leader, standby := c.primary, c.standbys()[0]
			c.must(leader.PatchConfig(c.ctx, `{"synchronous_mode":true}`))
			_, err := c.AwaitSyncStandby(c.ctx)
			c.must(err)
			w := c.write()
			c.put(row.stored)
			c.await("the leader notices", func() bool { return strings.Contains(leader.Tail(200), "can't be applied") })

			t.Log("the leader's agent is killed, and the next one keeps its primary and synchronous mode")
			c.must(leader.KillAgent())
			c.await("the next agent notices", func() bool {
				runs := strings.Split(leader.Tail(1000), "agent started")
				return len(runs) > 2 && strings.Contains(runs[2], "can't be applied")
			})
			c.whole()
			w.keepsWriting()
			if c.primary != leader || !c.hasKey(dcs.KeySync) {
				t.Errorf("%s leads, or the sync key is gone", c.primary.Name())
			}

			t.Log("all agents are restarted")
			for _, n := range []*sandbox.Node{leader, standby} {
				c.must(n.StopAgent(c.ctx))
			}
			c.must(leader.PowerOn())
			c.must(standby.PowerOn())
			if row.repair != nil { // a standby cluster may have been meant, so nobody is promoted
				c.awaitInvalidConfig()
			} else {
				c.whole()
				if out, err := c.try(leader, "edit-config", "--force", "-s", "ttl=10"); err == nil || !strings.Contains(out, "--replace") {
					t.Errorf("a part of it was changed: %v\n%s", err, out)
				}
				row.repair = []string{"--replace", filepath.Join(leader.DataDir(), "patroni.dynamic.json")}
			}
			if cached, err := os.ReadFile(filepath.Join(leader.DataDir(), "patroni.dynamic.json")); !strings.Contains(string(cached),
				`"synchronous_mode": true`) {
				t.Errorf("the last valid configuration was not kept: %s, %v", cached, err)
			}
			c.regent("Configuration changed", append([]string{"edit-config", "--force"}, row.repair...)...)
			c.whole()
			_, err = c.AwaitSyncStandby(c.ctx)
			c.must(err)
			w.lostNothing(c.primary)
		})
	}
}

func TestNoStoredConfigurationWeakensThePrimary(t *testing.T) {
	testset.OnlyAll(t)
	c := start(t, sandbox.Options{Nodes: 2})
	leader, standby := c.primary, c.standbys()[0]
	local, err := config.Load(leader.ConfigFile(), nil)
	c.must(err)
	const timings = `{"ttl":10,"loop_wait":1,"retry_timeout":3,`
	large := timings + `"synchronous_mode":true,"synchronous_mode_strict":true,"postgresql":{"parameters":{"archive_command":"true kept"}},"notes":{`
	for i := range 1200 {
		large += fmt.Sprintf(`"k%d":1,`, i)
	}
	c.put(map[string]string{dcs.KeyConfig: large + `"z":1}}`})
	_, err = c.AwaitSyncStandby(c.ctx)
	c.must(err)
	c.must(leader.PatchConfig(c.ctx, `{"notes":{"z":2}}`))
	c.regent("is now regent version", "upgrade", leader.ConfigFile())
	c.whole()
	w := c.write()
	asItWas := func() {
		t.Helper()
		w.keepsWriting()
		if !c.holds(leader, `SELECT EXISTS (SELECT FROM pg_stat_replication WHERE sync_state = 'sync') AND
			EXISTS (SELECT FROM pg_file_settings WHERE name = 'archive_command' AND setting = 'true kept')`) {
			t.Error("the primary has lost its synchronous standby or its archive_command")
		}
	}
	asItWas()

	t.Log("an invalid configuration replaces it, and the agent is not upgraded")
	c.put(map[string]string{dcs.KeyConfig: timings + `"synchronous_mode":"qourum"}`})
	c.await("the standby is tagged nofailover", func() bool {
		out, _ := c.try(leader, "list", "--extended")
		return strings.Count(out, "nofailover") >= 2
	})
	if out, err := c.try(leader, "upgrade", leader.ConfigFile()); err == nil || !strings.Contains(out, "qourum is not a valid mode") {
		t.Errorf("upgrade: %v\n%s", err, out)
	}
	asItWas()

	t.Log("the cluster is stopped, and the leader comes back without its journal and patroni.dynamic.json")
	c.must(leader.StopAgent(c.ctx))
	c.must(standby.StopAgent(c.ctx))
	c.must(os.RemoveAll(local.Regent.JournalDir))
	c.must(os.Remove(filepath.Join(leader.DataDir(), "patroni.dynamic.json")))
	c.must(leader.PowerOn())
	c.must(standby.PowerOn())
	c.whole()
	_, err = c.AwaitSyncStandby(c.ctx)
	c.must(err)
	asItWas()
	w.lostNothing(leader)
}
