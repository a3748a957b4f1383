package embedded

import (
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// queued tracks the commands in this node's log that its state machine has not applied yet. raft counts an entry as
// applied once it has queued it for the state machine. On a busy host that may be tens of milliseconds behind, and a
// view would then claim to be newer than it is.
type queued struct {
	mu       sync.Mutex // guards commands
	commands []uint64   // indexes, ascending
}

// fill finds such commands when a node starts. They are those after its newest snapshot, which raft restores at once.
func (q *queued) fill(f *raftDir) error {
	snaps, err := f.snaps.List()
	if err != nil {
		return fmt.Errorf("raft directory: list snapshots: %w", err)
	}
	last, err := f.logs.LastIndex()
	if err != nil {
		return fmt.Errorf("raft directory: read the log: %w", err)
	}
	next, err := f.logs.FirstIndex()
	if err != nil {
		return fmt.Errorf("raft directory: read the log: %w", err)
	}
	if len(snaps) > 0 {
		next = max(next, snaps[0].Index+1)
	}
	for ; next > 0 && next <= last; next++ {
		var entry raft.Log
		if err := f.logs.GetLog(next, &entry); err != nil {
			return fmt.Errorf("raft directory: read entry %d: %w", next, err)
		}
		q.stored(&entry)
	}
	return nil
}

func (q *queued) stored(entries ...*raft.Log) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, entry := range entries {
		if entry.Type == raft.LogCommand {
			q.commands = append(q.commands, entry.Index)
		}
	}
}

// deleted forgets entries that a new leader overwrote, or that a snapshot replaced.
func (q *queued) deleted(low, high uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.commands = slices.DeleteFunc(q.commands, func(index uint64) bool { return index >= low && index <= high })
}

// applied forgets the entries that the state machine has now applied.
func (q *queued) applied(index uint64) { q.deleted(0, index) }

// restored forgets all entries, because a snapshot from the leader has replaced them.
func (q *queued) restored() { q.deleted(0, ^uint64(0)) }

// bound returns how far the state machine really is, given raft's applied index.
func (q *queued) bound(applied uint64) uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.commands) > 0 && q.commands[0] <= applied {
		return q.commands[0] - 1
	}
	return applied
}
