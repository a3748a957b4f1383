package servertest

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// The copy would take a quarter of an hour. It outlasts the timeout twice over before its source is stopped.
func TestACopyIsEndedOnlyWhenItStandsStill(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	const timeout = 5 * time.Second
	a := newNode(t, "a").startPrimary()
	b := emptyNode(t, "b").with(func(c *pgmgr.Config) { c.StallTimeout = timeout })
	b.slowClone()
	ended := make(chan error, 1)
	go func() { ended <- b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}) }()
	b.eventually("copies", func() error {
		if p := b.Progress(); len(ended) == 0 && (p == nil || p.Done < int64(2*timeout.Seconds())*32<<10) {
			return errors.New("not for long enough")
		}
		return nil
	})
	if len(ended) > 0 {
		t.Fatalf("a copy that advances has ended: %v", <-ended)
	}
	sender := pgmgr.Atoi(a.sql("SELECT pid FROM pg_stat_replication WHERE state = 'backup'"))
	a.must("stop the sender", syscall.Kill(sender, syscall.SIGSTOP))
	err := <-ended
	a.must("let the sender go on", syscall.Kill(sender, syscall.SIGCONT))
	b.wantClass("clone", err, pgmgr.ErrUnavailable)
	if !strings.Contains(err.Error(), "nothing has been received from a") {
		t.Errorf("the error doesn't say why: %v", err)
	}
}

// pg_rewind goes by how far a standby has replayed.
func TestAStandbyWithUnreplayedWALBeyondTheForkIsRewound(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b, c := replicaOf(t, "b", a), replicaOf(t, "c", a)
	a.insert(1)
	c.awaitReplayed(a)
	c.sql("SELECT pg_wal_replay_pause()")
	diverge(t, a, b)
	end := a.observe().Position
	c.eventually("receives everything", func() error {
		if c.observe().Received < end {
			return errors.New("not yet")
		}
		return nil
	})
	c.stop()
	a.kill()
	b.promote()
	c.wantVerdict(b.checkpointed(), events.VerdictRewind)
	c.must("rewind", c.Rewind(c.ctx(), b.upstream()))
	c.rejoin(b)
}

func TestABacklogThatCannotBeSavedIsArchivedOrKept(t *testing.T) {
	t.Parallel()
	repo := pgtest.EmptyDataDir(t)
	a := newNode(t, "a")
	a.param("archive_mode", "on")
	a.param("archive_command", "false")
	b := replicaOf(t, "b", a.startPrimary())
	a.insert(1)
	segment := a.sql("SELECT pg_walfile_name(pg_switch_wal() - 1)")
	diverge(t, a, b)
	a.kill()
	b.promote()
	b.checkpointed()

	queue := pgmgr.SpoolPath(a.Config(), pgmgr.SpoolQueue)
	a.must("make a spool that takes nothing", errors.Join(pgmgr.MakeSpool(a.Config()), os.Chmod(queue, 0o500)))
	defer func() { a.must("open the spool", os.Chmod(queue, 0o700)) }()
	for verb, err := range map[string]error{
		"rewind": a.Rewind(a.ctx(), b.upstream()), "clone": a.Clone(a.ctx(), b.upstream(), pgmgr.CloneOptions{Replace: true}),
	} {
		if !errors.Is(err, pgmgr.ErrBacklog) || pgmgr.QueuedPath(a.Config(), segment) == "" {
			t.Fatalf("%s with a backlog that can go nowhere: %v", verb, err)
		}
	}
	a.param("archive_command", "cp %p "+repo+"/%f")
	a.must("rewind", a.Rewind(a.ctx(), b.upstream()))
	if !disk.Exists(repo + "/" + segment) {
		t.Errorf("%s was not archived", segment)
	}
}

// The queue of a member that is moved to another cluster must not go into that one's archive.
func TestTheQueueIsArchivedForItsOwnClusterOnly(t *testing.T) {
	t.Parallel()
	archive := pgtest.EmptyDataDir(t)
	a := newNode(t, "a")
	a.param("archive_mode", "on")
	a.param("archive_command", "false")
	a.startPrimary().insert(1)
	segment := a.sql("SELECT pg_walfile_name(pg_switch_wal() - 1)")
	a.kill()
	a.must("save the backlog", a.SaveBacklog(a.ctx()))
	a.param("archive_command", "cp %p "+archive+"/%f")
	if _, err := a.ArchiveQueued(a.ctx(), "7000000000000000001"); err == nil || disk.Exists(archive+"/"+segment) {
		t.Errorf("archived for another cluster: %v", err)
	}
	if _, err := a.ArchiveQueued(a.ctx(), a.observe().Data.SystemID); err != nil || !disk.Exists(archive+"/"+segment) {
		t.Errorf("not archived for its own: %v", err)
	}
}
