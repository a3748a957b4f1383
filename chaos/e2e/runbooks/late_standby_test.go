package runbooks

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
)

func TestARebootedPrimaryDoesNotWaitForAStandbyThatIsBeingCopied(t *testing.T) {
	inModes(t, 2, "asynchronous", func(c *cluster) {
		c.startPrimary()
		c.Must(c.standby.AmendConfig("\npostgresql:\n", "\npostgresql:\n  basebackup: [max-rate: 32k]\n"))
		c.Must(c.standby.PowerOn())
		c.Answers(c.primary, "SELECT count(*) FROM pg_stat_replication WHERE state = 'backup'", "1")
		c.Within(stepTimeout, "the copy is published", func(context.Context) error {
			if !strings.Contains(c.ctl("list"), "creating replica") {
				return errors.New("not yet")
			}
			return nil
		})
		c.Must(c.primary.KillNode())
		c.deleteKeys("leader") // as after a reboot that takes longer than the ttl
		c.startPrimary()
		log, err := os.ReadFile(c.primary.LogFile())
		c.Must(err)
		if strings.Contains(string(log), "waiting for it until") {
			c.T.Errorf("it has waited:\n%s", c.primary.Tail(30))
		}
	})
}

// The slot of the member that has left shows when member_slots_ttl is over.
func TestAStandbyThatCannotLogInKeepsItsSlot(t *testing.T) {
	inModes(t, 3, "asynchronous", func(c *cluster) {
		leaving := c.Nodes()[2]
		c.startPrimary()
		c.Must(c.primary.PatchConfig(c.Ctx, `{"member_slots_ttl": 61}`))
		c.startStandby()
		role := c.SQL(c.primary, "SELECT min(usename) FROM pg_stat_replication")
		c.Must(leaving.PowerOn())
		c.Answers(c.primary, "SELECT count(*) FROM pg_replication_slots WHERE active AND NOT temporary", "2")
		c.awaitCheck(leaving, "/replica")
		c.SQL(c.primary, "ALTER ROLE "+role+" NOLOGIN")
		c.SQL(c.primary, "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_replication")
		c.Answers(c.primary, "SELECT count(*) FROM pg_replication_slots WHERE active", "0")
		position := "SELECT restart_lsn FROM pg_replication_slots WHERE slot_name = '" + c.standby.Name() + "'"
		before := c.SQL(c.primary, position)
		c.SQL(c.primary, createRows+"; SELECT pg_switch_wal(); CHECKPOINT")
		c.Must(leaving.StopAgent(c.Ctx))
		c.Answers(c.primary, "SELECT count(*) FROM pg_replication_slots WHERE slot_name = '"+leaving.Name()+"'", "0")
		if after := c.SQL(c.primary, position); after != before {
			c.T.Errorf("the slot was at %s, and is at %s", before, after)
		}
		c.SQL(c.primary, "ALTER ROLE "+role+" LOGIN")
		c.Answers(c.standby, allRows, "kept")
	})
}
