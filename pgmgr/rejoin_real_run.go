package pgmgr

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// pg_rewind first reads, which may take long and can be repeated. Then it changes the data, which is unusable until it ends.

// ErrOrderlyStop, as the cause of a cancellation, ends Rewind only if pg_rewind has not begun to change the data.
var ErrOrderlyStop = errors.New("the agent is shutting down")

// rewindForReal runs pg_rewind under the marker, and keeps this member's own files.
func (m *Manager) rewindForReal(ctx context.Context, rewind Tool, upstream events.Upstream) error {
	const op = "rewind"
	k := Marker{Verb: VerbRewind, Reading: true, Source: &upstream}
	if before, marked := m.Marked(); marked {
		k.Before = &before
	}
	err := errors.Join(context.Cause(ctx), m.saveOwnFiles(true), m.unprotectOwnFiles())
	if err == nil {
		err = m.MarkAs(k)
	}
	if err != nil {
		m.restoreOwnFiles()
		return Unavailable(op, err)
	}
	watch := &firstChange{Manager: m}
	run, kill := context.WithCancelCause(context.WithoutCancel(ctx))
	defer kill(nil)
	defer context.AfterFunc(ctx, func() {
		if cause := context.Cause(ctx); !errors.Is(cause, ErrOrderlyStop) || !watch.announced.Load() {
			kill(cause)
		}
	})()
	rewind.Reports, rewind.Log = op, watch
	_, err = m.runCopy(run, rewind, upstream)
	m.ForgetControl()
	switch k, _ = m.Marked(); {
	case err == nil:
		defer m.leavePageStart(ctx, upstream)
		return m.finishRewind()
	case wroteNothing(k):
		return Unavailable(op, errors.Join(err, m.withdrawRewind(k)))
	case run.Err() != nil:
		return unknown(op, err)
	}
	return Refused(op, unusable{fmt.Errorf("pg_rewind failed halfway, so the member must be reinitialized: %w", err)})
}

// leavePageStart has an idle primary write a record, if its WAL ends with a page, as it does after an archive_timeout.
// pg_rewind has then recorded the position after the next page's header, and the server accepts no connection before it gets there.
func (m *Manager) leavePageStart(ctx context.Context, upstream events.Upstream) {
	const commitIfAtPageStart = `SET synchronous_commit = off; SET search_path = pg_catalog;
		SELECT CASE WHEN pg_is_in_recovery() THEN 0
			WHEN (pg_current_wal_insert_lsn() - '0/0'::pg_lsn) % current_setting('wal_block_size')::int <= 40 THEN txid_current() END`
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if err := m.execAt(ctx, upstream, commitIfAtPageStart); err != nil {
		m.Log.Warn("the rewound server may accept connections only after the primary's next write", "err", err)
	}
}

// firstChange reads the lines of pg_rewind. With --progress, it announces the amount to copy before its first change.
type firstChange struct {
	*Manager
	announced atomic.Bool
}

func (w *firstChange) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte(rewindPlanned)) && !w.announced.Swap(true) {
		if k, marked := w.Marked(); marked && k.Reading {
			k.Reading = false
			w.WriteMarker(k)
		}
	}
	return len(line), nil
}

// wroteNothing needs two proofs. pg_rewind doesn't wait until its announcement is recorded, and a power failure can keep a
// write but lose the file's time.
func wroteNothing(k Marker) bool {
	return k.Reading && !k.Foreign && !writtenSince(k.DataDir, k.Started)
}

// withdrawRewind puts everything back as it was before a run that wrote nothing.
func (m *Manager) withdrawRewind(k Marker) error {
	m.restoreOwnFiles()
	if k.Before == nil {
		return m.Unmark()
	}
	m.WriteMarker(*k.Before)
	return nil
}

func (m *Manager) finishRewind() error {
	m.leaveSignal() // pg_rewind has removed it
	if err := disownBacklog(m.Config()); err != nil {
		return unknown("rewind", err)
	}
	m.restoreOwnFiles()
	return m.Unmark()
}

// ReviewInterrupted ends the marker of an earlier agent if the data is usable: it has been replaced, or pg_rewind had written
// nothing yet, or everything. No operation may be running.
func (m *Manager) ReviewInterrupted(ctx context.Context) error {
	m.dropEndedMarker()
	k, marked := m.Marked()
	ofRewind := marked && k.Verb == VerbRewind
	sameFiles := !k.Foreign && k.Left != nil // otherwise the marker says nothing about the files that are there now
	if !ofRewind || !sameFiles {
		return nil
	}
	if err := m.EndLeftovers(ctx); err != nil {
		return err
	}
	switch {
	case wroteNothing(k):
		m.Log.Info("an interrupted pg_rewind has changed nothing, and can be repeated")
		return m.withdrawRewind(k)
	case m.wroteEverything(ctx, k):
		m.Log.Info("an interrupted pg_rewind had written everything; syncing the data to disk")
		if err := m.syncVolumes(); err != nil {
			return Unavailable("rewind", err)
		}
		if k.Source != nil { // earlier releases don't record it
			defer m.leavePageStart(ctx, *k.Source)
		}
		return m.finishRewind()
	}
	return nil
}

// wroteEverything recognizes the last two writes of pg_rewind: the label, and then the control file. Only its sync follows.
func (m *Manager) wroteEverything(ctx context.Context, k Marker) bool {
	label := m.Config().DataPath(BackupLabel)
	if k.Boot != mono.BootID() || !hasRewindLabel(label) || !disk.Modified(label).After(k.Started) {
		return false
	}
	c, err := m.Control(ctx)
	if err != nil {
		return false
	}
	leftInRecovery := c.WasStandby() && !c.Clean() // as pg_rewind leaves the control file
	return leftInRecovery && !disk.Modified(m.Config().DataPath(LiveControl)).Before(disk.Modified(label))
}
