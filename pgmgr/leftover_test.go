package pgmgr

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
	"github.com/pgregent/regent/pgmgr/internal/create"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/instance"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// emptied removes what the data directory holds, as an operator would.
func (n *node) emptied() {
	n.t.Helper()
	entries, err := os.ReadDir(n.config().DataDir)
	n.must("read the data directory", err)
	for _, e := range entries {
		n.must("empty the data directory", os.RemoveAll(filepath.Join(n.config().DataDir, e.Name())))
	}
}

// restored fills the data directory with a base backup that an operator takes of the other node.
func (n *node) restored(of *node) {
	n.t.Helper()
	out, err := exec.Command(filepath.Join(pgtest.BinDir(n.t), "pg_basebackup"), "-D", n.config().DataDir, "-X", "stream", "--no-sync",
		"-h", "127.0.0.1", "-p", fmt.Sprint(of.config().Port), "-U", "postgres", "-c", "fast").CombinedOutput()
	if err != nil {
		n.t.Fatalf("restore a backup: %v: %s", err, out)
	}
}

func TestACloneInterruptedAtItsEndStartsOver(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := emptyNode(t, "b")
	done := filepath.Join(b.config().RunDir, "copy-done")
	b.wrapped("pg_basebackup", `$REAL "$@"; : > `+done+`; exec /bin/sleep 1000`)
	cfg := b.config()
	cfg.Basebackup = append(cfg.Basebackup, Option{Name: "label", Value: "a user's"})
	b.must("reconfigure", b.Reconfigure(Config(cfg)))
	err := b.cancelWhen(done, func(ctx context.Context) error { return b.Clone(ctx, a.upstream(), CloneOptions{}) })
	b.wantClass("interrupted clone", err, ErrUnavailable)
	b.unwrapped()
	if !disk.Exists(filepath.Join(b.config().DataDir, "global", "pg_control")) {
		t.Error("the copy isn't whole, so this shows nothing")
	}
	b.wantRecreatable()
	b.must("clone again", b.Clone(b.ctx(), a.upstream(), CloneOptions{}))
	b.startReplica(a).awaitStreaming(a)
}

func TestFilesThatAreNoClustersAreKeptUnderAMarkerToo(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := emptyNode(t, "b")
	b.must("mark", b.instance.Mark(instance.VerbClone))
	file := filepath.Join(b.config().DataDir, "thesis.txt")
	b.must("write a file", os.WriteFile(file, []byte("years of work"), 0o600))
	if st := b.observe(); st.Data.Content != events.DataBroken || !strings.Contains(st.Data.Problem, b.instance.MarkerPath()) {
		t.Errorf("observed as %+v, want it broken, with the way out", st.Data)
	}
	b.wantClass("bootstrap", b.Bootstrap(b.ctx()), ErrRefused)
	b.wantClass("clone", b.Clone(b.ctx(), a.upstream(), CloneOptions{}), ErrRefused)
	b.must("reinitialize", b.Clone(b.ctx(), a.upstream(), CloneOptions{Replace: true}))
	if kept, _ := filepath.Glob(b.config().DataDir + ".found-*/thesis.txt"); len(kept) != 1 {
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
		"that can't be read": func() error { return os.WriteFile(b.instance.MarkerPath(), []byte("{"), 0o600) },
		"of another directory": func() error {
			b.instance.WriteMarker(instance.Marker{Verb: instance.VerbRewind, DataDir: "/elsewhere"})
			return nil
		},
	} {
		b.must("mark", mark())
		d, err := b.Judge(b.ctx(), a.upstream())
		if !errors.Is(err, ErrBroken) || !strings.Contains(err.Error(), b.instance.MarkerPath()) {
			t.Errorf("a restored backup under a marker %s: verdict %q, error %v; want an error with the way out", what, d.Verdict, err)
		}
	}
	b.must("reinitialize", b.Clone(b.ctx(), a.upstream(), CloneOptions{Replace: true}))
	b.wantVerdict(a, events.VerdictFollow)
}

// The data volume is mounted over a directory that was found empty.
func TestDataThatAppearsDuringACopyIsKept(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	volume, b := newNode(t, "volume").config().DataDir, emptyNode(t, "b")
	dir := b.config().DataDir
	b.wrapped("pg_basebackup", `case "$*" in *--pgdata*) /bin/mkdir -p `+dir+`; /bin/cp -a `+volume+`/. `+dir+`;; esac; exec $REAL "$@"`)
	b.wantClass("clone", b.Clone(b.ctx(), a.upstream(), CloneOptions{}), ErrUnavailable)
	b.unwrapped()
	// The same while the upstream was being asked, before there is a marker.
	b.must("unmark", b.instance.Unmark())
	b.wantClass("copy", b.create.Fill(b.ctx(), b.config(), create.Copying{Upstream: a.upstream()}), ErrRefused)
	if !disk.Exists(filepath.Join(dir, "global", "pg_control")) {
		t.Error("the data is gone")
	}
}

func TestARepeatedRestoreKeepsDataThatItDidNotWrite(t *testing.T) {
	t.Parallel()
	n := emptyNode(t, "n")
	cfg := n.config()
	for want, byHand := range []bool{false, true} {
		n.must("mark", n.instance.MarkAs(instance.Marker{Verb: instance.VerbMethod, Restore: true}))
		done := n.instance.TrackMethod(n.ctx())
		n.must("restore a part", os.WriteFile(cfg.DataPath("PG_VERSION"), []byte("15\n"), 0o600))
		done()
		if byHand {
			n.must("restore by hand", errors.Join(os.RemoveAll(cfg.DataDir), os.Rename(pgtest.DataDir(t), cfg.DataDir)))
		}
		n.must("repeat the restore", n.restore.ClearForRestore(n.ctx(), cfg, "new"))
		if kept, _ := filepath.Glob(cfg.DataDir + ".*/PG_VERSION"); len(kept) != want || instance.LooksLikeCluster(cfg.DataDir) {
			t.Errorf("restored by hand: %t; kept: %v", byHand, kept)
		}
	}
}
