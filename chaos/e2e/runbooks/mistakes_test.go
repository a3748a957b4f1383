package runbooks

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
)

// onRegent plays steps that give Patroni two primaries, or none.
func onRegent(t *testing.T, steps func(*cluster)) {
	if *patroni != "" {
		t.Skip("Patroni does not guarantee this")
	}
	onUsedCluster(t, steps)
}

func (c *cluster) awaitFailover() {
	c.T.Helper()
	c.primary, c.standby = c.standby, c.primary
	c.awaitPrimary()
}

func TestAFormerPrimaryThatIsStartedByHandIsAStandby(t *testing.T) {
	onRegent(t, func(c *cluster) {
		for _, end := range []func(*sandbox.Node) error{
			(*sandbox.Node).KillAgent,
			func(n *sandbox.Node) error { return errors.Join(n.KillAgent(), n.KillPostmaster()) },
			func(n *sandbox.Node) error { return n.StopAgent(c.Ctx) },
		} {
			c.primary.PowerOff()
			c.Must(end(c.primary))
			c.awaitFailover()
			c.startByHand(c.standby, "")
			if c.SQL(c.standby, "SELECT pg_is_in_recovery()") != "t" {
				c.T.Fatal("there are two primaries")
			}
			c.startStandby()
		}
		c.stopAgents()
		c.startByHand(c.primary, "")
		c.Answers(c.primary, "SELECT pg_is_in_recovery()", "f") // it was the last to stop
		c.stopByHand(c.primary)
		c.startPrimary()
		c.startStandby()
	})
}

func TestPgCtlStopsAndRestartsServersUnderTheirAgents(t *testing.T) {
	onRegent(t, func(c *cluster) {
		for _, command := range [][]string{{"stop", "-m", "immediate"}, {"stop", "-m", "fast"}, {"restart", "-l", os.DevNull}} {
			for _, n := range []*sandbox.Node{c.primary, c.standby} {
				c.pg("pg_ctl", append(command, "-t", "20", "-D", n.DataDir())...)
				c.Answers(c.primary, "SELECT pg_is_in_recovery()", "f")
				c.Answers(c.standby, "SELECT max(status) FROM pg_stat_wal_receiver", "streaming")
			}
		}
	})
}

func TestResumeRightAfterAPromotionByHand(t *testing.T) {
	onRegent(t, func(c *cluster) {
		const started = "SELECT pg_postmaster_start_time()::text"
		c.ctl("pause", "--wait", c.scope)
		c.primary.PowerOff()
		c.Must(c.primary.KillNode())
		c.pg("pg_ctl", "promote", "-D", c.standby.DataDir())
		before := c.SQL(c.standby, started)
		c.T.Log(c.ctl("resume", "--wait", c.scope))
		c.awaitFailover()
		if c.SQL(c.primary, started) != before {
			c.T.Fatal("the only primary was stopped")
		}
		c.startStandby()
	})
}

// A test can't stop a clock. But to the frozen leader it is the same if its keys go while its lease still has minutes.
func TestAResumedPrimaryIsToldOfItsSuccessor(t *testing.T) {
	onRegent(t, func(c *cluster) {
		c.Must(c.primary.PatchConfig(c.Ctx, `{"ttl": 300, "regent": {"takeover_after": 200}}`))
		c.switchOver() // to a lease of that ttl
		frozen, err := c.primary.Freeze(sandbox.Whole)
		c.Must(err)
		defer frozen.Thaw()
		c.etcd.Kill(0) // or the news would wait in the socket of its watch
		c.Must(c.etcd.Run(0))
		_, err = c.etcd.Leader(c.Ctx)
		c.Must(err)
		c.deleteKeys("members/" + c.primary.Name())
		c.deleteKeys("leader")
		c.awaitFailover()
		c.etcd.Kill(0)
		frozen.Thaw()
		thawed := time.Now()
		c.Within(stepTimeout, "the former primary stops", func(ctx context.Context) error {
			if answer, _ := c.standby.Ask(ctx, "SELECT pg_is_in_recovery()"); answer == "f" {
				return errors.New("it is still a primary")
			}
			return nil
		})
		c.T.Log("it stopped within", time.Since(thawed))
		c.Must(c.etcd.Run(0))
	})
}
