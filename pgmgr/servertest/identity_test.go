package servertest

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
)

func (n *node) wantIdentity(when string, want events.DataID) {
	n.t.Helper()
	if got := n.observe().Data.ID; got != want {
		n.t.Errorf("%s, %s has the identity %q, not %q", when, n.name, got, want)
	}
}

func TestWALMustReachThePositionOnRecord(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	a.sql("CREATE TABLE t AS SELECT 1")
	a.sql("SELECT pg_switch_wal()") // a standby then reports the beginning of the next segment
	at := a.observe().Position
	a.kill()
	_, err := a.MustReach(a.ctx(), at)
	a.must("ask for what was flushed", err)
	end, err := a.MustReach(a.ctx(), at+1<<20)
	a.wantClass("ask for more", err, pgmgr.ErrRefused)
	if end < at {
		t.Errorf("the WAL is said to end at %s, before %s", end, at)
	}
}

func TestDataKeepsItsIdentityUntilItIsReplaced(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	id := b.observe().Data.ID
	if id == "" || id == a.observe().Data.ID {
		t.Fatalf("the replica has the identity %q, the primary %q", id, a.observe().Data.ID)
	}
	file, err := os.ReadFile(pgmgr.IdentityPath(b.Config()))
	b.must("read the file", err)

	status := filepath.Dir(pgmgr.IdentityPath(b.Config()))
	spare := filepath.Join(status, ".regent.id")
	b.must("remove the files", errors.Join(os.Remove(pgmgr.IdentityPath(b.Config())), os.Remove(spare)))
	b.wantIdentity("without the files", id)
	b.kill()
	b.wantIdentity("after a crash", id)
	b.must("clear archive_status", exec.Command("sh", "-c", `rm "$0"/*`, status).Run())
	b.wantIdentity("after rm archive_status/*", id)
	b.must("ask for its own identity", b.MustHaveIdentity(id))
	b.wantClass("ask for another", b.MustHaveIdentity("other"), pgmgr.ErrRefused)

	b.emptied()
	b.restored(a)
	b.wantIdentity("after a restore", "")
	b.must("restore the files, as a snapshot does",
		errors.Join(os.WriteFile(pgmgr.IdentityPath(b.Config()), file, 0o600), os.WriteFile(spare, file, 0o600)))
	b.wantIdentity("after the restore of a snapshot", "")
	b.wantClass("ask for the former identity", b.MustHaveIdentity(id), pgmgr.ErrRefused)
	b.startReplica(a)
	if got := b.observe().Data.ID; got == "" || got == id {
		t.Errorf("the restored data has the identity %q; the former had %q", got, id)
	}

	id = b.observe().Data.ID
	b.stop()
	snapshot := filepath.Dir(b.Config().DataDir) + "/snapshot"
	b.must("take a snapshot of the stopped data", exec.Command("cp", "-a", b.Config().DataDir, snapshot).Run())
	b.with(func(c *pgmgr.Config) {
		c.Copies = []pgmgr.Method{{Name: "m", Command: shellScript(t, "cp -a "+snapshot+"/. "+c.DataDir)}}
	}).emptied()
	b.must("restore it by a replica method", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	b.wantClass("ask for the snapshot's identity", b.MustHaveIdentity(id), pgmgr.ErrRefused)

	file, err = os.ReadFile(pgmgr.IdentityPath(a.Config()))
	a.must("read the file", err)
	b.must("copy the primary's file, as pg_rewind does", os.WriteFile(pgmgr.IdentityPath(b.Config()), file, 0o600))
	b.wantIdentity("with another member's file", "")
}
