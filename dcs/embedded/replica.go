package embedded

import (
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/embedded/kv"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

// replica is this node's copy of the replicated state machine. It implements raft.FSM.
type replica struct {
	// changed signals that the content has changed. deadlines signals that the next lease to expire may have changed.
	changed   routines.Signal
	deadlines routines.Signal

	now func() events.Instant
	// queued is told what was applied.
	queued queued
	// running is set once raft runs. Snapshots then come from a leader, not from the local directory.
	running atomic.Bool

	mu      sync.Mutex // guards the rest
	machine *kv.Machine
	// applied is when this node last applied an entry. That is no earlier than the moment that the state machine's clock
	// represents. It is zero if no entry was applied.
	applied events.Instant
	view    dcs.View // of the content; rebuilt when the revision grows, never changed in place
	changer position // the last entry that changed the content
}

func newReplica(now func() events.Instant) *replica {
	return &replica{now: now, machine: kv.New()}
}

// Apply implements raft.FSM. Its answer is a kv.Result.
func (r *replica) Apply(entry *raft.Log) any {
	r.mu.Lock()
	term, next, any := r.machine.NextDeadline()
	result := r.machine.Apply(entry.Term, entry.Data)
	r.applied = r.now()
	changed := r.refresh(position{entry.Index, entry.Term})
	r.queued.applied(entry.Index)
	term2, next2, any2 := r.machine.NextDeadline()
	r.mu.Unlock()
	if changed {
		r.changed.Raise()
	}
	// Signal only an earlier deadline. For a later one, the waiter checks again when the old one passes.
	if any2 && (!any || term2 != term || next2 < next) {
		r.deadlines.Raise()
	}
	return result
}

// lastApplied is when this node last applied an entry; zero: never.
func (r *replica) lastApplied() events.Instant {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.applied
}

// refresh rebuilds the view if the content changed. The caller holds mu.
func (r *replica) refresh(by position) bool {
	if r.machine.Revision() == r.view.Revision && r.view.KVs != nil {
		return false
	}
	before := r.view.Revision
	r.view = dcs.View{Revision: r.machine.Revision(), KVs: r.machine.Content()}
	r.changer = by
	return r.view.Revision != before
}

// content is the view without its age.
func (r *replica) content() dcs.View {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.view
}

// newest is the last entry that changed the content.
func (r *replica) newest() position {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changer
}

// lockHolder returns the value of the leader key, or "" if there is none.
func (r *replica) lockHolder() events.NodeName {
	r.mu.Lock()
	defer r.mu.Unlock()
	name, _ := r.machine.Value(dcs.KeyLeader)
	return events.NodeName(name)
}

func (r *replica) nextDeadline() (term uint64, at time.Duration, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.NextDeadline()
}

// Snapshot implements raft.FSM.
func (r *replica) Snapshot() (raft.FSMSnapshot, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return snapshot{r.machine.Clone()}, nil
}

// Restore implements raft.FSM.
func (r *replica) Restore(from io.ReadCloser) error {
	data, err := io.ReadAll(from)
	if err != nil {
		return fmt.Errorf("restore snapshot: %w", err)
	}
	if err := from.Close(); err != nil {
		return fmt.Errorf("restore snapshot: %w", err)
	}
	r.mu.Lock()
	err = r.machine.Restore(data)
	if err == nil {
		r.applied = r.now() // later than when the clock moved, which is the safe side
		r.refresh(r.changer)
		if r.running.Load() {
			r.queued.restored()
		}
	}
	r.mu.Unlock()
	if err != nil {
		return fmt.Errorf("restore snapshot: %w", err)
	}
	r.changed.Raise()
	r.deadlines.Raise()
	return nil
}

type snapshot struct{ machine *kv.Machine }

// Persist implements raft.FSMSnapshot.
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	data, err := s.machine.Snapshot()
	if err == nil {
		_, err = sink.Write(data)
	}
	if err != nil {
		return fmt.Errorf("persist snapshot: %w", joinCancel(err, sink))
	}
	if err := sink.Close(); err != nil {
		return fmt.Errorf("persist snapshot: %w", err)
	}
	return nil
}

func joinCancel(err error, sink raft.SnapshotSink) error {
	if cancelErr := sink.Cancel(); cancelErr != nil {
		return fmt.Errorf("%w; cancel: %w", err, cancelErr)
	}
	return err
}

// Release implements raft.FSMSnapshot.
func (snapshot) Release() {}
