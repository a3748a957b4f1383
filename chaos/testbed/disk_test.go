package testbed

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/workload"
)

// TestSmallDisks runs a real cluster on small disks. A replica's disk becomes read-only, and the replica can't start
// until it is writable again. A full disk is checked with single files.
func TestSmallDisks(t *testing.T) {
	all := []sandbox.Disk{sandbox.DataDisk, sandbox.WALDisk, sandbox.JournalDisk, sandbox.RaftDisk}
	w, primary := raise(t,
		Options{Disks: all, Cluster: sandbox.Options{TTL: 4 * time.Second, LoopWait: time.Second, RetryTimeout: time.Second}})
	replica := w.Cluster.Nodes()[0]
	if replica == primary {
		replica = w.Cluster.Nodes()[1]
	}
	for _, n := range w.Cluster.Nodes() {
		wal, err := filepath.EvalSymlinks(filepath.Join(n.DataDir(), "pg_wal"))
		testcluster.Must(t, err)
		for d, dir := range map[sandbox.Disk]string{
			sandbox.DataDisk: n.DataDir(), sandbox.WALDisk: wal, sandbox.JournalDisk: n.JournalDir(), sandbox.RaftDisk: n.RaftDir(),
		} {
			entries, err := os.ReadDir(dir)
			if err != nil || len(entries) == 0 || !strings.HasPrefix(dir, mountPoint(w.Cluster.Dir(), n.Name(), d)+"/") {
				t.Errorf("%s: the directory of %s is %s, with %d entries: %v", n.Name(), d, dir, len(entries), err)
			}
		}
	}
	full(t, w, replica)

	testcluster.Must(t, w.ReadOnly(replica.Name(), sandbox.DataDisk))
	if err := os.WriteFile(filepath.Join(replica.DataDir(), "base", "new"), nil, 0o600); !errors.Is(err, unix.EROFS) {
		t.Errorf("a new file on a read-only disk: %v", err)
	}
	testcluster.Must(t, replica.KillPostmaster())
	for log := ""; !strings.Contains(log, "Read-only file system"); log = replica.Tail(400) {
		if !wait(w.ctx) {
			t.Fatal("the replica's server doesn't complain")
		}
	}
	if _, runs := replica.PostmasterPID(); runs {
		t.Error("PostgreSQL runs on a read-only disk")
	}
	testcluster.Must(t, w.Writable(replica.Name(), sandbox.DataDisk))
	w.whole()
	fromInside(t, w, replica)
}

// full fills the replica's journal disk, and frees it. The cluster doesn't need it (S19).
func full(t *testing.T, w *world, replica *sandbox.Node) {
	t.Helper()
	filler := filepath.Join(mountPoint(w.Cluster.Dir(), replica.Name(), sandbox.JournalDisk), "filler")
	page := []byte(strings.Repeat("x", 64<<10))
	testcluster.Must(t, w.Fill(replica.Name(), sandbox.JournalDisk))
	if err := os.WriteFile(filler, page, 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("writing to a full disk: %v", err)
	}
	w.whole()
	testcluster.Must(t, w.Free(replica.Name(), sandbox.JournalDisk), os.WriteFile(filler, page, 0o600), os.Remove(filler))
	if err := w.Fill("s1", sandbox.JournalDisk); err == nil {
		t.Error("a disk was filled that isn't there")
	}
}

// fromInside checks that a writer on a host is cut off together with that host.
func fromInside(t *testing.T, w *world, replica *sandbox.Node) {
	t.Helper()
	inner := workload.NewWriter(workload.WriterConfig{
		DSN: w.Cluster.DSN(), Nodes: w.Cluster.PortNames(), Origin: time.Now(), Dial: w.Host(replica.Name()).DialContext,
	})
	ctx, stop := context.WithCancel(w.ctx)
	done := make(chan error, 1)
	go func() { done <- inner.Run(ctx) }()
	testcluster.Must(t, inner.Await(ctx, 10, 0))
	l := w.cut(Partition{Hosts: []string{replica.Name()}, Traffic: Members})
	before := inner.Acked()
	short, cancel := context.WithTimeout(ctx, 3*time.Second)
	// One insert may be on its way. Its own host could have become the primary.
	if err := inner.Await(short, before+2, 0); err == nil && inner.Last().Node != replica.Name() {
		t.Errorf("a writer on a host that is cut off was answered by %s", inner.Last().Node)
	}
	cancel()
	w.heal(l)
	testcluster.Must(t, inner.Await(ctx, before+10, 0))
	stop()
	testcluster.Must(t, <-done)
}
