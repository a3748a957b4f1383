package runbooks

import (
	"fmt"
	"path/filepath"
	"testing"
)

const startTime = "SELECT pg_postmaster_start_time()"

// startStandalone runs a primary that no agent has seen.
func (c *cluster) startStandalone() {
	c.T.Helper()
	c.initdb(c.primary.DataDir())
	c.appendTo(filepath.Join(c.primary.DataDir(), "postgresql.conf"), "shared_buffers = 16MB\ndynamic_shared_memory_type = mmap\n")
	c.startByHand(c.primary, "")
	c.SQL(c.primary, fmt.Sprintf("ALTER USER postgres PASSWORD '%[1]s'; CREATE USER replicator REPLICATION PASSWORD '%[1]s'", c.Password()))
	c.SQL(c.primary, createRows)
}

// Patroni's manual. The standby's slot is permanent until the agents have made their own.
func TestAdoptionOfRunningServers(t *testing.T) {
	inBothModes(t, func(c *cluster) {
		c.startStandalone()
		c.baseBackup(c.primary, c.standby.DataDir(), "--write-recovery-conf", "--create-slot", "--slot=original")
		c.startByHand(c.standby, "")
		started := c.SQL(c.primary, startTime)
		c.Must(c.primary.AmendConfig("  dcs:\n", "  dcs:\n    slots: {original: {type: physical}}\n"))
		c.startPrimary()
		c.startStandby()
		c.Answers(c.primary, startTime, started)
		c.Within(stepTimeout, "restart of the standby", c.standby.RestartPostgres)
		c.Within(stepTimeout, "restart of the primary", c.primary.RestartPostgres)
		c.ctl("edit-config", c.scope, "--force", "-s", "slots=null")
		c.Answers(c.primary, "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'original'", "0")
		c.mustWork()
	})
}

func TestAdoptionOfAStoppedServerAsInAutobase(t *testing.T) {
	inBothModes(t, func(c *cluster) {
		c.startStandalone()
		c.stopByHand(c.primary)
		c.startPrimary()
		c.startStandby()
		c.mustWork()
	})
}
