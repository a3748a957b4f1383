package embedded

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// smallDisk mounts a file system of a megabyte for a node's raft directory.
func smallDisk(t *testing.T, dir string) {
	t.Helper()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("regent-test", dir, "tmpfs", 0, "size=1m"); err != nil {
		if os.Getenv("CI") != "" {
			t.Fatalf("mount a small disk: %v", err)
		}
		t.Skipf("mount a small disk: %v (needs root)", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			t.Errorf("unmount %s: %v", dir, err)
		}
	})
}

// fill takes all space that is left, as something else on that disk might.
func fill(t *testing.T, dir string) (free func()) {
	t.Helper()
	path := filepath.Join(dir, "filler")
	file, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	block := make([]byte, 4096)
	for err == nil {
		_, err = file.Write(block)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("fill %s: %v", dir, err)
	}
	if err := file.Close(); err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := os.Remove(path); err != nil {
			t.Error(err)
		}
	}
}

// The disk of the raft leader's directory is full. Another voter takes over, and the store keeps working. The node logs
// the problem, and follows again when there is space.
func TestALeaderWithAFullDiskStepsDownAndHeals(t *testing.T) {
	slow(t)
	c := &cluster{t: t, net: newWires()}
	for i := range 3 {
		n := c.addNode(fmt.Sprintf("pg%02d", i+1))
		smallDisk(t, n.cfg.DataDir)
	}
	t.Cleanup(c.stopAll)
	c.setPartners()
	c.startAll()
	full := c.leader()
	free := fill(t, c.nodes[full].cfg.DataDir)
	other := c.follower(full)
	big := strings.Repeat("x", 100_000) // more than a few pages that happen to be free
	c.put(c.nodes[other].store, "k", big, "")
	c.nodes[full].says(t, "the disk of the raft directory is full")
	next := c.leader(full)
	began := time.Now()
	c.put(c.nodes[full].store, "after", "1", "")
	t.Logf("a write through the node whose disk is full took %v", time.Since(began).Round(time.Millisecond))
	if st := c.nodes[full].store.status(); st.Trouble == "" || st.Role == RoleLeader {
		t.Errorf("its status: %+v", st)
	}
	if got := c.get(c.nodes[next].store, "k"); got != big {
		t.Errorf("k has %d bytes", len(got))
	}
	free()
	eventually(t, "the node follows again", func() bool {
		v, err := c.nodes[full].store.View(c.ctx(), dcs.Local)
		_, ok := v.Get("after")
		return err == nil && ok && v.Age >= 0 && v.Age < time.Second && c.nodes[full].store.status().Trouble == ""
	})
	c.nodes[full].says(t, "can be written again")
}

// A node that cannot store entries does not stand for election until there is space, although its terms and votes still
// fit into the file. Otherwise it would be elected and step down, again and again.
func TestANodeWithoutRoomStandsForNoElection(t *testing.T) {
	c := newCluster(t, 1).startAll()
	dir := t.TempDir()
	smallDisk(t, dir)
	inner := &failingDisk{InmemStore: raft.NewInmemStore()}
	d := &disk{logAndTerms: inner, speed: newSpeed(Timings{}, mono.Now), queued: &queued{}, dir: dir, log: c.nodes[0].store.quiet,
		ctx: c.nodes[0].store.life}
	free := fill(t, dir)
	if err := d.fit(); err != nil {
		t.Errorf("before an entry was refused: %v", err)
	}
	inner.full.Store(true)
	if err := d.StoreLog(&raft.Log{Index: 1}); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("an entry on a full disk: %v", err)
	}
	if err := d.SetUint64([]byte(termKey), 7); err != nil {
		t.Fatal(err)
	}
	if d.problem() == nil {
		t.Error("a term that was stored makes the disk well")
	}
	tr := &transport{fit: d.fit}
	if err := tr.RequestPreVote("other", "other", &raft.RequestPreVoteRequest{}, &raft.RequestPreVoteResponse{}); !errors.Is(err,
		syscall.ENOSPC) {
		t.Errorf("it asks for a vote: %v", err)
	}
	free()
	if err := errors.Join(d.fit(), d.problem()); err != nil {
		t.Errorf("with room again: %v", err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

// failingDisk is a log store whose writes fail on demand.
type failingDisk struct {
	*raft.InmemStore
	failing atomic.Bool
	full    atomic.Bool // entries find no room
	tries   atomic.Int32
}

func (s *failingDisk) StoreLogs(entries []*raft.Log) error {
	if s.full.Load() {
		return syscall.ENOSPC
	}
	return s.InmemStore.StoreLogs(entries)
}

func (s *failingDisk) SetUint64(key []byte, value uint64) error {
	s.tries.Add(1)
	if s.failing.Load() {
		return syscall.ENOSPC
	}
	return s.InmemStore.SetUint64(key, value)
}

// A term that can't be stored must never be acted on, and must not end the process.
func TestATermWaitsUntilItIsStored(t *testing.T) {
	c := newCluster(t, 1).startAll()
	inner := &failingDisk{InmemStore: raft.NewInmemStore()}
	inner.failing.Store(true)
	d := &disk{logAndTerms: inner, speed: newSpeed(Timings{}, mono.Now), queued: &queued{}, dir: "x", log: c.nodes[0].store.quiet,
		ctx: c.nodes[0].store.life}
	if err := d.SetUint64([]byte("LastVoteTerm"), 1); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a vote that can't be stored: %v", err)
	}
	done := make(chan error, 1)
	go func() { done <- d.SetUint64([]byte(termKey), 7) }()
	eventually(t, "the term is tried again", func() bool { return inner.tries.Load() >= 3 })
	inner.failing.Store(false)
	if err := <-done; err != nil {
		t.Error(err)
	}
	if got, err := inner.GetUint64([]byte(termKey)); err != nil || got != 7 {
		t.Errorf("the term is %d, %v", got, err)
	}
	inner.failing.Store(true)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		err := d.SetUint64([]byte(termKey), 8)
		t.Errorf("the call returned %v although the term isn't stored", err)
		runtime.Goexit()
	}()
	eventually(t, "the term is tried", func() bool { return inner.tries.Load() >= 5 })
	c.stop(0)
	<-ended
}

// fullAfterTruncation is a raft directory that has no space for entries once the log was truncated.
type fullAfterTruncation struct {
	logAndTerms
	full  atomic.Bool
	cut   atomic.Bool
	tries atomic.Int32
}

func (s *fullAfterTruncation) DeleteRange(low, high uint64) error {
	s.cut.Store(true)
	return s.logAndTerms.DeleteRange(low, high)
}

func (s *fullAfterTruncation) StoreLogs(entries []*raft.Log) error {
	if s.cut.Load() && s.full.Load() {
		s.tries.Add(1)
		return syscall.ENOSPC
	}
	return s.logAndTerms.StoreLogs(entries)
}

// A leader that was cut off comes back with an entry that no other node has. Its log is truncated for the others'
// entries, and there is no space for them. raft would then continue from an end that is gone.
func TestAVoterWhoseLogWasCutWaitsForRoom(t *testing.T) {
	testset.OnlyAll(t)
	slow(t)
	for _, closed := range []bool{false, true} {
		t.Run(fmt.Sprintf("closed=%v", closed), func(t *testing.T) {
			c := newCluster(t, 3)
			disks := make([]fullAfterTruncation, len(c.nodes))
			for i, n := range c.nodes {
				n.cfg.diskOf = func(raftDir logAndTerms) logAndTerms {
					disks[i].logAndTerms = raftDir
					return &disks[i]
				}
			}
			c.startAll()
			old := c.leader()
			disk := &disks[old]
			c.put(c.nodes[old].store, "k", "1", "")
			c.net.isolate(c.nodes[old].cfg.SelfAddr)
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			_, err := c.nodes[old].store.Commit(ctx, dcs.Txn{Writes: []dcs.Write{dcs.Put("k", []byte("lost"))}})
			if !errors.Is(err, dcs.ErrUnknown) {
				t.Fatalf("an entry in the log of a leader without a majority: %v", err)
			}
			c.put(c.nodes[c.leader(old)].store, "k", "2", "")
			disk.full.Store(true)
			c.net.heal(c.nodes[old].cfg.SelfAddr)
			eventually(t, "its log is cut, and finds no room", func() bool { return disk.tries.Load() > 0 })
			if closed {
				began := time.Now()
				c.stop(old)
				if took := time.Since(began); took > 5*time.Second && testset.Timed() {
					t.Errorf("its store was closed in %v", took)
				}
				disk.full.Store(false)
				c.start(old)
			}
			disk.full.Store(false)
			eventually(t, "it follows", func() bool {
				v, err := c.nodes[old].store.View(c.ctx(), dcs.Local)
				kv, _ := v.Get("k")
				return err == nil && string(kv.Value) == "2" && v.Age >= 0 && v.Age < time.Second
			})
		})
	}
}

// The log and its file stay small, however much is written: snapshots replace entries.
func TestTheLogIsBoundedUnderLoad(t *testing.T) {
	testset.OnlyAll(t)
	slow(t)
	c := newCluster(t, 3)
	c.tune = func(cfg *Config) { cfg.snapshotEvery = 200 * time.Millisecond }
	c.startAll()
	leader := c.leader()
	store := c.nodes[leader].store
	const entries = 5_000
	value := strings.Repeat("v", 200)
	writers := make(chan int, 64)
	var failed atomic.Int32
	done := make(chan struct{})
	for range 64 {
		go func() {
			defer func() { done <- struct{}{} }()
			for i := range writers {
				if _, err := store.Commit(c.ctx(), dcs.Txn{Writes: []dcs.Write{{Key: fmt.Sprintf("k%d", i%20), Value: []byte(value)}}}); err != nil &&
					dcs.ClassOf(err) != events.Unknown {
					failed.Add(1)
				}
			}
		}()
	}
	for i := range entries {
		writers <- i
	}
	close(writers)
	for range 64 {
		<-done
	}
	if failed.Load() > 0 {
		t.Errorf("%d writes failed", failed.Load())
	}
	for i, n := range c.nodes {
		eventually(t, "old entries are dropped", func() bool {
			first, err := n.store.raftDir.logs.FirstIndex()
			last, err2 := n.store.raftDir.logs.LastIndex()
			return errors.Join(err, err2) == nil && last > entries/2 && last-first < 3*trailing
		})
		info, err := os.Stat(filepath.Join(n.cfg.DataDir, logFile))
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("node %d: a file of %d kB after %d entries", i, info.Size()/1024, entries)
		if info.Size() > 32<<20 {
			t.Errorf("node %d: the log's file has %d MB", i, info.Size()>>20)
		}
	}
	c.stop(leader)
	c.start(leader)
	eventually(t, "the node that starts from a snapshot has all", func() bool {
		v, err := c.nodes[leader].store.View(c.ctx(), dcs.Local)
		return err == nil && len(v.KVs) == 20 && v.Age >= 0
	})
}
