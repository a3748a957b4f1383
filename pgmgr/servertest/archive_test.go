package servertest

import (
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// Timeline 2 was begun by a member that ended before it had archived anything, and its successor took number 3.
func TestARestoreGoesBeyondATimelineThatTheArchiveLacks(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	origin, archive, backup := archived(t)
	heir := replicaOf(t, "heir", origin)
	heir.param("archive_mode", "on")
	heir.param("archive_command", "cp %p "+archive+"/%f")
	heir.stop()
	heir.startReplica(origin).awaitStreaming(origin)
	origin.stop()
	heir.must("reserve", heir.ReserveTimelines([]events.HistoryLine{{Timeline: 1, LSN: 0xF000028, Reason: "for a moment"}}))
	if tl := heir.promote(); tl != 3 {
		t.Fatalf("timeline %d", tl)
	}
	heir.insert(5)
	heir.archiveAll(archive)
	heir.stop()

	recovery := map[string]string{"restore_command": "cp " + archive + "/%f %p"}
	n := emptyNode(t, "a").with(func(c *pgmgr.Config) {
		c.Bootstrap = pgmgr.Method{Name: "m", Command: shellScript(t, "cp -a "+backup+"/. "+c.DataDir), NoParams: true, RecoveryConf: recovery}
	})
	n.must("bootstrap", n.Bootstrap(n.ctx()))
	n.startPrimary()
	if rows, tl := n.sql("SELECT count(*) FROM t"), n.observe().Timeline; rows != "15" || tl != 4 {
		t.Errorf("%s rows came back, on timeline %d", rows, tl)
	}
	if disk.Exists(n.Config().DataPath("pg_wal/" + pgdata.HistoryFile(2))) {
		t.Error("what stood for the missing history is still there")
	}
	standby := emptyNode(t, "b").with(func(c *pgmgr.Config) { c.RecoveryConf = recovery })
	standby.must("clone", standby.Clone(standby.ctx(), n.upstream(), pgmgr.CloneOptions{}))
	standby.startReplica(n).awaitStreaming(n)
}
