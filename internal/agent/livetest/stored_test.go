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
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// withStore hands a client of the cluster's store to use.
func (c *cluster) withStore(use func(dcs.Store) error) {
	c.T.Helper()
	local, err := config.Load(c.Leader.ConfigFile(), nil)
	c.Must(err)
	store, err := embedded.Dial(c.Ctx, embedded.ClientConfig{
		Addrs: []string{local.Raft.SelfAddr.String()}, Cluster: dcs.BasePath(local.Namespace, local.Scope), Secret: c.Password(),
	})
	c.Must(err)
	defer func() { c.Must(store.Close()) }()
	c.Must(use(store))
}

func (c *cluster) hasKey(key string) (there bool) {
	c.T.Helper()
	c.withStore(func(store dcs.Store) error {
		v, err := store.View(c.Ctx, dcs.Linearizable)
		_, there = v.Get(key)
		return err
	})
	return there
}

// put writes keys into the store, as another program or an earlier release might have.
func (c *cluster) put(values map[string]string) {
	c.T.Helper()
	for _, n := range c.Nodes() { // these configurations drop the setting, and a killed server would then leak shared memory
		c.exec(n, "ALTER SYSTEM SET dynamic_shared_memory_type = mmap")
	}
	for key, value := range values {
		c.withStore(func(store dcs.Store) error {
			_, err := store.Commit(c.Ctx, dcs.Txn{Writes: []dcs.Write{dcs.Put(key, []byte(value))}})
			return err
		})
	}
}

// awaitInvalidConfig waits until all agents run, and report that they can't apply the dynamic configuration.
func (c *cluster) awaitInvalidConfig() {
	c.T.Helper()
	for _, n := range c.Nodes() {
		c.Await(n.Name()+" stands aside", func() bool {
			out, _ := c.Try(n, "why", "--details")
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
			leader, standby := c.Leader, c.Standbys()[0]
			c.Must(leader.PatchConfig(c.Ctx, `{"synchronous_mode":true}`))
			_, err := c.AwaitSyncStandby(c.Ctx)
			c.Must(err)
			w := c.write()
			c.put(row.stored)
			c.Await("the leader notices", func() bool { return strings.Contains(leader.Tail(200), "can't be applied") })

			t.Log("the leader's agent is killed, and the next one keeps its primary and synchronous mode")
			c.Must(leader.KillAgent())
			c.Await("the next agent notices", func() bool {
				runs := strings.Split(leader.Tail(1000), "agent started")
				return len(runs) > 2 && strings.Contains(runs[2], "can't be applied")
			})
			c.Whole()
			w.keepsWriting()
			if c.Leader != leader || !c.hasKey(dcs.KeySync) {
				t.Errorf("%s leads, or the sync key is gone", c.Leader.Name())
			}

			t.Log("all agents are restarted")
			for _, n := range []*sandbox.Node{leader, standby} {
				c.Must(n.StopAgent(c.Ctx))
			}
			c.Must(leader.PowerOn())
			c.Must(standby.PowerOn())
			if row.repair != nil { // a standby cluster may have been meant, so nobody is promoted
				c.awaitInvalidConfig()
			} else {
				c.Whole()
				if out, err := c.Try(leader, "edit-config", "--force", "-s", "ttl=10"); err == nil || !strings.Contains(out, "--replace") {
					t.Errorf("a part of it was changed: %v\n%s", err, out)
				}
				row.repair = []string{"--replace", filepath.Join(leader.DataDir(), "patroni.dynamic.json")}
			}
			if cached, err := os.ReadFile(filepath.Join(leader.DataDir(), "patroni.dynamic.json")); !strings.Contains(string(cached),
				`"synchronous_mode": true`) {
				t.Errorf("the last valid configuration was not kept: %s, %v", cached, err)
			}
			c.Regent(c.Leader, "Configuration changed", append([]string{"edit-config", "--force"}, row.repair...)...)
			c.Whole()
			_, err = c.AwaitSyncStandby(c.Ctx)
			c.Must(err)
			w.lostNothing(c.Leader)
		})
	}
}

func TestNoStoredConfigurationWeakensThePrimary(t *testing.T) {
	testset.OnlyAll(t)
	c := start(t, sandbox.Options{Nodes: 2})
	leader, standby := c.Leader, c.Standbys()[0]
	local, err := config.Load(leader.ConfigFile(), nil)
	c.Must(err)
	const timings = `{"ttl":10,"loop_wait":1,"retry_timeout":3,`
	large := timings + `"synchronous_mode":true,"synchronous_mode_strict":true,"postgresql":{"parameters":{"archive_command":"true kept"}},"notes":{`
	for i := range 1200 {
		large += fmt.Sprintf(`"k%d":1,`, i)
	}
	c.put(map[string]string{dcs.KeyConfig: large + `"z":1}}`})
	_, err = c.AwaitSyncStandby(c.Ctx)
	c.Must(err)
	c.Must(leader.PatchConfig(c.Ctx, `{"notes":{"z":2}}`))
	c.Regent(c.Leader, "is now regent version", "upgrade", leader.ConfigFile())
	c.Whole()
	w := c.write()
	asItWas := func() {
		t.Helper()
		w.keepsWriting()
		if !c.Holds(leader, `SELECT EXISTS (SELECT FROM pg_stat_replication WHERE sync_state = 'sync') AND
			EXISTS (SELECT FROM pg_file_settings WHERE name = 'archive_command' AND setting = 'true kept')`) {
			t.Error("the primary has lost its synchronous standby or its archive_command")
		}
	}
	asItWas()

	t.Log("an invalid configuration replaces it, and the agent is not upgraded")
	c.put(map[string]string{dcs.KeyConfig: timings + `"synchronous_mode":"qourum"}`})
	c.Await("the standby is tagged nofailover", func() bool {
		out, _ := c.Try(leader, "list", "--extended")
		return strings.Count(out, "nofailover") >= 2
	})
	if out, err := c.Try(leader, "upgrade", leader.ConfigFile()); err == nil || !strings.Contains(out, "qourum is not a valid mode") {
		t.Errorf("upgrade: %v\n%s", err, out)
	}
	asItWas()

	t.Log("the cluster is stopped, and the leader comes back without its journal and patroni.dynamic.json")
	c.Must(leader.StopAgent(c.Ctx))
	c.Must(standby.StopAgent(c.Ctx))
	c.Must(os.RemoveAll(local.Regent.JournalDir))
	c.Must(os.Remove(filepath.Join(leader.DataDir(), "patroni.dynamic.json")))
	c.Must(leader.PowerOn())
	c.Must(standby.PowerOn())
	c.Whole()
	_, err = c.AwaitSyncStandby(c.Ctx)
	c.Must(err)
	asItWas()
	w.lostNothing(leader)
}
