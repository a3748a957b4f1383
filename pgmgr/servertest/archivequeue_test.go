package servertest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// archivingMeanwhile archives the queue during an operation, as the agent does.
func (n *node) archivingMeanwhile(id events.SystemID, operation func() error) error {
	ctx, stop := context.WithCancel(n.ctx())
	var pushing sync.WaitGroup
	defer pushing.Wait()
	defer stop()
	pushing.Go(func() {
		for routines.Wait(ctx, 20*time.Millisecond) == nil {
			_, _ = n.ArchiveQueued(n.ctx(), id) // the caller looks at the archive
		}
	})
	return operation()
}

// crashes makes b the primary, without the last segments that a has completed.
func (c backlogged) crashes(segments int) (id events.SystemID, lost []string, up events.Upstream) {
	id = c.a.observe().Data.SystemID
	diverge(c.a.t, c.a, c.b)
	for range segments {
		lost = append(lost, c.a.sql("BEGIN; INSERT INTO t VALUES (1); COMMIT; SELECT pg_walfile_name(pg_switch_wal() - 1)"))
	}
	c.a.insert(1)
	c.a.kill()
	c.b.promote()
	return id, lost, c.b.checkpointed().upstream()
}

// switchesOver makes b the primary, and a its standby.
func (c backlogged) switchesOver() {
	c.a.stop()
	c.b.promote()
	c.b.surveyed()
	c.a.must("save the backlog", c.a.SaveBacklog(c.a.ctx()))
	c.a.rejoin(c.b)
}

func (c backlogged) opens() { c.a.must("open the archive", os.Remove(c.dir+"/closed")) }

func commandOf(t *testing.T, format string) archiveTool {
	tool := standIn(t)
	tool.command = func(*node) string { return fmt.Sprintf("test ! -e %[1]s/closed && "+format, tool.dir) }
	return tool
}

// The agent's exit waits for this backlog, and there is no server to disturb.
func TestAStoppedPrimarysBacklogMayBeArchivedAsynchronously(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	c := withBacklog(t, commandOf(t, `test -z "$PGBACKREST_ARCHIVE_ASYNC" && cp %%p %[1]s/`), 2)
	c.a.stop()
	c.opens()
	c.a.must("finish archiving", c.a.FinishArchiving(c.a.ctx(), true))
	for name := range c.segments {
		if !disk.Exists(c.dir + "/" + name) {
			t.Errorf("the archive lacks %s", name)
		}
	}
}

// Asynchronous pgBackRest archives every file that is marked as ready.
func TestNoToolSeesDivergedWAL(t *testing.T) {
	testset.OnlyAll(t)
	for _, room := range []bool{true, false} {
		t.Run(fmt.Sprint("room=", room), func(t *testing.T) {
			t.Parallel()
			c := withBacklog(t, backRestWith("--archive-async --spool-path=SPOOL")(t), 2)
			id, lost, up := c.crashes(2)
			c.opens()
			c.a.must("save the backlog", c.a.SaveBacklogFor(c.a.ctx(), &up))
			if _, err := c.a.ArchiveQueued(c.a.ctx(), id); !errors.Is(err, pgmgr.ErrUnchecked) {
				t.Errorf("between two attempts to rewind: %v", err)
			}
			queue := pgmgr.SpoolPath(c.a.Config(), pgmgr.SpoolQueue)
			if !room {
				c.a.must("make a spool that takes nothing", os.Chmod(queue, 0o500))
				defer func() { c.a.must("open the spool", os.Chmod(queue, 0o700)) }()
			}
			c.a.must("rewind", c.a.archivingMeanwhile(id, func() error { return c.a.Rewind(c.a.ctx(), up) }))
			c.a.rejoin(c.b)
			c.a.must("close the archive", os.WriteFile(c.dir+"/closed", nil, 0o600))
			c.archivesAll(c.a)
			for _, name := range lost {
				if found, _ := filepath.Glob(c.dir + "/archive/*/*/*/" + name + "-*"); len(found) > 0 {
					t.Errorf("the archive has %v", found)
				}
			}
		})
	}
}

func TestDeletedLinksAreNotPublishedAsArchived(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	c := withBacklog(t, standIn(t), 3)
	c.switchesOver()
	before := c.a.surveyed().Known
	c.a.stop()
	c.a.must("remove the data", c.a.RemoveDataDir(c.a.ctx()))
	c.a.must("clone", c.a.Clone(c.a.ctx(), c.b.upstream(), pgmgr.CloneOptions{}))
	c.a.rejoin(c.b)
	if after := c.a.surveyed().Known; after != before {
		t.Errorf("%+v has become %+v", before, after)
	}
}

func TestLinksAreNotCopiedAndOutlastASwitchBack(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	c := withBacklog(t, standIn(t), 3)
	c.a.with(func(cfg *pgmgr.Config) { cfg.ArchiveKeep = 1 << 30 })
	c.switchesOver()
	c.a.surveyed(c.b.surveyed().Known)
	for name := range c.segments {
		if disk.Exists(pgmgr.SpoolPath(c.a.Config(), pgmgr.SpoolReceived, name)) {
			t.Errorf("%s was copied", name)
		}
	}
	c.churn()
	c.a.surveyed(c.b.surveyed().Known)
	c.b.stop()
	c.a.promote()
	c.a.surveyed()
	c.archivesAll(c.a)
}

// The first command behaves like ssh with ControlPersist. The second is slow, and refuses to replace half a file.
func TestARewindAndACommandDoNotHarmEachOther(t *testing.T) {
	testset.OnlyAll(t)
	for name, command := range map[string]string{
		"a process is left": "cp %%p %[1]s/ && (setsid timeout 60 tail -f --pid=$PPID /dev/null 3>&- >/dev/null 2>&1 &)",
		"slow":              "test ! -f %[1]s/%%f && touch %[1]s/begun && (sleep 1; cat) < %%p > %[1]s/%%f",
		"it hangs":          "{ test -e %[1]s/begun || { touch %[1]s/begun; sleep 600; }; } && cp %%p %[1]s/",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := withBacklog(t, commandOf(t, command), 2)
			c.b.param("archive_command", "false")
			id, _, up := c.crashes(0)
			c.a.must("save the backlog", c.a.SaveBacklogFor(c.a.ctx(), &up))
			c.opens()
			c.a.must("rewind", c.a.archivingMeanwhile(id, func() error {
				c.a.eventually("a command has begun", func() error {
					found, _ := filepath.Glob(c.dir + "/[0b]*")
					return wants(fmt.Sprint(len(found) > 0), "true")
				})
				ctx, cancel := context.WithTimeout(t.Context(), 2*waitLimit) // a command that hangs gets half a minute
				defer cancel()
				return c.a.Rewind(ctx, up)
			}))
			c.a.rejoin(c.b)
			c.a.must("close the archive", os.WriteFile(c.dir+"/closed", nil, 0o600))
			c.archivesAll(c.a)
			c.a.stop()
			c.a.must("end what the commands have left", c.a.MustBeDown(c.a.ctx(), "end"))
		})
	}
}

func TestARefusedPromotionLeavesNoMarks(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	c := withBacklog(t, standIn(t), 3)
	expired := *longGrant()
	expired.Deadline = 1
	_, err := c.b.Promote(c.b.ctx(), expired, nil)
	c.b.wantClass("promote", err, pgmgr.ErrRefused)
	if ready, err := pgmgr.ReadyFiles(c.b.Config()); err != nil || len(ready) > 0 {
		t.Errorf("marked as ready: %v, %v", ready, err)
	}
}
