package embedded

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pgregent/regent/internal/base/routines"
)

// disk wraps the raft directory, to handle write failures.
//
// raft handles entries that cannot be stored, and retries by itself. A leader steps down, and a voter with a working
// disk takes over. A follower does not confirm entries until its disk works again.
//
// Two kinds of write instead block here until they succeed. The node takes no part in elections meanwhile, and recovers
// afterwards. One is the term, because raft panics if it cannot store that. The other is the entries that follow a
// truncation, because raft would continue from the log's old end, which is gone.
type disk struct {
	logAndTerms // reads go straight to it
	speed       *speed
	queued      *queued
	dir         string
	log         *throttle
	ctx         context.Context // ends when the store is closed
	cut         atomic.Bool     // the log was truncated, and nothing was stored since

	mu      sync.Mutex // guards what follows
	trouble error
	// entries is true if the failed write was of log entries. Terms and votes need no new space, so writing them says
	// nothing about free space.
	entries bool

	probing sync.Mutex // held while the free space is probed
}

// logAndTerms is what raft keeps in the raft directory.
type logAndTerms interface {
	raft.LogStore
	raft.StableStore
}

// termKey is the key that raft must be able to write, or it panics.
const termKey = "CurrentTerm"

// diskRetry is how often an essential write is retried.
const diskRetry = 500 * time.Millisecond

// waitRetry waits for the next try. If the store is closed first, it ends the goroutine, because returning an error
// would make raft panic.
func (d *disk) waitRetry() {
	if !routines.Pause(d.ctx, diskRetry) {
		runtime.Goexit()
	}
}

// note logs the first of a series of failures, and the recovery. entries is true if the write was of log entries, or
// needed as much space.
func (d *disk) note(err error, entries bool) error {
	d.mu.Lock()
	before := d.trouble
	if err == nil && d.entries && !entries {
		d.mu.Unlock()
		return nil
	}
	d.trouble, d.entries = err, err != nil && entries
	d.mu.Unlock()
	switch {
	case err != nil:
		what := "the raft directory can't be written: this node can't vote on writes or lead the store until it can"
		if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
			what = "the disk of the raft directory is full: this node can't vote on writes or lead the store until there is space"
		}
		d.log.warn(what, d.dir, "dir", d.dir, "err", err)
		return fmt.Errorf("write to %s: %w", d.dir, err)
	case before != nil:
		d.log.logger.Info("the raft directory can be written again", "dir", d.dir)
	}
	return nil
}

// problem returns why the last write failed or the current one is stalled, or nil.
func (d *disk) problem() error {
	if under := d.speed.stalledFor(); under > 0 {
		return fmt.Errorf("%w, for %v: %s", errDiskStalled, under.Round(time.Millisecond), d.dir)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.trouble
}

// room is the space that an entry may need, including the log file's overhead.
const room = 256 << 10

// fit returns nil if this node could store entries as the leader. If the last attempt failed, it probes for free space.
// A leader that cannot store steps down at once. Without this check it would be elected again and again, because its
// log is as long as any other.
func (d *disk) fit() error {
	d.mu.Lock()
	ill := d.trouble != nil && d.entries
	d.mu.Unlock()
	if !ill {
		return nil
	}
	d.probing.Lock()
	defer d.probing.Unlock()
	return d.note(probe(filepath.Join(d.dir, "room")), true)
}

// probe writes a file of the size of room, and removes it.
func probe(path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(make([]byte, room))
	return errors.Join(err, f.Sync(), f.Close(), os.Remove(path))
}

// StoreLog implements raft.LogStore.
func (d *disk) StoreLog(entry *raft.Log) error { return d.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore. After a truncation it returns only when the entries are stored.
func (d *disk) StoreLogs(entries []*raft.Log) error {
	for {
		err := d.append(entries)
		if err == nil {
			d.cut.Store(false)
		}
		if err == nil || !d.cut.Load() {
			return err
		}
		d.waitRetry()
	}
}

func (d *disk) append(entries []*raft.Log) error {
	d.speed.begin()
	err := d.logAndTerms.StoreLogs(entries)
	if took := d.speed.end(); took >= d.speed.stall {
		d.log.info("the disk of the raft directory responds again", d.dir, "dir", d.dir, "stood_still", took.Round(time.Millisecond))
	}
	err = d.note(err, true)
	if err == nil {
		d.queued.stored(entries...)
	}
	return err
}

// DeleteRange implements raft.LogStore. It removes old entries that a snapshot covers, or truncates the log's end
// before raft stores a new leader's entries.
func (d *disk) DeleteRange(low, high uint64) error {
	if err := d.note(d.logAndTerms.DeleteRange(low, high), false); err != nil {
		return err
	}
	d.queued.deleted(low, high)
	if last, err := d.logAndTerms.LastIndex(); err != nil || last < high {
		d.cut.Store(true)
	}
	return nil
}

// Set implements raft.StableStore.
func (d *disk) Set(key, value []byte) error {
	return d.note(d.speed.timed(func() error { return d.logAndTerms.Set(key, value) }), false)
}

// SetUint64 implements raft.StableStore. For the term it returns only when that is stored.
func (d *disk) SetUint64(key []byte, value uint64) error {
	for {
		err := d.note(d.speed.timed(func() error { return d.logAndTerms.SetUint64(key, value) }), false)
		if err == nil || string(key) != termKey {
			return err
		}
		d.waitRetry()
	}
}
