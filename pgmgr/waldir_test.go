package pgmgr

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/pgregent/regent/pgmgr/pgdata"
)

// emptyByHand removes what the data directory holds, and nothing outside.
func (n *node) emptyByHand() {
	n.t.Helper()
	entries, err := os.ReadDir(n.config().DataDir)
	n.must("look into the data directory", err)
	for _, e := range entries {
		n.must("empty it", os.RemoveAll(filepath.Join(n.config().DataDir, e.Name())))
	}
}

func (n *node) wantWALAt(dir string) {
	n.t.Helper()
	if to, err := os.Readlink(n.config().confPath("pg_wal")); err != nil || to != dir {
		n.t.Fatalf("pg_wal leads to %q (%v), not to %s", to, err, dir)
	}
}

// An option names the WAL directory. WAL that a former copy left there is removed, but any other file blocks the copy.
func TestACopyEmptiesTheFolderNamedForItsWAL(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := emptyNode(t, "b")
	cfg := b.config()
	wal := filepath.Join(t.TempDir(), "wal")
	cfg.Basebackup = []Option{{Name: "no-sync"}, {Name: "waldir", Value: wal}}
	b.must("reconfigure", b.Reconfigure(cfg))
	b.must("clone", b.Clone(b.ctx(), a.upstream(), CloneOptions{}))
	b.must("write a history file", os.WriteFile(filepath.Join(wal, pgdata.HistoryFile(2)), nil, 0o600))
	b.must("set it aside", cfg.setAsideHistory(2))
	b.must("clone again", b.Clone(b.ctx(), a.upstream(), CloneOptions{Replace: true}))
	b.emptyByHand()
	photos := filepath.Join(wal, "photos.tar")
	b.must("put something there", os.WriteFile(photos, nil, 0o600))
	b.wantClass("clone over something else", b.Clone(b.ctx(), a.upstream(), CloneOptions{}), ErrBroken)
	b.must("take it away", os.Remove(photos))
	b.must("clone into the emptied directory", b.Clone(b.ctx(), a.upstream(), CloneOptions{}))
	b.wantWALAt(wal)
	b.startReplica(a).awaitStreaming(a)
	b.stop()

	cfg.Basebackup = []Option{{Name: "waldir", Value: a.config().confPath("pg_wal")}}
	b.must("reconfigure", b.Reconfigure(cfg))
	b.wantClass("clone over the WAL of a running server", b.Clone(b.ctx(), a.upstream(), CloneOptions{Replace: true}), ErrBroken)
}

// An operator has moved the WAL to another disk. A new copy has its WAL there too, even after a failed attempt.
func TestACopyKeepsALinkToTheWAL(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	b.stop()
	wal, link := filepath.Join(t.TempDir(), "wal"), b.config().confPath("pg_wal")
	b.must("move the WAL", os.Rename(link, wal))
	b.must("link it", os.Symlink(wal, link))
	b.startReplica(a).awaitStreaming(a)
	b.stop()

	cfg := b.config()
	fast := cfg.Basebackup
	cfg.Basebackup = []Option{{Name: "no-such-option"}}
	b.must("reconfigure", b.Reconfigure(cfg))
	b.wantClass("clone with a wrong option", b.Clone(b.ctx(), a.upstream(), CloneOptions{Replace: true}), ErrUnavailable)
	cfg.Basebackup = fast
	b.must("reconfigure", b.Reconfigure(cfg))
	b.must("clone", b.Clone(b.ctx(), a.upstream(), CloneOptions{Replace: true}))
	b.wantWALAt(wal)
	b.startReplica(a).awaitStreaming(a)
}

func TestEverythingOfOursInAWALDirectoryIsKnown(t *testing.T) {
	t.Parallel()
	names := regexp.MustCompile(walName)
	for name, want := range map[string]bool{
		"000000010000000000000001": true, "00000002.history": true, "00000002.history.tmp": true,
		"00000002.history.set-aside-1767323045000000006": true, "RECOVERYXLOG": true,
		"archive_status": true, "photos.tar": false, "00000002.history.bak": false,
	} {
		if names.MatchString(name) != want {
			t.Errorf("%s: known %t, want %t", name, !want, want)
		}
	}
}
