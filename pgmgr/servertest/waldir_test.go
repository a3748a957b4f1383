package servertest

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// emptyByHand removes what the data directory holds, and nothing outside.
func (n *node) emptyByHand() {
	n.t.Helper()
	entries, err := os.ReadDir(n.Config().DataDir)
	n.must("look into the data directory", err)
	for _, e := range entries {
		n.must("empty it", os.RemoveAll(filepath.Join(n.Config().DataDir, e.Name())))
	}
}

func (n *node) wantWALAt(dir string) {
	n.t.Helper()
	if to, err := os.Readlink(n.Config().ConfPath("pg_wal")); err != nil || to != dir {
		n.t.Fatalf("pg_wal leads to %q (%v), not to %s", to, err, dir)
	}
}

// An option names the WAL directory. All that it holds goes with the data. Without that data, an unknown file blocks the copy.
func TestACopyEmptiesTheFolderNamedForItsWAL(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := emptyNode(t, "b")
	cfg := b.Config()
	wal := filepath.Join(t.TempDir(), "wal")
	cfg.Basebackup = []pgmgr.Option{{Name: "no-sync"}, {Name: "waldir", Value: wal}}
	b.must("reconfigure", b.Reconfigure(cfg))
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	b.must("write a history file", os.WriteFile(filepath.Join(wal, pgdata.HistoryFile(2)), nil, 0o600))
	b.must("set it aside", pgmgr.SetAsideHistory(cfg, 2))
	b.must("leave what a former primary's agent leaves",
		errors.Join(os.Mkdir(wal+"/unarchived", 0o700), os.WriteFile(wal+"/xlogtemp.K7Q", nil, 0o600)))
	b.must("leave what tools leave", errors.Join(os.Mkdir(wal+"/walg_data", 0o700), os.Mkdir(wal+"/of-another-tool", 0o700)))
	b.must("clone again", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{Replace: true}))
	b.emptyByHand()
	b.must("leave what WAL-G leaves", os.MkdirAll(wal+"/.wal-g/prefetch", 0o700))
	photos := filepath.Join(wal, "photos.tar")
	b.must("put something there", os.WriteFile(photos, nil, 0o600))
	b.wantClass("clone over something else", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}), pgmgr.ErrBroken)
	b.must("take it away", os.Remove(photos))
	b.must("clone into the emptied directory", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	b.wantWALAt(wal)
	b.startReplica(a).awaitStreaming(a)

	cfg.Basebackup = []pgmgr.Option{{Name: "waldir", Value: a.Config().ConfPath("pg_wal")}}
	b.must("reconfigure", b.Reconfigure(cfg))
	b.wantClass("check before the stop", b.CheckClone(b.ctx(), a.upstream(), pgmgr.CloneOptions{Replace: true}), pgmgr.ErrBroken)
	b.stop()
	b.wantClass("clone over the WAL of a running server", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{Replace: true}), pgmgr.ErrBroken)
}

// An operator has moved the WAL to another disk. A new copy has its WAL there too, even after a failed attempt.
func TestACopyKeepsALinkToTheWAL(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	b.stop()
	wal, link := filepath.Join(t.TempDir(), "wal"), b.Config().ConfPath("pg_wal")
	b.must("move the WAL", os.Rename(link, wal))
	b.must("link it", os.Symlink(wal, link))
	b.startReplica(a).awaitStreaming(a)
	b.stop()

	cfg := b.Config()
	fast := cfg.Basebackup
	cfg.Basebackup = []pgmgr.Option{{Name: "no-such-option"}}
	b.must("reconfigure", b.Reconfigure(cfg))
	b.wantClass("clone with a wrong option", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{Replace: true}), pgmgr.ErrUnavailable)
	cfg.Basebackup = fast
	b.must("reconfigure", b.Reconfigure(cfg))
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{Replace: true}))
	b.wantWALAt(wal)
	b.startReplica(a).awaitStreaming(a)
}
