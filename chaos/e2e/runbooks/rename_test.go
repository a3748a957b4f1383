package runbooks

import (
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
)

func (c *cluster) rename(n *sandbox.Node) {
	c.T.Helper()
	c.renamed[n] = "new_" + n.Name()
	c.Must(n.AmendConfig("\nname: "+n.Name()+"\n", "\nname: "+c.name(n)+"\n"))
}

func TestRenameOfEachMemberAsAStandby(t *testing.T) {
	onUsedCluster(t, func(c *cluster) {
		for range c.Nodes() {
			c.Must(c.standby.StopAgent(c.Ctx))
			c.rename(c.standby)
			c.startStandby()
			c.switchOver()
		}
	})
}

func TestRenameOfAllMembersInMaintenanceMode(t *testing.T) {
	onUsedCluster(t, func(c *cluster) {
		started := c.SQL(c.primary, startTime)
		c.ctl("pause", "--wait", c.scope)
		c.stopAgents()
		c.rename(c.primary)
		c.rename(c.standby)
		c.Must(c.PowerOn())
		c.awaitCheck(c.primary, "/leader") // when the lease of the old name has ended
		c.ctl("resume", "--wait", c.scope)
		c.awaitStandby()
		c.Answers(c.primary, startTime, started)
	})
}

func (c *cluster) renameCluster() {
	c.T.Helper()
	c.ctl("remove", c.scope)
	for _, n := range c.Nodes() {
		c.Must(n.AmendConfig("scope: "+c.scope, "scope: renamed"))
	}
	c.scope = "renamed"
}

func TestRenameOfAStoppedCluster(t *testing.T) {
	onUsedCluster(t, func(c *cluster) {
		c.setWorkMem()
		c.stopAgents()
		c.renameCluster()
		c.startPrimary()
		c.startStandby()
		c.awaitWorkMem()
	})
}

func TestRenameOfAClusterInMaintenanceMode(t *testing.T) {
	onUsedCluster(t, func(c *cluster) {
		started := c.SQL(c.primary, startTime)
		c.ctl("pause", "--wait", c.scope)
		c.stopAgents()
		c.renameCluster()
		c.startPrimary()
		c.awaitCheck(c.primary, "/leader")
		c.Must(c.standby.PowerOn())
		c.awaitCheck(c.standby, "/replica")
		c.ctl("resume", "--wait", c.scope)
		c.awaitStandby()
		c.Answers(c.primary, startTime, started)
	})
}
