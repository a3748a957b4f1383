package embedded

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

// The leader writes every entry to its own disk before it sends it, so a slow disk on the leader delays all renewals. A
// stalled write also blocks raft's main loop. Nothing is committed then, but heartbeats continue, and keep the others
// from electing a leader with a working disk.
//
// So a leader with slow writes transfers leadership to a faster voter (placement.go). A leader with a stalled write
// stops sending. The others then elect a new leader after their timeout, and this node uses the store through them.

// recentWrites is how many writes the median is taken over, so up to half of them may be outliers.
const recentWrites = 5

// speed measures how long writes to the raft directory take. Its methods never wait for the disk.
type speed struct {
	now func() events.Instant
	// slow is the median write time from which a disk counts as slow. stall is the duration from which a running write
	// counts as stalled.
	slow, stall time.Duration
	turned      routines.Signal // signals that the disk has become slow, or fast again
	recorded    func()          // is called after each write

	mu    sync.Mutex     // guards the rest
	began events.Instant // the start of the running write; 0 if there is none
	took  []time.Duration
}

// newSpeed derives the thresholds from the leader lease. Half of it is slow, because a renewal needs the other half for
// the network and the followers. All of it is a stall, because a leader may not be out of contact for longer.
func newSpeed(t Timings, now func() events.Instant) *speed {
	return &speed{now: now, slow: t.LeaderLease / 2, stall: t.LeaderLease, recorded: func() {}}
}

func (s *speed) begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.began = s.now()
}

// end returns how long the write took.
func (s *speed) end() (took time.Duration) {
	s.mu.Lock()
	took, s.began = s.now().Sub(s.began), 0
	s.mu.Unlock()
	s.record(took)
	return took
}

// timed measures a write of the term or the vote. Without a leader there are no others. It may run beside a write of the log.
func (s *speed) timed(write func() error) error {
	began := s.now()
	defer func() { s.record(s.now().Sub(began)) }()
	return write()
}

func (s *speed) record(took time.Duration) {
	s.mu.Lock()
	before := s.usualLocked() >= s.slow
	if len(s.took) == recentWrites {
		s.took = s.took[1:]
	}
	s.took = append(s.took, took)
	after := s.usualLocked() >= s.slow
	s.mu.Unlock()
	if before != after {
		s.turned.Raise()
	}
	s.recorded()
}

// usual is the median of the recent writes; 0 until there were enough.
func (s *speed) usual() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.usualLocked()
}

func (s *speed) usualLocked() time.Duration {
	if len(s.took) < recentWrites {
		return 0
	}
	sorted := slices.Sorted(slices.Values(s.took))
	return sorted[len(sorted)/2]
}

// stalledFor returns how long the running write has taken if it is stalled, and 0 otherwise. A write that takes its usual time is
// not, or else no leader would last while all disks are slow.
func (s *speed) stalledFor() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.began == 0 {
		return 0
	}
	if under := s.now().Sub(s.began); under >= max(s.stall, 2*s.usualLocked()) {
		return under
	}
	return 0
}

// errDiskStalled means that a write to the raft directory is taking longer than the leader lease.
var errDiskStalled = errors.New("the disk of the raft directory is stalled")

// muted reports whether this node must stop sending as the leader, because its disk is stalled.
func (d *disk) muted() bool {
	under := d.speed.stalledFor()
	if under > 0 {
		d.log.warn("the disk of the raft directory is stalled: this node sends nothing until the disk responds, so that another "+
			"node can lead the store",
			d.dir, "dir", d.dir, "for", under.Round(time.Millisecond))
	}
	return under > 0
}
