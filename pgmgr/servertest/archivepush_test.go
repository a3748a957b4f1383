package servertest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// archiveTool is an archive_command with a way to read its archive. It fails while the file "closed" is in dir.
type archiveTool struct {
	dir     string
	command func(*node) string
	// fetch is a restore_command.
	fetch func(*node) string
}

// nameOnly imitates pg_probackup and WAL-G. It gets only %f, finds everything else from its working directory, and
// refuses whatever PostgreSQL would not have prepared.
const nameOnly = `#!/bin/sh -e
[ ! -e "$(dirname "$0")/closed" ] || { echo 'ERROR: the archive is closed'; seq 20; exit 1; } >&2
test -f global/pg_control
test -f "pg_wal/archive_status/$1.ready"
test "$(stat -c %F,%a "pg_wal/$1") $(umask)" = 'regular file,600 0077'
set -C; cat "pg_wal/$1" > "$(dirname "$0")/$1"
`

func standIn(t *testing.T) archiveTool {
	dir := pgtest.EmptyDataDir(t)
	if err := os.WriteFile(dir+"/push", []byte(nameOnly), 0o700); err != nil {
		t.Fatal(err)
	}
	return archiveTool{
		dir: dir, command: func(*node) string { return dir + "/push %f" },
		fetch: func(*node) string { return "test -f global/pg_control && cp " + dir + "/%f ./%p" },
	}
}

func backRestWith(options string) func(*testing.T) archiveTool {
	return func(t *testing.T) archiveTool {
		b := backRest{t, pgtest.Tool(t, "pgbackrest", "/usr/bin/pgbackrest"), pgtest.EmptyDataDir(t)}
		return archiveTool{
			dir: b.repo, fetch: func(n *node) string { return b.conf(n) + " archive-get %f %p" },
			command: func(n *node) string {
				if !disk.Exists(b.repo + "/archive") {
					n.shell(b.conf(n) + " --no-online stanza-create")
				}
				return fmt.Sprintf("test ! -e %s/closed && %s %s archive-push %%p", b.repo, b.conf(n),
					strings.ReplaceAll(options, "SPOOL", pgtest.SocketDir(t)))
			},
		}
	}
}

func (n *node) shell(line string) {
	n.t.Helper()
	cmd := exec.CommandContext(n.ctx(), "sh", "-c", line)
	cmd.Dir = n.Config().DataDir
	if out, err := cmd.CombinedOutput(); err != nil {
		n.t.Fatalf("%s: %v: %s", line, err, out)
	}
}

func (n *node) surveyed(known ...events.Archived) events.Archiving {
	n.t.Helper()
	n.observe()
	_, err := n.SurveyArchive(n.ctx(), pgmgr.ArchivePeers{Ready: true, Sound: true, Known: known})
	n.must("survey the archive", err)
	return n.ArchiveReport()
}

// backlogged is a primary a with a standby b, and the content of the segments that a has not archived.
type backlogged struct {
	archiveTool
	a, b     *node
	segments map[string][]byte
}

func withBacklog(t *testing.T, tool archiveTool, segments int) backlogged {
	t.Helper()
	c := backlogged{archiveTool: tool, a: newNode(t, "a"), b: emptyNode(t, "b"), segments: map[string][]byte{}}
	c.a.must("close the archive", os.WriteFile(tool.dir+"/closed", nil, 0o600))
	for _, n := range []*node{c.a, c.b} {
		n.param("archive_mode", "on")
		n.param("archive_command", tool.command(n))
		n.param("wal_keep_size", "16MB")
		n.param("wal_log_hints", "on")
	}
	c.a.startPrimary().insert(1)
	c.b.must("clone", c.b.Clone(c.b.ctx(), c.a.upstream(), pgmgr.CloneOptions{}))
	c.b.startReplica(c.a).awaitStreaming(c.a)
	c.b.surveyed(c.a.surveyed().Known)
	for range segments {
		name := c.a.sql("BEGIN; INSERT INTO t VALUES (1); COMMIT; SELECT pg_walfile_name(pg_switch_wal() - 1)")
		content, err := os.ReadFile(c.a.Config().WALPath(name))
		c.a.must("read the segment", err)
		c.segments[name] = content
	}
	c.a.insert(1)
	c.b.awaitReplayed(c.a)
	return c
}

// churn has the standby a remove its old segments, and then receive as many new ones.
func (c backlogged) churn() {
	for i := range 2 * (len(c.segments) + 2) {
		c.b.sql("BEGIN; INSERT INTO t VALUES (1); COMMIT; SELECT pg_switch_wal()")
		c.b.checkpointed().insert(1)
		c.a.awaitReplayed(c.b)
		if i <= len(c.segments)+1 {
			c.a.checkpointed()
		}
	}
}

// archivesAll opens the archive, has the member archive its queue, and compares the archive with the backlog.
func (c backlogged) archivesAll(n *node) {
	n.t.Helper()
	n.must("open the archive", os.Remove(c.dir+"/closed"))
	n.with(func(cfg *pgmgr.Config) { cfg.RecoveryConf = map[string]string{"restore_command": c.fetch(n)} })
	if st := n.observe(); !st.InRecovery { // until then a refused duplicate looks like a destination that is down
		n.WakeArchiver()
		n.eventually("the history file is archived", func() error {
			_, err := os.Stat(n.Config().WALPath("archive_status/" + pgdata.HistoryFile(st.Timeline) + ".done"))
			return err
		})
		n.surveyed()
	}
	_, err := n.ArchiveQueued(n.ctx(), n.observe().Data.SystemID)
	n.must("archive the queue", err)
	for name, want := range c.segments {
		path, there := n.FetchArchived(n.ctx(), n.Config(), name)
		if got, _ := os.ReadFile(path); !there || !bytes.Equal(got, want) {
			n.t.Errorf("%s is in the archive: %t, with the right content: false", name, there)
		}
		n.must("remove the fetched file", os.RemoveAll(path))
	}
	n.surveyed()
	n.eventually("wal_recycle is on again", func() error { return wants(n.sql("SHOW wal_recycle"), "on") })
}

func wants(got, want string) error {
	if got != want {
		return fmt.Errorf("got %q, want %q", got, want)
	}
	return nil
}

func TestAFormerPrimaryArchivesWithAnyTool(t *testing.T) {
	testset.OnlyAll(t)
	for name, tool := range map[string]func(*testing.T) archiveTool{
		"only the name":   standIn,
		"queue limit":     backRestWith("--archive-push-queue-max=4GiB"),
		"asynchronous":    backRestWith("--archive-push-queue-max=4GiB --archive-async --spool-path=SPOOL"),
		"fixed data path": func(t *testing.T) archiveTool { return withFixedPath(standIn(t)) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := withBacklog(t, tool(t), 3)
			c.a.stop()
			c.b.param("archive_command", "false") // its archiver would compete for the same files
			c.b.must("reload", first(c.b.Configure(c.b.ctx())))
			c.b.promote()
			c.a.must("save the backlog", c.a.SaveBacklog(c.a.ctx()))
			for name := range c.segments {
				if cfg := c.a.Config(); !disk.SameFile(cfg.WALPath(name), pgmgr.QueuedPath(cfg, name)) {
					t.Errorf("%s was copied", name)
				}
			}
			c.a.rejoin(c.b)
			c.churn()
			gone := func() {
				for name := range c.segments {
					if disk.Exists(c.a.Config().WALPath(name)) {
						t.Errorf("%s is in pg_wal", name)
					}
				}
			}
			gone()
			c.archivesAll(c.a)
			gone()
		})
	}
}

func withFixedPath(tool archiveTool) archiveTool {
	tool.command = func(n *node) string {
		return fmt.Sprintf("test ! -e %s/closed && cp -a %s/pg_wal/%%f %[1]s/", tool.dir, n.Config().DataDir)
	}
	return tool
}

// pg_rewind writes into the files of pg_wal, and a reinitialization deletes them.
func TestTheBacklogOutlastsTheDataDirectory(t *testing.T) {
	testset.OnlyAll(t)
	for name, replace := range map[string]func(a *node, up events.Upstream) error{
		"rewind": func(a *node, up events.Upstream) error { return a.Rewind(a.ctx(), up) },
		"reinitialize": func(a *node, up events.Upstream) error {
			return a.Clone(a.ctx(), up, pgmgr.CloneOptions{Replace: true})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := withBacklog(t, standIn(t), 2)
			c.a.checkpointed().sql("SELECT pg_switch_wal()") // the rewind reads this segment, and none of the earlier ones
			c.b.param("wal_keep_size", "1GB")
			diverge(t, c.a, c.b)
			c.a.kill()
			c.b.promote()
			c.a.must(name, replace(c.a, c.b.checkpointed().upstream()))
			queued, err := pgmgr.QueuedFiles(c.a.Config())
			for _, name := range queued {
				if cfg := c.a.Config(); disk.SameFile(cfg.WALPath(name), pgmgr.QueuedPath(cfg, name)) {
					t.Errorf("%s is shared with pg_wal", name)
				}
			}
			if err != nil || len(queued) <= len(c.segments) {
				t.Fatalf("queued: %v, %v", queued, err)
			}
			c.a.rejoin(c.b)
			c.archivesAll(c.a)
		})
	}
}

// No survey runs between the writes and the first checkpoints of the new primary.
func TestANewPrimaryKeepsWhatItHadNoTimeToCopy(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	c := withBacklog(t, standIn(t), 6)
	c.a.kill()
	c.b.promote()
	for range 2 {
		c.b.checkpointed().sql("BEGIN; INSERT INTO t VALUES (1); COMMIT; SELECT pg_switch_wal()")
	}
	c.b.checkpointed().surveyed()
	_, err := c.b.ArchiveQueued(c.b.ctx(), c.b.observe().Data.SystemID)
	if err == nil || !strings.Contains(err.Error(), "ERROR: the archive is closed") {
		t.Errorf("with the archive closed: %v", err)
	}
	c.archivesAll(c.b)
}

func TestAFailingArchiverIsExplainedByItsToolAndPreventsAnUpgrade(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	c := withBacklog(t, standIn(t), 1)
	c.a.eventually("the tool's error is published", func() error {
		if r := c.a.surveyed(); !strings.Contains(r.Failing, "ERROR: the archive is closed") {
			return errors.New(r.Failing)
		}
		return nil
	})
	upgrade := func() []string {
		f := events.Findings{From: 15, To: 17}
		c.a.CheckArchive(c.a.ctx(), true, true, &f)
		return f.Problems
	}
	wantFinding(t, upgrade(), "can't be archived after the upgrade", "the archive is closed")
	c.a.must("open the archive", os.Remove(c.dir+"/closed"))
	c.a.eventually("an upgrade is allowed", func() error {
		c.a.WakeArchiver()
		c.a.surveyed()
		return wants(strings.Join(upgrade(), ""), "")
	})
	for _, primary := range []bool{true, false} { // a standby may have a command of its own
		unheld := events.Findings{From: 15, To: 17}
		c.a.CheckArchive(c.a.ctx(), primary, false, &unheld)
		wantFinding(t, unheld.Problems, "would mix", "give --hold")
		held := events.Findings{From: 15, To: 17}
		c.a.CheckArchive(c.a.ctx(), primary, true, &held)
		wantFinding(t, held.Notes, "an archive of its own")
	}
}

func TestARecycledSegmentIsNeverArchived(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	c := withBacklog(t, standIn(t), 3)
	c.switchesOver()
	c.a.sql("ALTER SYSTEM SET wal_recycle = on")
	c.a.sql("SELECT pg_reload_conf()")
	c.churn()
	c.a.must("open the archive", os.Remove(c.dir+"/closed"))
	if _, err := c.a.ArchiveQueued(c.a.ctx(), c.a.observe().Data.SystemID); err == nil || !strings.Contains(err.Error(), "overwrote") {
		t.Errorf("got %v", err)
	}
	if r := c.a.surveyed(); r.Gap == "" {
		t.Errorf("no gap is reported: %+v", r)
	}
	for name, want := range c.segments {
		if got, err := os.ReadFile(filepath.Join(c.dir, name)); err == nil && !bytes.Equal(got, want) {
			t.Errorf("%s was archived with other content", name)
		}
	}
}

func TestAToolThatLeavesAPrefetchRunningHasSucceeded(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a")
	dir := pgtest.SocketDir(t)
	prefetching := "#!/bin/sh\n(while [ -e " + dir + "/pg_rewind ]; do sleep 0.1; done) &\necho Done"
	a.must("write the tool", os.WriteFile(dir+"/pg_rewind", []byte(prefetching), 0o700))
	a.with(func(c *pgmgr.Config) { c.BinDir = dir })
	for _, writes := range []bool{false, true} {
		if out, err := a.RunToolOnce(a.ctx(), pgmgr.Tool{Name: "pg_rewind", Writes: writes}); err != nil || out != "Done\n" {
			t.Errorf("it said %q, and: %v", out, err)
		}
	}
	a.must("take the lock for the next tool", a.EndLeftovers(a.ctx()))
	a.must("end the prefetch", os.Remove(dir+"/pg_rewind"))
	_ = routines.Wait(a.ctx(), 300*time.Millisecond)
}
