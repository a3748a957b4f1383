package runbooks

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
)

func (c *cluster) backupDir() string { return filepath.Join(c.Dir(), "backup") }

// backUpAndErr takes a backup, and then archives the restore point "good" and the deletion of all rows.
func (c *cluster) backUpAndErr() {
	c.T.Helper()
	c.baseBackup(c.primary, c.backupDir(), "--wal-method=none")
	c.SQL(c.primary, "SELECT pg_create_restore_point('good')")
	// Both agents drop the target of a paused recovery, which then replays the segments that it has read ahead.
	c.SQL(c.primary, "CREATE TABLE filler AS SELECT generate_series(1, 50000)")
	c.SQL(c.primary, "DELETE FROM t")
	last := c.SQL(c.primary, "SELECT pg_walfile_name(pg_switch_wal())")
	c.Answers(c.primary, "SELECT last_archived_wal >= '"+last+"' FROM pg_stat_archiver", "t")
}

// restore leaves the data directory as pgBackRest does. action is the recovery_target_action.
func (c *cluster) restore(n *sandbox.Node, action string) {
	c.T.Helper()
	c.Must(os.RemoveAll(n.DataDir()))
	c.run("", "cp", "-a", c.backupDir(), n.DataDir())
	c.appendTo(filepath.Join(n.DataDir(), "recovery.signal"), "")
	c.appendTo(filepath.Join(n.DataDir(), "postgresql.auto.conf"), fmt.Sprintf(
		"restore_command = 'cp %s/%%f %%p'\nrecovery_target_name = good\nrecovery_target_action = %s\nrecovery_target_timeline = current\n",
		c.archive, action))
}

// recoverByHand restores the backup, and leaves the server running at the restore point.
func (c *cluster) recoverByHand(n *sandbox.Node, action string) {
	c.T.Helper()
	c.restore(n, action)
	// Patroni's postgresql.conf names the files of the backup's source, which has another path here.
	c.startByHand(n, fmt.Sprintf("--hba_file=%[1]s/pg_hba.conf --ident_file=%[1]s/pg_ident.conf", n.DataDir()))
	c.Answers(n, "SELECT CASE WHEN pg_is_in_recovery() THEN CASE WHEN pg_is_wal_replay_paused() THEN 'pause' END ELSE 'promote' END",
		action)
}

func (c *cluster) recoverAsInPigsty(action string) {
	c.T.Helper()
	c.ctl("pause", "--wait", c.scope)
	c.stopAgents()
	for _, n := range c.Nodes() {
		c.pg("pg_ctl", "stop", "-D", n.DataDir(), "-m", "immediate")
	}
	c.recoverByHand(c.standby, "pause")
	c.recoverByHand(c.primary, action)
	c.deleteKeys("")
	c.Must(os.RemoveAll(dynamicFile(c.primary.DataDir())))
	c.stopByHand(c.primary)
	c.startPrimary()
	c.Must(os.RemoveAll(dynamicFile(c.standby.DataDir())))
	c.stopByHand(c.standby)
	c.startStandby()
}

func TestRecoveryAsInPigsty(t *testing.T) {
	onUsedCluster(t, func(c *cluster) {
		c.backUpAndErr()
		c.recoverAsInPigsty("promote")
	})
}

// A playbook's primary is the one in its inventory, which a failover may have made a standby. Here its recovery also
// pauses at the target, which is PostgreSQL's default, and the agent has to promote it.
func TestRecoveryAsInPigstyOnAFormerStandby(t *testing.T) {
	onUsedCluster(t, func(c *cluster) {
		c.backUpAndErr()
		c.primary, c.standby = c.standby, c.primary
		c.recoverAsInPigsty("pause")
	})
}

// PostgreSQL would refuse this target beside any other in the backup's files, even a blank one.
func TestRecoveryWithATargetOnTheCommandLine(t *testing.T) {
	inModes(t, 2, "asynchronous", func(c *cluster) {
		c.startPrimary()
		c.SQL(c.primary, createRows)
		c.startStandby()
		c.switchOver()
		c.backUpAndErr()
		c.stopAgents()
		c.Must(os.RemoveAll(c.primary.DataDir()))
		c.run("", "cp", "-a", c.backupDir(), c.primary.DataDir())
		c.appendTo(filepath.Join(c.primary.DataDir(), "recovery.signal"), "")
		c.startByHand(c.primary, "-c recovery_target_name=good -c restore_command='cp "+c.archive+"/%f %p'")
		defer c.stopByHand(c.primary)
		c.Answers(c.primary, "SELECT pg_is_wal_replay_paused()", "t")
		c.Answers(c.primary, allRows, "kept")
	})
}

// autobase keeps the backup's patroni.dynamic.json by default, and lets every member end its own recovery.
func TestRecoveryAsInAutobase(t *testing.T) {
	onUsedCluster(t, func(c *cluster) {
		c.setWorkMem()
		c.backUpAndErr()
		c.stopAgents()
		c.ctl("remove", c.scope)
		for _, n := range []*sandbox.Node{c.standby, c.primary} {
			c.recoverByHand(n, "promote")
			c.stopByHand(n)
		}
		c.startPrimary()
		c.startStandby()
		c.awaitWorkMem()
	})
}

// Patroni's manual and Spilo recover by a bootstrap method, and so does autobase with WAL-G.
func TestRecoveryByABootstrapMethod(t *testing.T) {
	onUsedCluster(t, func(c *cluster) {
		c.backUpAndErr()
		c.stopAgents()
		c.ctl("remove", c.scope)
		for _, n := range c.Nodes() {
			c.Must(os.RemoveAll(n.DataDir()))
		}
		c.Must(c.primary.AmendConfig("bootstrap:\n", fmt.Sprintf(`bootstrap:
  method: backup
  backup:
    command: cp -aT %s %s
    no_params: true
    recovery_conf: {restore_command: cp %s/%%f %%p, recovery_target_name: good, recovery_target_action: promote}
`, c.backupDir(), c.primary.DataDir(), c.archive)))
		c.startPrimary()
		c.startStandby()
	})
}

// The agents keep running in maintenance mode, and the keys stay.
func TestRecoveryUnderPausedAgents(t *testing.T) {
	onUsedCluster(t, func(c *cluster) {
		c.backUpAndErr()
		c.ctl("pause", "--wait", c.scope)
		c.stopByHand(c.standby)
		c.stopByHand(c.primary)
		c.recoverByHand(c.primary, "promote")
		c.awaitCheck(c.primary, "/leader")
		c.ctl("resume", "--wait", c.scope)
		c.awaitPrimary()
	})
}
