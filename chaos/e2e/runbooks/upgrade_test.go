package runbooks

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// pgUpgrade upgrades the stopped primary, and names the new binaries in all files. The old data moves to DATA_DIR.old.
func (c *cluster) pgUpgrade() {
	c.T.Helper()
	oldBin, data := c.bin, c.primary.DataDir()
	c.bin = pgtest.BinDirOf(c.T, 17)
	c.initdb(data + ".new")
	c.pg("pg_upgrade", "--link", "--no-sync", "-U", "postgres", "-b", oldBin, "-B", c.bin, "-d", data, "-D", data+".new")
	c.run("", "cp", filepath.Join(data, "pg_hba.conf"), data+".new")
	c.Must(os.Rename(data, data+".old"))
	c.Must(os.Rename(data+".new", data))
	for _, n := range c.Nodes() {
		c.Must(n.AmendConfig("bin_dir: "+oldBin, "bin_dir: "+c.bin))
	}
}

// copyToStandby has the result of the rsync in pg_upgrade's manual.
func (c *cluster) copyToStandby() {
	c.T.Helper()
	c.Must(os.Rename(c.standby.DataDir(), c.standby.DataDir()+".old"))
	c.run("", "cp", "-a", c.primary.DataDir(), c.standby.DataDir())
}

// Patroni's manual. All other keys stay, and describe the old data.
func TestUpgradeWithTheInitializeKeyDeleted(t *testing.T) {
	onUsedCluster(t, func(c *cluster) {
		c.stopAgents()
		c.pgUpgrade()
		c.deleteKeys("initialize")
		c.startPrimary()
		c.Must(os.RemoveAll(c.standby.DataDir()))
		c.startStandby()
	})
}

// The manual gives no order for stopping the agents. The standby takes over here, so synchronous mode needs the
// operator's word that the upgraded member may lead.
func TestUpgradeOfAPrimaryThatWasStoppedFirst(t *testing.T) {
	onUsedCluster(t, func(c *cluster) {
		c.Must(c.primary.StopAgent(c.Ctx))
		c.Answers(c.standby, "SELECT pg_is_in_recovery()", "f") // the health check passes during the promotion already
		c.Must(c.standby.StopAgent(c.Ctx))
		c.pgUpgrade()
		c.deleteKeys("initialize")
		c.Must(os.RemoveAll(c.standby.DataDir()))
		c.Must(c.primary.PowerOn())
		c.awaitListed("running")
		c.Must(c.standby.PowerOn())
		c.awaitListed(c.standby.Name())
		if c.Synchronous() {
			c.ctl("failover", c.scope, "--candidate", c.primary.Name(), "--force")
		}
		c.awaitPrimary()
	})
}

// The other way of Patroni's manual. The operator doesn't wait for the primary before starting the empty standby.
func TestUpgradeWithTheClusterRemoved(t *testing.T) {
	onUsedCluster(t, func(c *cluster) {
		c.setWorkMem()
		c.stopAgents()
		c.pgUpgrade()
		c.ctl("remove", c.scope)
		c.run("", "cp", dynamicFile(c.primary.DataDir()+".old"), c.primary.DataDir())
		c.Must(os.RemoveAll(c.standby.DataDir()))
		c.Must(c.primary.PowerOn())
		c.awaitCheck(c.primary, "/health")
		c.startStandby()
		c.awaitWorkMem()
	})
}

// setWorkMem makes the dynamic configuration differ from bootstrap.dcs.
func (c *cluster) setWorkMem() {
	c.T.Helper()
	c.Must(c.primary.PatchConfig(c.Ctx, `{"postgresql": {"parameters": {"work_mem": "7MB"}}}`))
	c.awaitWorkMem()
}

func (c *cluster) awaitWorkMem() {
	c.T.Helper()
	for _, n := range c.Nodes() {
		c.Answers(n, "SHOW work_mem", "7MB")
	}
}

// stopForAutobase is how autobase begins an upgrade.
func (c *cluster) stopForAutobase() {
	c.T.Helper()
	for _, n := range c.Nodes() {
		c.Must(os.RemoveAll(dynamicFile(n.DataDir())))
	}
	c.ctl("pause", "--wait", c.scope)
	c.stopAgents()
	c.Within(stepTimeout, "no member is listed", func(context.Context) error {
		if list := c.ctl("list", "-f", "json"); list != "[]" {
			return fmt.Errorf("the list is %s", list)
		}
		return nil
	})
	c.stopByHand(c.primary)
	c.stopByHand(c.standby)
}

func TestUpgradeAsInAutobase(t *testing.T) {
	onUsedCluster(t, func(c *cluster) {
		c.stopForAutobase()
		c.pgUpgrade()
		c.copyToStandby()
		for _, n := range c.Nodes() { // autobase changes data_dir, and the agent's files are beside that by default
			c.Must(os.RemoveAll(n.JournalDir()))
		}
		c.ctl("remove", c.scope)
		c.startPrimary()
		c.startStandby()
	})
}

func TestUpgradeRolledBackAsInAutobase(t *testing.T) {
	onUsedCluster(t, func(c *cluster) {
		c.stopForAutobase()
		c.Must(c.primary.PowerOn())
		c.awaitListed("stopped")
		c.ctl("resume", "--wait", c.scope)
		c.awaitPrimary()
		c.startStandby()
	})
}

// Spilo exchanges the data under running agents, and works on the new primary before it ends maintenance mode. The
// standby's copy has no WAL.
func TestUpgradeAsInSpilo(t *testing.T) {
	onUsedCluster(t, func(c *cluster) {
		c.ctl("pause", "--wait", c.scope)
		c.stopByHand(c.primary)
		c.pgUpgrade()
		c.stopByHand(c.standby)
		c.copyToStandby()
		c.run("", "find", filepath.Join(c.standby.DataDir(), "pg_wal"), "-mindepth", "1", "-delete")
		c.deleteKeys("initialize")
		c.killAndStartAgent(c.primary)
		c.Within(stepTimeout, "restart", c.primary.RestartPostgres)
		c.SQL(c.primary, "SET synchronous_commit = local; ANALYZE t")
		c.killAndStartAgent(c.standby)
		c.ctl("resume", "--wait", c.scope)
		c.awaitPrimary()
	})
}

func (c *cluster) killAndStartAgent(n *sandbox.Node) {
	c.T.Helper()
	n.PowerOff()
	c.Must(n.KillAgent())
	c.Must(n.AwaitAgentEnd(c.Ctx))
	c.Must(n.PowerOn())
	c.awaitCheck(n, "/liveness")
}
