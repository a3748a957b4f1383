package servertest

import (
	"errors"
	"fmt"
	"os/exec"
	"syscall"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// The primary dies when its standbys have received only the first pages of a record.
func TestAStandbyWhoseWALEndsInsideARecordFollows(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a")
	a.param("wal_writer_delay", "10ms")
	a.startPrimary()
	b, c := replicaOf(t, "b", a), replicaOf(t, "c", a)
	c.with(func(cfg *pgmgr.Config) { cfg.UsePgRewind = false })
	// The walwriter flushes only whole pages of an open transaction. The background writer would log a record after it.
	writer := pgmgr.Atoi(a.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'background writer'"))
	a.must("freeze the background writer", syscall.Kill(writer, syscall.SIGSTOP))
	open, err := a.session()
	a.must("connect", err)
	defer pgmgr.HangUp(open)
	_, err = open.Exec(a.ctx(), "BEGIN; SELECT pg_logical_emit_message(true, 'large', repeat('x', 200000))").ReadAll()
	a.must("write a large record", err)
	for _, n := range []*node{b, c} {
		n.eventually("has a part of the record", func() error {
			if st := n.observe(); st.Received < st.Replayed+100000 {
				return fmt.Errorf("received %s, replayed %s", st.Received, st.Replayed)
			}
			return nil
		})
	}
	a.kill()
	b.promote()
	if d := c.wantVerdict(b, events.VerdictFollow); d.LocalLSN <= d.ForkLSN {
		t.Fatalf("nothing was received beyond the fork, so this shows nothing: %+v", d)
	}
	c.must("follow", c.repoint(c.ctx(), new(b.upstream()), false))
	c.awaitStreaming(b)
	c.wantVerdict(b, events.VerdictFollow)
}

// coldCopy stops a primary for a copy of its files.
func coldCopy(t *testing.T, of *node) *node {
	t.Helper()
	n := emptyNode(t, "copy")
	of.stop()
	n.must("copy the files", exec.Command("cp", "-a", of.Config().DataDir+"/.", n.Config().DataDir).Run())
	of.startPrimary()
	return n
}

// removesWAL has a primary archive and remove all the WAL that it has written so far.
func (n *node) removesWAL(archive string) {
	n.t.Helper()
	first := n.sql("SELECT pg_walfile_name(pg_current_wal_insert_lsn())")
	n.eventually("removes "+first, func() error {
		n.archiveAll(archive)
		n.sql("CHECKPOINT")
		if disk.Exists(n.Config().WALPath(first)) {
			return errors.New("it is still there")
		}
		return nil
	})
}

// forgetfulPrimary archives its WAL, and keeps little of it.
func forgetfulPrimary(t *testing.T) (p *node, archive string) {
	t.Helper()
	p, archive = newNode(t, "origin"), pgtest.EmptyDataDir(t)
	p.param("archive_mode", "on")
	p.param("archive_command", "cp %p "+archive+"/new && mv "+archive+"/new "+archive+"/%f")
	if p.restartsToFollow() {
		p.param("wal_keep_segments", "1")
	} else {
		p.param("wal_keep_size", "16MB")
	}
	return p.startPrimary(), archive
}

func (n *node) restoresBy(command string) {
	n.t.Helper()
	n.with(func(c *pgmgr.Config) { c.RecoveryConf = map[string]string{"restore_command": command} })
}

func TestAnOldCopyOfThePrimaryIsComparedWithTheArchive(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a, archive := forgetfulPrimary(t)
	b := coldCopy(t, a)
	a.removesWAL(archive)
	b.restoresBy("false")
	_, err := b.Judge(b.ctx(), a.upstream())
	b.wantClass("compare while the archive is down", err, pgmgr.ErrUnavailable)
	b.restoresBy("cp " + archive + "/%f %p")
	b.wantVerdict(a, events.VerdictFollow)
	b.rejoin(a)
}

func TestAColdCopyWithoutWALIsComparedByItsControlFile(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	same, other := coldCopy(t, a), coldCopy(t, a)
	other.startPrimary().stop()
	a.insert(100)
	for _, n := range []*node{same, other} {
		n.must("remove the WAL", disk.RemoveEach(n.ctx(), n.Config().WALPath(""), pgdata.SegmentName.MatchString))
	}
	other.wantVerdict(a, events.VerdictRewind)
	same.wantVerdict(a, events.VerdictFollow)
	same.rejoin(a)
}
