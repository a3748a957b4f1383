package runbooks

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
)

// moveAway gives a member other ports for PostgreSQL and the REST API. It returns a function that gives it back those
// at which the sandbox reaches it, and the new port of PostgreSQL.
func (c *cluster) moveAway(n *sandbox.Node) (back func(), port int) {
	c.T.Helper()
	text, err := os.ReadFile(n.ConfigFile())
	c.Must(err)
	postgres, rest, _ := n.Ports()
	at := func(port int) string { return fmt.Sprintf(":%d\n", port) }
	port = c.freePort()
	moved := strings.NewReplacer(at(postgres), at(port), at(rest), at(c.freePort())).Replace(string(text))
	c.Must(n.AmendConfig(string(text), moved))
	return func() { c.Must(n.AmendConfig(moved, string(text))) }, port
}

func (c *cluster) awaitListed(text string) {
	c.T.Helper()
	c.Within(stepTimeout, "the list has "+text, func(context.Context) error {
		if list := c.ctl("list", "-f", "tsv"); !strings.Contains(list, text) {
			return fmt.Errorf("it is:\n%s", list)
		}
		return nil
	})
}

func TestNewAddressesForAStoppedCluster(t *testing.T) {
	onUsedCluster(t, func(c *cluster) {
		c.stopAgents()
		primaryBack, port := c.moveAway(c.primary)
		standbyBack, _ := c.moveAway(c.standby)
		c.Must(c.primary.PowerOn())
		c.awaitListed(fmt.Sprintf(":%d\tLeader\trunning", port))
		c.Must(c.standby.PowerOn())
		c.awaitListed("streaming")
		c.stopAgents()
		primaryBack()
		standbyBack()
		c.startPrimary()
		c.startStandby()
	})
}

func TestNewAddressesForThePrimaryByAReloadAndARestart(t *testing.T) {
	onUsedCluster(t, func(c *cluster) {
		apply := func(port int) {
			c.ctl("reload", c.scope, c.name(c.primary), "--force")
			c.awaitListed("\t*") // pending restart
			c.ctl("restart", c.scope, c.name(c.primary), "--force")
			c.Answers(c.standby, "SELECT sender_port FROM pg_stat_wal_receiver WHERE status = 'streaming'", fmt.Sprint(port))
		}
		back, port := c.moveAway(c.primary)
		apply(port)
		back()
		port, _, _ = c.primary.Ports()
		apply(port)
	})
}
