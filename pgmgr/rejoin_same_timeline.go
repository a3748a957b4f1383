package pgmgr

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// History files can't tell two servers on one timeline apart. Only their WAL can.

// divergenceOnOneTimeline returns why the local WAL is not a part of the upstream's, or "".
func (m *Manager) divergenceOnOneTimeline(
	ctx context.Context, local localPosition, up upstreamPosition, upstream events.Upstream,
) (string, error) {
	switch ahead, err := m.isAhead(ctx, local, up, upstream); {
	case err != nil:
		return "", err
	case ahead:
		return fmt.Sprintf("this member has WAL up to %s on timeline %d, and %s only up to %s",
			local.lsn, local.timeline, upstream.Name, up.LSN), nil
	case local.writable:
		return m.compareSameTimeline(ctx, local, upstream)
	}
	return "", nil
}

// isAhead reports whether this member has a whole record beyond the end of the upstream's WAL.
func (m *Manager) isAhead(ctx context.Context, local localPosition, up upstreamPosition, upstream events.Upstream) (bool, error) {
	switch {
	case local.lsn <= up.LSN:
		return false, nil
	case local.applied <= up.LSN:
		r, err := m.WALRecordAt(ctx, local.control, local.timeline, up.LSN)
		if errors.Is(err, ErrNoRecord) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		same, _, err := m.sameWAL(ctx, local.control, local.timeline, r, upstream, nil) // it may have been streamed since
		return !same, err
	case local.answered || local.writable:
		return true, nil
	}
	// pg_rewind records its source's insert position. That may not be flushed yet. After a WAL switch, it is beyond a header
	// that is not even written.
	if local.lsn == up.LSN+events.LSN(pgdata.WALLongHeader) && up.LSN%events.LSN(max(local.control.WALSegmentSize, 1)) == 0 {
		return false, nil
	}
	if up.Recovering || !hasRewindLabel(m.Config().DataPath(BackupLabel)) {
		return true, nil
	}
	inserted, err := m.insertPosition(ctx, upstream)
	return local.lsn > inserted, err
}

// insertPosition asks a primary how far it has written WAL, flushed or not.
func (m *Manager) insertPosition(ctx context.Context, upstream events.Upstream) (events.LSN, error) {
	r, err := m.askUpstream(ctx, upstream, m.Config().RewindCredentials(), "SELECT pg_catalog.pg_current_wal_insert_lsn()")
	if err != nil {
		return 0, fmt.Errorf("ask %s for its position: %w", upstream.Name, err)
	}
	return events.ParseLSN(r[0])
}

// compareSameTimeline compares two servers that were both primaries on one timeline, as a primary and a snapshot of it are.
// The WAL around the last local checkpoint must be byte for byte the upstream's. If that is gone, the last local record counts.
func (m *Manager) compareSameTimeline(ctx context.Context, local localPosition, upstream events.Upstream) (string, error) {
	c := local.control
	r, err := m.WALRecordAt(ctx, c, c.CheckpointTL, c.CheckpointLSN)
	same := false
	switch {
	case err == nil:
		same, err = m.sharesWAL(ctx, c, r.Start, r.End, upstream)
		if errors.Is(err, errNotKept) {
			if end := m.walEnd(ctx, c, c.CheckpointLSN); end > r.End {
				same, err = m.sharesWAL(ctx, c, end-1, end, upstream)
			}
		}
	case errors.Is(err, ErrNoRecord) && c.State == pgdata.StateShutDown:
		same, err = m.sharesCheckpoint(ctx, c, upstream)
	case errors.Is(err, ErrNoRecord):
		return "the WAL of the last local checkpoint is gone, so this data can't be recovered", nil
	}
	switch {
	case errors.Is(err, errNotKept):
		if err := m.mustLackSegment(ctx, c.WALFile(c.CheckpointTL, c.CheckpointLSN), upstream); err != nil {
			return "", err
		}
		return fmt.Sprintf("both were primaries on timeline %d, and %s no longer has the WAL at %s to compare",
			local.timeline, upstream.Name, c.CheckpointLSN), nil
	case err != nil || same:
		return "", err
	}
	return fmt.Sprintf("both were primaries on timeline %d, and their WAL differs at %s", local.timeline, c.CheckpointLSN), nil
}

// sharesWAL compares a stretch of the local WAL with the upstream's, or with the archive's.
func (m *Manager) sharesWAL(ctx context.Context, c pgdata.Control, start, end events.LSN, upstream events.Upstream) (bool, error) {
	start, ours, err := m.localWAL(c, c.CheckpointTL, start, end)
	if err != nil {
		return false, err
	}
	theirs, err := m.readTheirs(ctx, c, start, len(ours), upstream)
	return bytes.Equal(ours, theirs), err
}

// sharesCheckpoint is sharesWAL for a cold copy that was made without pg_wal. The control file has a copy of the
// checkpoint's content, with its position, its time and the next transaction ID.
func (m *Manager) sharesCheckpoint(ctx context.Context, c pgdata.Control, upstream events.Upstream) (bool, error) {
	const headers, content = 26, 72 // bytes; in no version is the content shorter
	control, err := os.ReadFile(m.Config().DataPath(LiveControl))
	if err != nil {
		return false, err
	}
	record, err := m.readTheirs(ctx, c, c.CheckpointLSN, min(headers+content, c.WALBlockSize-int(c.CheckpointLSN)%c.WALBlockSize), upstream)
	if rest := headers + content - len(record); err == nil && rest > 0 { // it goes on behind the next page's header
		var more []byte
		more, err = m.readTheirs(ctx, c, c.RecordEnd(c.CheckpointLSN, uint64(len(record))+8)-8, rest, upstream)
		record = append(record, more...)
	}
	if err != nil || len(record) < headers+content {
		return false, err
	}
	return binary.NativeEndian.Uint64(record[headers:]) == uint64(c.CheckpointLSN) && bytes.Contains(control, record[headers:]), nil
}

var errNotKept = errors.New("the upstream has removed that WAL, and the archive does not deliver it")

// readTheirs reads the upstream's WAL of the local checkpoint's timeline, from the archive if the upstream has removed it.
func (m *Manager) readTheirs(ctx context.Context, c pgdata.Control, from events.LSN, length int, upstream events.Upstream) ([]byte, error) {
	offset := from % events.LSN(max(c.WALSegmentSize, 1))
	wal, there, err := m.upstreamWAL(ctx, upstream, nil, c.CheckpointTL, from, length)
	if err != nil || there {
		return wal, err
	}
	if !m.WALRemoved(ctx, upstream, from-offset, c.CheckpointTL) {
		return nil, fmt.Errorf("%s did not send its WAL at %s to compare", upstream.Name, from) // a timeout proves nothing (S45)
	}
	path, fetched := m.fetchAsStandby(ctx, c.WALFile(c.CheckpointTL, from))
	defer func() { _ = os.Remove(path) }() // there may be none
	if !fetched {
		return nil, errNotKept
	}
	wal = make([]byte, length)
	return wal, pgdata.ReadAt(path, wal, int64(offset))
}
