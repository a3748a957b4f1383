package embedded

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// slowDisk is a raft directory whose writes take longer on demand.
type slowDisk struct {
	logAndTerms
	mu   sync.Mutex // guards the rest
	by   time.Duration
	gate chan struct{} // nil: open
}

func (l *slowDisk) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

func (l *slowDisk) StoreLogs(entries []*raft.Log) error {
	l.wait()
	return l.logAndTerms.StoreLogs(entries)
}

func (l *slowDisk) Set(key, value []byte) error {
	l.wait()
	return l.logAndTerms.Set(key, value)
}

func (l *slowDisk) SetUint64(key []byte, value uint64) error {
	l.wait()
	return l.logAndTerms.SetUint64(key, value)
}

func (l *slowDisk) wait() {
	l.mu.Lock()
	by, gate := l.by, l.gate
	l.mu.Unlock()
	if gate != nil {
		<-gate
	}
	routines.Pause(context.Background(), by)
}

func (l *slowDisk) slowDown(by time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.by = by
}

// stop blocks writes until goOn is called.
func (l *slowDisk) stop() (goOn func()) {
	gate := make(chan struct{})
	l.mu.Lock()
	defer l.mu.Unlock()
	l.gate = gate
	return sync.OnceFunc(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.gate = nil
		close(gate)
	})
}

// slowDiskCluster returns three nodes whose disks the test controls.
func slowDiskCluster(t *testing.T) (*cluster, []*slowDisk) {
	c := newCluster(t, 3)
	disks := []*slowDisk{{}, {}, {}}
	for i, n := range c.nodes {
		n.cfg.Timings.TransferPause = 300 * time.Millisecond
		n.cfg.diskOf = func(raftDir logAndTerms) logAndTerms {
			disks[i].logAndTerms = raftDir
			return disks[i]
		}
	}
	c.startAll()
	// Until a node knows that it is part of the cluster, it sends its calls through the other nodes.
	eventually(t, "all take part", func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *node) bool { return !n.store.participating() })
	})
	return c, disks
}

// A write on the leader stalls. The leader stops sending, another node takes over, and the old leader's node can still
// use the store. It follows again when its disk responds.
func TestALeaderWhoseDiskStandsStillIsReplaced(t *testing.T) {
	slow(t)
	c, disks := slowDiskCluster(t)
	old := c.leader()
	goOn := disks[old].stop()
	defer goOn()
	began := time.Now()
	c.put(c.nodes[c.follower(old)].store, "k", "1", "")
	took := time.Since(began)
	t.Logf("written %v after the leader's disk stood still", took.Round(time.Millisecond))
	if took > 5*time.Second && testset.Timed() {
		t.Errorf("the write took %v", took)
	}
	next := c.leader(old)
	began = time.Now()
	c.put(c.nodes[old].store, "own", "1", "")
	t.Logf("a write through the node whose disk stands still took %v", time.Since(began).Round(time.Millisecond))
	c.nodes[old].says(t, "the disk of the raft directory is stalled")
	if st := c.nodes[old].store.status(); st.Trouble == "" {
		t.Errorf("it doesn't say what it has: %+v", st)
	}
	goOn()
	eventually(t, "the old leader follows", func() bool {
		st := c.nodes[old].store.status()
		v, err := c.nodes[old].store.View(c.ctx(), dcs.Local)
		_, ok := v.Get("own")
		return err == nil && ok && st.Role == RoleVoter && st.Trouble == "" && v.Age >= 0 && v.Age < time.Second
	})
	c.nodes[old].says(t, "the disk of the raft directory responds again")
	if got := c.get(c.nodes[next].store, "k"); got != "1" {
		t.Errorf("k is %s", got)
	}
}

// If no other node can lead, the leader resumes when the stall ends.
func TestALeaderWhoseDiskStandsStillGoesOnWhenNobodyElseCanLead(t *testing.T) {
	slow(t)
	c, disks := slowDiskCluster(t)
	old := c.leader()
	c.stop(c.follower(old))
	term := c.nodes[old].store.status().Term
	goOn := disks[old].stop()
	written := make(chan events.Revision)
	other := c.nodes[c.follower(old)].store
	go func() { written <- c.put(other, "k", "1", "") }()
	eventually(t, "the other one notices the silence", func() bool { return other.status().LeaderID == "" })
	goOn()
	<-written
	if st := c.nodes[c.leader()].store.status(); st.Term > term+1 {
		t.Errorf("term %d became %d: elections that nobody could win were held", term, st.Term)
	}
}

// The leader's writes are slow, and those of another voter are not. That voter takes over.
func TestALeaderWithASlowDiskHandsOn(t *testing.T) {
	testset.OnlyAll(t)
	slow(t)
	c, disks := slowDiskCluster(t)
	lagging := c.leader()
	limit := c.nodes[lagging].store.disk.speed.slow
	disks[lagging].slowDown(limit + limit/3)
	next := lagging
	eventually(t, "another node leads", func() bool {
		c.put(c.nodes[lagging].store, "k", "1", "")
		next = c.leader()
		return next != lagging
	})
	c.nodes[lagging].says(t, "moved the raft leader off a node whose disk is slow")
	// The slow node does not lead again, not even to move leadership off the lock holder's node.
	c.put(c.nodes[next].store, dcs.KeyLeader, string(c.nodes[next].cfg.Name), "")
	eventually(t, "the healthy node that isn't the holder's leads", func() bool {
		now := c.leader()
		return now != lagging && now != next
	})
	for range 2 * recentWrites {
		c.put(c.nodes[next].store, "k", "2", "")
	}
	if st := c.nodes[lagging].store.status(); !st.Slow || st.Role == RoleLeader {
		t.Errorf("the slow node's status: %+v", st)
	}
}

// The successor is chosen by each voter's usual write time.
func TestTheSuccessorOfALeaderHasAFasterDisk(t *testing.T) {
	const ms, slow = time.Millisecond, 150 * time.Millisecond
	id := func(name string) raft.ServerID { return raft.ServerID(name + "-0f3e7b1c-0001-0001-0001-000000000001") }
	voters := []raft.Server{{ID: id("b")}, {ID: id("c")}}
	for _, tt := range []struct {
		what       string
		a, b, c    time.Duration
		lockHolder events.NodeName
		want       string // empty: it stays
	}{
		{"the holder's node is left for any that is fast", 1 * ms, 2 * ms, 3 * ms, "a", "b"},
		{"the holder's node is not left for a slow one", 1 * ms, 200 * ms, 3 * ms, "a", "c"},
		{"the holder's node is kept when all others are slow", 1 * ms, 200 * ms, 200 * ms, "a", ""},
		{"a slow one makes way", 200 * ms, 5 * ms, 5 * ms, "b", "c"},
		{"for the holder's node if there is no other", 200 * ms, 5 * ms, 190 * ms, "b", "b"},
		{"for a slow one that is twice as fast", 800 * ms, 700 * ms, 300 * ms, "", "c"},
		{"not for one that is hardly faster", 200 * ms, 150 * ms, 180 * ms, "b", ""},
		{"all are slow: the holder's node is left all the same", 200 * ms, 180 * ms, 180 * ms, "a", "b"},
	} {
		answer := func(name string, write time.Duration) *Status {
			return &Status{ID: string(id(name)), LeaderID: "a", Write: write}
		}
		best, found := successor(voters, []*Status{answer("b", tt.b), answer("c", tt.c)}, health{leader: "a", age: time.Second},
			leaderDisk{usual: tt.a, slow: slow, lockHolder: tt.lockHolder, self: "a"})
		if got := nameOf(best.ID); found != (tt.want != "") || found && got != tt.want {
			t.Errorf("%s: %s, %v, want %q", tt.what, best.ID, found, tt.want)
		}
	}
}

func TestADiskIsJudgedByItsRecentWrites(t *testing.T) {
	var now events.Instant = 1
	s := newSpeed(Timings{LeaderLease: 300}, func() events.Instant { return now })
	write := func(took ...time.Duration) {
		for _, d := range took {
			s.begin()
			now = now.Add(d)
			s.end()
		}
	}
	turned := s.turned.Next()
	write(1000, 1000, 1000, 1000)
	if s.usual() != 0 {
		t.Errorf("judged after four writes: %d", s.usual())
	}
	write(10)
	select {
	case <-turned:
	default:
		t.Error("nobody was told that it is slow")
	}
	write(10, 10)
	if s.usual() != 10 {
		t.Errorf("usual is %d, want 10: one stall among fast writes is none", s.usual())
	}
	s.begin()
	now = now.Add(299)
	if s.stalledFor() != 0 {
		t.Errorf("after 299: %d", s.stalledFor())
	}
	now = now.Add(1)
	if s.stalledFor() != 300 {
		t.Errorf("after 300: %d", s.stalledFor())
	}
	s.end()
	if s.stalledFor() != 0 {
		t.Error("it has ended")
	}
}

// Disks are often slow together, because the members share their storage or replay the same WAL. No other leader would do better.
// With the slowest disks, split votes can outlast a lease.
func TestAMajorityWithSlowDisksElectsALeader(t *testing.T) {
	testset.OnlyAll(t)
	const ms = time.Millisecond
	for _, write := range []time.Duration{100 * ms, 200 * ms, 600 * ms} {
		for _, fast := range []int{-1, 0, 1, 2} {
			for _, leaderLost := range []bool{false, true} {
				t.Run(fmt.Sprintf("%v,fast=%d,lost=%t", write, fast, leaderLost), func(t *testing.T) {
					c := linkCase{leaseTimings: usualTimings, members: 3, sites: make([]events.Site, 3), leader: 2}
					c.withCables(t, func(r *linkRun) {
						for i, disk := range r.disks {
							if i != fast {
								disk.slowDown(write)
								defer disk.slowDown(0)
							}
						}
						if leaderLost {
							r.cables.broken.Store(new(breaking(3, 0b110, dropping)))
						}
						r.pass(4 * c.ttl)
						term := r.term()
						r.pass(c.ttl)
						if r.leading() < 0 || r.term() != term {
							r.t.Errorf("no leader lasts: raft's term went from %d to %d", term, r.term())
						}
						if write <= 200*ms && !r.stayed() {
							r.t.Error("the holder has lost its lease")
						}
					})
				})
			}
		}
	}
}

// The calls of a node that stores no entries still succeed, so only its watch can tell its agent of changes.
func TestANodeWhoseDiskStandsStillSeesChanges(t *testing.T) {
	slow(t)
	for _, role := range []string{RoleVoter, RoleLeader} {
		t.Run(role, func(t *testing.T) {
			c, disks := slowDiskCluster(t)
			ill := c.leader()
			if role == RoleVoter {
				ill = c.follower(ill)
			}
			views, err := c.nodes[ill].store.Watch(c.ctx())
			if err != nil {
				t.Fatal(err)
			}
			defer disks[ill].stop()()
			written := c.put(c.nodes[c.follower(ill)].store, "k", "1", "")
			for v := range views {
				if v.Revision >= written {
					return
				}
			}
			t.Error("the watch never showed the change")
		})
	}
}
