package backups

import (
	"context"
	"errors"
	"log/slog"
	"reflect"
	"sync"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/health"
)

// diskWithin is how long a report, or the end of Run, waits for the files. Their disk may hang.
const diskWithin = 100 * time.Millisecond

// Tracker is the agent's part. It has no timer: it uses the disk only when the key or the settings change, or for a report.
type Tracker struct {
	dir  string
	log  *slog.Logger
	wake chan struct{}

	mu      sync.Mutex // guards the rest, and is never held for the disk
	known   content
	stored  health.BackupRecord
	member  Member
	version events.Revision
	// These are 0 if no backups, or no verifications, are expected.
	maxAge, verifyMaxAge time.Duration
	// heard is set once a view has come, and exists if that view has a cluster.
	heard, exists bool
	// synced is closed when the next pass over the files has ended.
	synced chan struct{}
}

// NewTracker returns a Tracker for a member's regent.run_dir.
func NewTracker(runDir string, log *slog.Logger) *Tracker {
	return &Tracker{dir: runDir, log: log, wake: make(chan struct{}, 1), synced: make(chan struct{})}
}

// Expect sets how old the last good backup and verification may be, or 0 for those that aren't expected. It never blocks.
func (t *Tracker) Expect(maxAge, verifyMaxAge time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.maxAge != maxAge || t.verifyMaxAge != verifyMaxAge {
		t.maxAge, t.verifyMaxAge = maxAge, verifyMaxAge
		routines.Notify(t.wake)
	}
}

// Observe takes a view of the store. It never blocks.
func (t *Tracker) Observe(v dcs.View) {
	kv, _ := v.Get(Key)
	initialize, _ := v.Get(dcs.KeyInitialize)
	t.mu.Lock()
	defer t.mu.Unlock()
	if exists := len(initialize.Value) > 0; !t.heard || kv.Version != t.version || exists != t.exists {
		t.heard, t.version, t.exists = true, kv.Version, exists
		t.stored = Stored(v)
		t.known.BackupRecord = t.known.Merge(t.stored, time.Now())
		routines.Notify(t.wake)
	}
}

// Report returns nil if this member neither expects backups nor knows of one. storeAnswers says whether its views are current.
func (t *Tracker) Report(storeAnswers bool) *health.BackupReport {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.maxAge == 0 && reflect.ValueOf(t.known.BackupRecord).IsZero() {
		return nil
	}
	synced := t.synced
	t.mu.Unlock()
	routines.Notify(t.wake) // `regent backup` may have reached only its file
	select {
	case <-synced:
	case <-time.After(diskWithin):
	}
	t.mu.Lock()
	return &health.BackupReport{
		BackupRecord: t.known.BackupRecord, MaxAge: t.maxAge, Since: t.known.Since, Now: time.Now().UTC(), Current: t.heard && storeAnswers,
		VerifyMaxAge: t.verifyMaxAge, VerifySince: t.known.VerifySince,
	}
}

// Run keeps the agent's file up to date until ctx ends. It abandons a file operation that hangs, to let the agent end.
func (t *Tracker) Run(ctx context.Context) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		for failing := false; ; {
			err := errors.Join(t.sync(), t.publishEnd(ctx))
			if err != nil && !failing {
				t.log.Warn("cannot keep this member's record of backups", "err", err)
			}
			failing = err != nil
			select {
			case <-ctx.Done():
				return
			case <-t.wake:
			}
		}
	}()
	<-ctx.Done()
	select {
	case <-done:
	case <-time.After(10 * diskWithin):
	}
}

func (t *Tracker) sync() error {
	t.mu.Lock()
	defer close(t.synced)
	t.synced = make(chan struct{})
	t.mu.Unlock()
	made, unread := read(t.dir, madeFile)
	saved, damaged := read(t.dir, seenFile)
	now, ended := time.Now().UTC(), t.reviewDamage()

	t.mu.Lock()
	t.known.BackupRecord = saved.Merge(made.BackupRecord, now).Merge(t.known.BackupRecord, now).Merge(ended, now)
	t.known.Since = t.since(t.maxAge, t.known.Since, saved.Since, now)
	t.known.VerifySince = t.since(t.verifyMaxAge, t.known.VerifySince, saved.VerifySince, now)
	known := t.known
	t.mu.Unlock()
	if reflect.DeepEqual(known, saved) && damaged == nil {
		return unread
	}
	return errors.Join(unread, damaged, write(t.dir, seenFile, known))
}

// since returns when something with this limit was first expected in a cluster that exists, or zero.
func (t *Tracker) since(limit time.Duration, known, saved, now time.Time) time.Time {
	switch {
	case limit == 0:
		return time.Time{}
	case !known.IsZero():
		return known
	case !saved.IsZero() && saved.Before(now):
		return saved
	case t.exists:
		return now
	}
	return time.Time{}
}
