package pgmgr

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/walread"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// CrashedLSN is like ShutdownLSN, but also works for a primary that is down without a shutdown checkpoint. It returns
// where crash recovery would end. It returns ErrRefused if the data is a standby's.
func (m *Manager) CrashedLSN(ctx context.Context) (end, idle events.LSN, err error) {
	const op = "find the end of a crashed server's WAL"
	c, err := m.Control(ctx)
	if err != nil {
		return 0, 0, err
	}
	if c.State == pgdata.StateShutDown {
		return m.ShutdownLSN(ctx) // its recovery had ended when it was told to stop
	}
	if c.WasStandby() {
		return 0, 0, Refused(op, fmt.Errorf("the control file says %q", c.State))
	}
	names, err := WALFrom(m.Config(), c, c.CheckpointLSN)
	if err != nil {
		return 0, 0, orClassed(ErrBroken, op, err)
	}
	for _, name := range slices.Backward(names) {
		r, err := m.lastRecord(ctx, c, name)
		if err != nil {
			return 0, 0, err
		}
		if r.End == 0 {
			continue // the segment is preallocated, or holds only the tail of an earlier record
		}
		c.CheckpointTL = pgdata.ParseTimelineHex(name[:8])
		if h, ok := pgdata.ReadRecordHeader(m.Config().DataDir, c, r.Start); ok && h.Idle() {
			return r.End, pgdata.IdleFrom(m.Config().DataDir, c, r.Start), nil
		}
		return r.End, r.End, nil
	}
	return 0, 0, Broken(op, ErrNoRecord)
}

// walRecord is the place of one record.
type walRecord struct {
	Start, End events.LSN
	shutdown   bool // a shutdown checkpoint
}

// ErrNoRecord means that there is no valid record at or after the position on that timeline.
var ErrNoRecord = errors.New("no valid WAL record")

// WALRecordAt finds the first valid record at or after a position in this host's WAL of one timeline, ErrNoRecord if there
// is none. Only the record's page and what belongs to it is read, however much WAL there is. A recycled or half-written
// segment doesn't pass for WAL: page addresses and checksums are verified.
func (m *Manager) WALRecordAt(ctx context.Context, c pgdata.Control, tl events.Timeline, at events.LSN) (first walRecord, err error) {
	wal := m.walReader(c, tl)
	err = wal.Scan(ctx, at, func(r walread.Record) bool {
		first = walRecord{r.Start, r.End, r.IsShutdown()}
		return false
	})
	switch {
	case err != nil || first.End != 0:
		return first, Unavailable("read WAL", err)
	case walread.Foreign(ctx, wal.Dir, c):
		return m.dumpRecordAt(ctx, c, tl, at)
	}
	return first, ErrNoRecord
}

func (m *Manager) walReader(c pgdata.Control, tl events.Timeline) walread.WAL {
	return walread.WAL{Dir: m.Config().DataPath("pg_wal"), Control: c, Timeline: tl}
}

// EndsInShutdown reports whether a shutdown checkpoint ends at that position of the timeline. c gives the sizes of the WAL.
func (m *Manager) EndsInShutdown(c pgdata.Control, tl events.Timeline, end events.LSN) bool {
	return walread.EndsInShutdown(m.walReader(c, tl).Tail(end), end, c)
}

// ShutdownLSN returns where the WAL of a cleanly stopped primary ends. end is the END of its shutdown checkpoint's
// record, which a standby must have flushed to miss nothing (S15). idle is where the idle tail begins: the checkpoint,
// and the records before it that no client would miss. It returns ErrRefused unless the control file says "shut down".
func (m *Manager) ShutdownLSN(ctx context.Context) (end, idle events.LSN, err error) {
	const op = "find the end of WAL"
	dir := m.Config().DataDir
	if c, shutDown, known := pgdata.ReadShutdown(dir); known {
		if !shutDown {
			return 0, 0, Refused(op, fmt.Errorf("the control file does not say %q", pgdata.StateShutDown))
		}
		if end, ok := pgdata.ShutdownEnd(dir, c); ok {
			return end, pgdata.IdleFrom(dir, c, c.CheckpointLSN), nil
		}
	}
	c, err := m.Control(ctx)
	if err != nil {
		return 0, 0, err
	}
	if c.State != pgdata.StateShutDown {
		return 0, 0, Refused(op, fmt.Errorf("the control file says %q", c.State))
	}
	r, err := m.WALRecordAt(ctx, c, c.CheckpointTL, c.CheckpointLSN)
	if err != nil {
		return 0, 0, orClassed(ErrBroken, op, err)
	}
	if r.Start != c.CheckpointLSN || !r.shutdown {
		return 0, 0, Broken(op, fmt.Errorf("the record at %s is not a shutdown checkpoint", c.CheckpointLSN))
	}
	return r.End, pgdata.IdleFrom(dir, c, c.CheckpointLSN), nil
}

// WALFrom lists the segments of any timeline that hold WAL at or after a position, oldest first. It skips recycled
// segments, which still have their old page headers.
func WALFrom(c Config, control pgdata.Control, from events.LSN) ([]string, error) {
	dir := filepath.Join(c.DataDir, "pg_wal")
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list WAL: %w", err)
	}
	size := events.LSN(control.WALSegmentSize)
	var names []string
	for _, e := range entries {
		begins, _ := control.SegmentStart(e.Name())
		if !pgdata.SegmentName.MatchString(e.Name()) || begins+size <= from {
			continue
		}
		if mayHoldWALAt(filepath.Join(dir, e.Name()), begins) && !leftOut(c, control, e.Name(), begins) {
			names = append(names, e.Name())
		}
	}
	slices.SortFunc(names, func(a, b string) int { return strings.Compare(a[8:]+a[:8], b[8:]+b[:8]) })
	return names, nil
}

// mayHoldWALAt reports whether a segment's first page has that address, or can't be read.
func mayHoldWALAt(path string, begins events.LSN) bool {
	page := make([]byte, 16) // magic, flags, timeline, address
	if err := pgdata.ReadAt(path, page, 0); err != nil {
		return !errors.Is(err, os.ErrNotExist) && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF)
	}
	return binary.NativeEndian.Uint64(page[8:]) == uint64(begins)
}

// leftOut recognizes WAL that a recovery has stopped short of. The promotion recycles such a segment for the new timeline, often at
// its own position. Its addresses and checksums are then right, and only the timeline in its pages is not. The segment in which a
// timeline begins has older pages too, so the control file must show that it began before.
func leftOut(c Config, control pgdata.Control, segment string, begins events.LSN) bool {
	timeline, page := pgdata.ParseTimelineHex(segment[:8]), make([]byte, 8) // magic, flags, timeline
	checkpointed := control.CheckpointTL == timeline && control.CheckpointLSN < begins
	recovered := control.MinRecoveryTL == timeline && control.MinRecoveryLSN != 0 && control.MinRecoveryLSN < begins
	if !checkpointed && !recovered || pgdata.ReadAt(c.WALPath(segment), page, 0) != nil {
		return false
	}
	return events.Timeline(binary.NativeEndian.Uint32(page[4:])) < timeline
}

// walEnd returns where this host's WAL ends, if that is after a position. It returns zero if the end cannot be
// determined.
func (m *Manager) walEnd(ctx context.Context, c pgdata.Control, from events.LSN) events.LSN {
	if c.WALSegmentSize <= 0 {
		return 0
	}
	names, _ := WALFrom(m.Config(), c, from) // none after an error
	for _, name := range slices.Backward(names) {
		if r, err := m.lastRecord(ctx, c, name); err != nil || r.End != 0 {
			return r.End
		}
	}
	return 0
}

// lastRecord is the last valid record that begins in a segment; zero when none does, and after an error.
func (m *Manager) lastRecord(ctx context.Context, c pgdata.Control, segment string) (last walRecord, err error) {
	wal := m.walReader(c, pgdata.ParseTimelineHex(segment[:8]))
	begins, _ := c.SegmentStart(segment)
	ends := begins + events.LSN(c.WALSegmentSize)
	err = wal.Scan(ctx, begins, func(r walread.Record) bool {
		if r.Start < ends {
			last = walRecord{r.Start, r.End, r.IsShutdown()}
		}
		return r.End < ends
	})
	switch {
	case err != nil:
		return walRecord{}, Unavailable("read WAL", err)
	case last.End == 0 && walread.Foreign(ctx, wal.Dir, c):
		return m.dumpLastRecord(ctx, c, segment)
	}
	return last, nil
}

// FlushedLSN returns how much WAL the server certainly has on disk. On a primary that is the flush position. On a
// standby it is the larger of the received and the replayed position. The received position alone is unreliable: it is
// unset until a walreceiver has run, and falls back to the start of a segment when one restarts.
func FlushedLSN(st events.PostgresState) events.LSN {
	if !st.InRecovery {
		return st.Position
	}
	return max(st.Received, st.Replayed)
}

// Straightened returns the lineage with each fork where it took effect. A recovery that stops before a fork still names
// the later timeline as its parent, so the positions in a history file can go backwards.
func Straightened(l pgdata.Lineage) pgdata.Lineage {
	l = slices.Clone(l)
	for i := len(l) - 2; i >= 0; i-- {
		l[i].LSN = min(l[i].LSN, l[i+1].LSN)
	}
	return l
}
