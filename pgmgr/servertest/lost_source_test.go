package servertest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
)

// In these tests the source of a rewind is lost before the rewound member has streamed from it.

func TestAStandbyThatWasRecoveredForARewindCanBePromoted(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	b, c := crashedBeside(t)
	c.must("recover", c.RecoverAlone(c.ctx()))
	b.kill()
	if d := c.observe().Data; d.Content != events.DataCluster || !d.WasPrimary() {
		t.Fatalf("observed as %+v, so it is not started, or follows without a comparison", d)
	}
	asked := filepath.Join(c.Config().RunDir, "asked")
	c.with(func(c *pgmgr.Config) {
		c.RecoveryConf = map[string]string{"restore_command": "touch " + asked + "; false"}
	})
	c.must("start", c.Start(c.ctx(), pgmgr.StartOptions{Standby: true}))
	if _, err := os.Stat(asked); err == nil {
		t.Error("the archive was asked, and its WAL could overwrite the local checkpoint")
	}
	c.promote()
	if rows := c.sql("SELECT count(*) FROM t"); rows != "200" {
		t.Errorf("%s of 200 rows", rows)
	}
	c.kill()
	c.startPrimary()
}

// pg_rewind copies the WAL before the pages, so those may have changes of which the rewound data has no record.
func TestRewoundDataThatIsNotConsistentYetIsNotRewoundAgain(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	for _, whole := range []bool{true, false} {
		a := newNode(t, "a").startPrimary()
		b := replicaOf(t, "b", a)
		diverge(t, a, b)
		a.kill()
		b.promote()
		b.sql("CREATE TABLE untouched AS SELECT 1 AS i")
		b.checkpointed()
		c := replicaOf(t, "c", b)
		c.awaitReplayed(b)
		c.detach()
		b.sql("CREATE TABLE lost (); SELECT pg_switch_wal()")
		late, err := events.ParseLSN(b.sql("SELECT pg_current_wal_insert_lsn()"))
		b.must("read the position", err)
		b.sql("INSERT INTO untouched VALUES (2); CHECKPOINT")
		a.must("rewind", a.Rewind(a.ctx(), b.upstream()))
		b.kill()
		c.promote()
		c.checkpointed()
		if whole {
			a.must("rewind again", a.Rewind(a.ctx(), c.upstream()))
			a.startReplica(c).awaitStreaming(c)
			continue
		}
		control, err := a.Control(a.ctx())
		a.must("read the control file", err)
		names, err := pgmgr.WALFrom(a.Config(), control, late)
		a.must("list the WAL", err)
		for _, name := range names {
			a.must("remove what the source wrote during the rewind", os.Remove(a.Config().WALPath(name)))
		}
		a.wantClass("rewind again", a.Rewind(a.ctx(), c.upstream()), pgmgr.ErrUnusable)
	}
}
