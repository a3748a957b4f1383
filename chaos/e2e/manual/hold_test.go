package manual

import (
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
)

// withAlteredArchive is a cluster whose latest backup has an archive_command in postgresql.auto.conf. It is held at a restore point, at
// which the table t has 1 of its 200 rows.
func withAlteredArchive(t *testing.T) *network {
	testset.OnlyAll(t)
	n := newNetwork(t)
	n.play(byHand)
	n.play("by-hand-operate#set-up-pgbackrest")
	n.roles()
	n.sql("ALTER SYSTEM SET archive_command = 'pgbackrest --stanza=shop archive-push %p'", "")
	n.play("by-hand-operate#back-up")
	n.play("by-hand-operate#new-members-from-the-backup")
	n.roles()
	n.sql(`CREATE TABLE t AS SELECT 1 AS i;
SELECT pg_create_restore_point('early');
INSERT INTO t SELECT generate_series(2, 200);`, "")
	n.say("pg1", "regent restore --to-name early --hold --force")
	n.sql("SELECT count(*) FROM t", "1")
	return n
}

// archiveHas checks the rows that a restore to the end of the archive gives.
func (n *network) archiveHas(rows string) {
	n.Helper()
	n.sql("SELECT pg_create_restore_point('x'), pg_switch_wal()", "")
	n.sql("SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name ~ 'ready'", "0")
	n.must("pg1", "! regent list | grep -i archiv", "")
	n.say("pg1", "cd /; runuser -u postgres -- regent restore --into /var/tmp/copy")
	n.must("pg1", "runuser -u postgres -- psql -h /var/tmp/copy/run -p 5433 -Atc 'SELECT count(*) FROM t'", rows)
}

func TestARevertedHoldLeavesNothingInTheArchive(t *testing.T) {
	n := withAlteredArchive(t)
	n.sql("INSERT INTO t VALUES (0); SELECT pg_switch_wal()", "")
	n.say("pg1", "regent restore --revert --force")
	n.archiveHas("200")
}

func TestBackupsWaitForTheEndOfAHold(t *testing.T) {
	n := withAlteredArchive(t)
	leader, _ := n.roles()
	n.must(leader, "! systemctl start regent-backup && journalctl -u regent-backup | grep 'being upgraded or restored'", "")
	n.say("pg1", "regent restore --open")
	n.must(leader, "systemctl start regent-backup && journalctl -u regent-backup | grep 'The backup of shop is done'", "")
	n.must(leader, "systemctl start regent-backup-overdue && journalctl -u regent-backup-overdue | grep 'No backup is needed'", "")
}

func TestTheWALOfAHoldIsArchivedAfterASwitchover(t *testing.T) {
	n := withAlteredArchive(t)
	n.roles()
	n.sql("INSERT INTO t VALUES (0); SELECT pg_switch_wal()", "")
	n.must("pg1", "regent switchover --force", "")
	n.roles()
	n.sql("INSERT INTO t VALUES (0); SELECT pg_switch_wal()", "")
	timeline := "$(" + onPrimary + " -c 'SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)')"
	const archived = "find /srv/backup/archive -name \"$(printf %08X $((0x$now - $back)))*\""
	n.say("pg1", "now="+timeline+"; for back in 0 1; do test -z \"$("+archived+")\"; done")
	n.say("pg1", "regent restore --open")
	n.must("pg1", "now="+timeline+"; for back in 0 1; do "+archived+" | grep history; done", "")
	n.archiveHas("3")
}
