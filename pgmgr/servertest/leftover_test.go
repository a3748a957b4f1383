package servertest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// emptied removes what the data directory holds, as an operator would.
func (n *node) emptied() {
	n.t.Helper()
	entries, err := os.ReadDir(n.Config().DataDir)
	n.must("read the data directory", err)
	for _, e := range entries {
		n.must("empty the data directory", os.RemoveAll(filepath.Join(n.Config().DataDir, e.Name())))
	}
}

// restored fills the data directory with a base backup that an operator takes of the other node.
func (n *node) restored(of *node) {
	n.t.Helper()
	out, err := exec.Command(filepath.Join(pgtest.BinDir(n.t), "pg_basebackup"), "-D", n.Config().DataDir, "-X", "stream", "--no-sync",
		"-h", "127.0.0.1", "-p", fmt.Sprint(of.Config().Port), "-U", "postgres", "-c", "fast").CombinedOutput()
	if err != nil {
		n.t.Fatalf("restore a backup: %v: %s", err, out)
	}
}

func TestACloneInterruptedAtItsEndStartsOver(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := emptyNode(t, "b")
	done := filepath.Join(b.Config().RunDir, "copy-done")
	b.wrapped("pg_basebackup", `$REAL "$@"; : > `+done+`; exec /bin/sleep 1000`)
	cfg := b.Config()
	cfg.Basebackup = append(cfg.Basebackup, pgmgr.Option{Name: "label", Value: "a user's"})
	b.must("reconfigure", b.Reconfigure(cfg))
	err := b.cancelWhen(done, func(ctx context.Context) error { return b.Clone(ctx, a.upstream(), pgmgr.CloneOptions{}) })
	b.wantClass("interrupted clone", err, pgmgr.ErrUnavailable)
	b.unwrapped()
	if !disk.Exists(filepath.Join(b.Config().DataDir, "global", "pg_control")) {
		t.Error("the copy isn't whole, so this shows nothing")
	}
	b.wantRecreatable()
	b.must("clone again", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	b.startReplica(a).awaitStreaming(a)
}

func TestFilesThatAreNoClustersAreKeptUnderAMarkerToo(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := emptyNode(t, "b")
	b.must("mark", b.Mark(pgmgr.VerbClone))
	file := filepath.Join(b.Config().DataDir, "thesis.txt")
	b.must("write a file", os.WriteFile(file, []byte("years of work"), 0o600))
	if st := b.observe(); st.Data.Content != events.DataBroken || !strings.Contains(st.Data.Problem, b.MarkerPath()) {
		t.Errorf("observed as %+v, want it broken, with the way out", st.Data)
	}
	b.wantClass("bootstrap", b.Bootstrap(b.ctx()), pgmgr.ErrRefused)
	b.wantClass("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}), pgmgr.ErrRefused)
	b.must("reinitialize", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{Replace: true}))
	if kept, _ := filepath.Glob(b.Config().DataDir + ".found-*/thesis.txt"); len(kept) != 1 {
		t.Error("the file is gone")
	}
}

// The verdict "clone" lets the agent remove the data where the settings allow it.
func TestAMarkerAloneCondemnsNoData(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := emptyNode(t, "b")
	b.restored(a)
	for what, mark := range map[string]func() error{
		"that can't be read": func() error { return os.WriteFile(b.MarkerPath(), []byte("{"), 0o600) },
		"of another directory": func() error {
			b.WriteMarker(pgmgr.Marker{Verb: pgmgr.VerbRewind, DataDir: "/elsewhere"})
			return nil
		},
	} {
		b.must("mark", mark())
		d, err := b.Judge(b.ctx(), a.upstream())
		if !errors.Is(err, pgmgr.ErrBroken) || !strings.Contains(err.Error(), b.MarkerPath()) {
			t.Errorf("a restored backup under a marker %s: verdict %q, error %v; want an error with the way out", what, d.Verdict, err)
		}
	}
	b.must("reinitialize", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{Replace: true}))
	b.wantVerdict(a, events.VerdictFollow)
}

// The data volume is mounted over a directory that was found empty.
func TestDataThatAppearsDuringACopyIsKept(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	volume, b := newNode(t, "volume").Config().DataDir, emptyNode(t, "b")
	dir := b.Config().DataDir
	b.wrapped("pg_basebackup", `case "$*" in *--pgdata*) /bin/mkdir -p `+dir+`; /bin/cp -a `+volume+`/. `+dir+`;; esac; exec $REAL "$@"`)
	b.wantClass("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}), pgmgr.ErrUnavailable)
	b.unwrapped()
	// The same while the upstream was being asked, before there is a marker.
	b.must("unmark", b.Unmark())
	b.wantClass("copy", b.Fill(b.ctx(), b.Config(), pgmgr.Copying{Upstream: a.upstream()}), pgmgr.ErrRefused)
	if !disk.Exists(filepath.Join(dir, "global", "pg_control")) {
		t.Error("the data is gone")
	}
}

func TestARepeatedRestoreKeepsDataThatItDidNotWrite(t *testing.T) {
	t.Parallel()
	n := emptyNode(t, "n")
	cfg := n.Config()
	for want, byHand := range []bool{false, true} {
		n.must("mark", n.MarkAs(pgmgr.Marker{Verb: pgmgr.VerbMethod, Restore: true}))
		done := n.TrackMethod(n.ctx())
		n.must("restore a part", os.WriteFile(cfg.DataPath("PG_VERSION"), []byte("15\n"), 0o600))
		done()
		if byHand {
			n.must("restore by hand", errors.Join(os.RemoveAll(cfg.DataDir), os.Rename(pgtest.DataDir(t), cfg.DataDir)))
		}
		n.must("repeat the restore", n.ClearForRestore(n.ctx(), cfg, "new"))
		if kept, _ := filepath.Glob(cfg.DataDir + ".*/PG_VERSION"); len(kept) != want || pgmgr.LooksLikeCluster(cfg.DataDir) {
			t.Errorf("restored by hand: %t; kept: %v", byHand, kept)
		}
	}
}
