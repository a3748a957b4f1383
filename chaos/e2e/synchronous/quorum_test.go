package synchronous

import (
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

func (c *cluster) awaitSlotsInUse() {
	c.T.Helper()
	c.Await("every standby streams through its slot", func() bool {
		return c.Holds(c.Leader, `SELECT count(*) = 2 FROM pg_stat_replication r JOIN pg_replication_slots s
			ON s.active_pid = r.pid AND s.slot_name = r.application_name WHERE r.state = 'streaming'`)
	})
}

func TestWALIsFetchedFromAStandbyThatMayNotLead(t *testing.T) {
	c := start(t, testbed.Options{Cluster: sandbox.Options{Shared: quorumMode}})
	leader, behind, ahead := c.roles()
	c.starve(behind)
	// A living leader would take a standby with that tag out of the quorum.
	c.kill(leader, ahead)
	file := c.Read(ahead.ConfigFile())
	c.Must(os.WriteFile(ahead.ConfigFile(), []byte(file+"tags: {nofailover: true}\n"), 0o600))
	c.Must(ahead.PowerOn())
	c.goesOn(behind)
	c.Must(os.WriteFile(ahead.ConfigFile(), []byte(file), 0o600))
	c.Must(ahead.Signal(sandbox.Agent, syscall.SIGHUP))
	c.Must(leader.PowerOn())
	c.lostNothing()
	c.awaitSlotsInUse()
}

func TestAFailoverToALaggingQuorumStandbyCatchesUpFirst(t *testing.T) {
	failOver := func(t *testing.T, dead bool) {
		testset.OnlyAll(t)
		c := start(t, testbed.Options{Cluster: sandbox.Options{
			Shared: quorumMode, TTL: 15 * time.Second, LoopWait: time.Second, RetryTimeout: 3 * time.Second,
		}}, func(c *cluster) {
			for _, n := range c.Nodes() { // or the other standby becomes leader before the operator's request
				c.Must(n.AmendConfig("    maximum_lag_on_failover:", "    regent: {takeover: lease}\n    maximum_lag_on_failover:"))
			}
		})
		leader, behind, _ := c.roles()
		c.starve(behind)
		if dead {
			c.kill(leader)
		}
		out := c.regent(behind, "failover", "--candidate", behind.Name(), "--force")
		if !strings.Contains(out, "may lack acknowledged commits") {
			t.Errorf("the command gave no warning: %s", out)
		}
		c.goesOn(behind)
		c.Must(leader.PowerOn())
		c.lostNothing()
		c.awaitSlotsInUse()
	}
	t.Run("the primary is dead", func(t *testing.T) { failOver(t, true) })
	t.Run("the primary lives", func(t *testing.T) { failOver(t, false) })
}

// Maintenance mode has left a primary without its agent. One standby can reach that primary and the other can't. The
// first one learns earlier that the mode has ended.
func TestAVoteIsNotTakenBackForAPrimaryWithoutItsAgent(t *testing.T) {
	testset.OnlyAll(t)
	c := start(t, onEtcd(t, sandbox.Options{Shared: quorumMode}))
	leader, far, near := c.roles()
	c.Must(leader.PatchConfig(c.Ctx, `{"pause": true}`))
	for _, n := range c.Nodes() {
		c.Must(n.AwaitPause(c.Ctx, true))
	}
	agent, err := leader.Freeze(sandbox.Agent)
	c.Must(err)
	c.Await("the leader key is gone", func() bool { v := c.view(); return v.Revision != 0 && !v.Leader.Locked() })
	link := c.cut(testbed.Partition{Hosts: []string{leader.Name()}, Others: []string{far.Name()}})
	late, err := far.Freeze(sandbox.Agent)
	c.Must(err)
	c.Must(near.PatchConfig(c.Ctx, `{"pause": null}`))
	c.Must(near.AwaitPause(c.Ctx, false))
	late.Thaw()
	c.throughout(3*c.TTL(), "no standby is promoted beside a primary that acknowledges", func() bool {
		if c.serves(far) || c.serves(near) {
			acked := c.writers[leader].Acked()
			c.goesOn(map[bool]*sandbox.Node{true: far, false: near}[c.serves(far)])
			return c.writers[leader].Acked() == acked
		}
		return true
	})
	t.Logf("serving: the old primary %v, the far standby %v, the near one %v", c.serves(leader), c.serves(far), c.serves(near))
	agent.Thaw()
	c.Must(link.Heal())
	c.lostNothing()
}

// The primary is back within its lease. Its only standby has voted meanwhile, and strict mode leaves the sync key as it is.
func TestAStandbyThatVotedInVainStreamsAgainInStrictMode(t *testing.T) {
	c := start(t, onEtcd(t, sandbox.Options{Shared: quorumMode, TTL: 40 * time.Second, LoopWait: time.Second, RetryTimeout: 3 * time.Second}),
		func(c *cluster) {
			for _, n := range c.Nodes() {
				c.Must(n.AmendConfig("    maximum_lag_on_failover:", "    synchronous_mode_strict: true\n    maximum_lag_on_failover:"))
			}
		})
	leader, voter, third := c.roles()
	c.kill(leader, third)
	c.awaitWords(voter, "must be detached", "why")
	c.Must(leader.PowerOn())
	c.goesOn(leader)
	c.Must(third.PowerOn())
	c.lostNothing()
}
