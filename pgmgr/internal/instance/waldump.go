package instance

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/fail"
	"github.com/pgregent/regent/pgmgr/internal/spec"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// CrashedLSN is like ShutdownLSN, but also works for a primary that is down without a shutdown checkpoint. It returns
// where crash recovery would end. It returns ErrRefused if the data is a standby's.
func (in *Instance) CrashedLSN(ctx context.Context) (end, idle events.LSN, err error) {
	const op = "find the end of a crashed server's WAL"
	c, err := in.Control(ctx)
	if err != nil {
		return 0, 0, err
	}
	if c.State == pgdata.StateShutDown {
		return in.ShutdownLSN(ctx) // its recovery had ended when it was told to stop
	}
	if c.WasStandby() {
		return 0, 0, fail.Refused(op, fmt.Errorf("the control file says %q", c.State))
	}
	names, err := WALFrom(in.Config(), c, c.CheckpointLSN)
	if err != nil {
		return 0, 0, fail.OrClassed(fail.ErrBroken, op, err)
	}
	for _, name := range slices.Backward(names) {
		r := in.LastRecord(ctx, c, name)
		if r.End == 0 {
			continue // the segment is preallocated, or holds only the tail of an earlier record
		}
		c.CheckpointTL = pgdata.ParseTimelineHex(name[:8])
		if h, ok := pgdata.ReadRecordHeader(in.Config().DataDir, c, r.Start); ok && h.Idle() {
			return r.End, pgdata.IdleFrom(in.Config().DataDir, c, r.Start), nil
		}
		return r.End, r.End, nil
	}
	return 0, 0, fail.Broken(op, ErrNoRecord)
}

// walRecord is what pg_waldump says about one record.
type walRecord struct {
	Start, End events.LSN
	shutdown   bool // a shutdown checkpoint
}

// ErrNoRecord means that there is no valid record at or after the position on that timeline.
var ErrNoRecord = errors.New("no valid WAL record")

// WALRecordAt finds the first valid record at or after a position in this host's WAL of one timeline, ErrNoRecord if there
// is none. Only the record's page and what belongs to it is read, so it takes milliseconds however much WAL there is. A
// recycled or half-written segment doesn't pass for WAL: page addresses and checksums are verified.
func (in *Instance) WALRecordAt(ctx context.Context, c pgdata.Control, tl events.Timeline, at events.LSN) (walRecord, error) {
	wal := filepath.Join(in.Config().DataDir, "pg_wal")
	segment := c.WALFile(tl, at)
	if !disk.Exists(filepath.Join(wal, segment)) {
		return walRecord{}, ErrNoRecord
	}
	// Name the segment. Otherwise pg_waldump reads the segment size from the first file in the directory, and a
	// preallocated one holds only zeros. Name the next segment too, for a record that continues there.
	args := []string{"--path=" + wal, "--start=" + at.String(), "--limit=1", segment}
	if next := c.WALFile(tl, at+events.LSN(c.WALSegmentSize)); disk.Exists(filepath.Join(wal, next)) {
		args = append(args, next)
	}
	out, err := in.Run(ctx, Tool{Name: "pg_waldump", Args: args})
	if err != nil {
		switch {
		case ctx.Err() != nil || fail.HasClass(err):
			return walRecord{}, fail.OrUnavailable("read WAL", err)
		case strings.Contains(out, "could not find a valid record after"):
			return walRecord{}, ErrNoRecord
		case strings.Contains(out, "could not find file"), emptySegment(out, segment):
			// The record continues in a missing segment, or the segment holds only zeros.
			return walRecord{}, ErrNoRecord
		}
		return walRecord{}, fail.Unavailable("read WAL", err)
	}
	return parseWALRecord(out, c)
}

// emptySegment recognizes pg_waldump's error for a segment whose header is zeros. The wording changed after PostgreSQL
// 15.
func emptySegment(out, segment string) bool {
	return strings.Contains(out, `"`+segment+`"`) &&
		(strings.Contains(out, "WAL segment size must be a power of two") || strings.Contains(out, "invalid WAL segment size"))
}

// printedRecord matches pg_waldump's line for a record. It must not be logged: that of a logical message has its content.
var printedRecord = regexp.MustCompile(`(?m)^rmgr: .*\n?`)

// shortLines keeps the start of each line. The description of one record, such as a logical message or a commit with many
// subtransactions, can be longer than all the output that is kept.
type shortLines struct {
	to     *Tail
	column int
}

func (s *shortLines) Write(p []byte) (int, error) {
	const longest = 1024
	var kept []byte
	for line := range bytes.Lines(p) {
		text, ends := bytes.CutSuffix(line, []byte("\n"))
		text = text[:min(len(text), longest-s.column)]
		if kept, s.column = append(kept, text...), s.column+len(text); ends {
			kept, s.column = append(kept, '\n'), 0
		}
	}
	_, err := s.to.Write(kept)
	return len(p), err
}

// parseWALRecord reads a line like
//
//	rmgr: XLOG  len (rec/tot): 114/ 114, tx: 0, lsn: 0/050456D0, prev 0/…, desc: CHECKPOINT_SHUTDOWN …
func parseWALRecord(out string, c pgdata.Control) (walRecord, error) {
	match := regexp.MustCompile(`rmgr: (\S+)\s+len \(rec/tot\):\s*\d+/\s*(\d+),.* lsn: ([0-9A-F]+/[0-9A-F]+), .*desc: (\S+)`).
		FindStringSubmatch(out)
	if match == nil {
		return walRecord{}, fail.Broken("read WAL", fmt.Errorf("unexpected output of pg_waldump: %s", LastLines(out, 1)))
	}
	start, err := events.ParseLSN(match[3])
	if err != nil {
		return walRecord{}, fail.Broken("read WAL", err)
	}
	total, err := strconv.ParseUint(match[2], 10, 32)
	if err != nil {
		return walRecord{}, fail.Broken("read WAL", err)
	}
	end := c.RecordEnd(start, total)
	if size := events.LSN(c.WALSegmentSize); match[1] == "XLOG" && match[4] == "SWITCH" { // it takes the rest of its segment
		end = (end + size - 1) / size * size
	}
	return walRecord{
		Start: start, End: end,
		shutdown: match[1] == "XLOG" && strings.HasPrefix(match[4], "CHECKPOINT_SHUTDOWN"),
	}, nil
}

// ShutdownLSN returns where the WAL of a cleanly stopped primary ends. end is the END of its shutdown checkpoint's
// record, which a standby must have flushed to miss nothing (S15). idle is where the idle tail begins: the checkpoint,
// and the records before it that no client would miss. It returns ErrRefused unless the control file says "shut down".
func (in *Instance) ShutdownLSN(ctx context.Context) (end, idle events.LSN, err error) {
	const op = "find the end of WAL"
	dir := in.Config().DataDir
	if c, shutDown, known := pgdata.ReadShutdown(dir); known {
		if !shutDown {
			return 0, 0, fail.Refused(op, fmt.Errorf("the control file does not say %q", pgdata.StateShutDown))
		}
		if end, ok := pgdata.ShutdownEnd(dir, c); ok {
			return end, pgdata.IdleFrom(dir, c, c.CheckpointLSN), nil
		}
	}
	c, err := in.Control(ctx)
	if err != nil {
		return 0, 0, err
	}
	if c.State != pgdata.StateShutDown {
		return 0, 0, fail.Refused(op, fmt.Errorf("the control file says %q", c.State))
	}
	r, err := in.WALRecordAt(ctx, c, c.CheckpointTL, c.CheckpointLSN)
	if err != nil {
		return 0, 0, fail.OrClassed(fail.ErrBroken, op, err)
	}
	if r.Start != c.CheckpointLSN || !r.shutdown {
		return 0, 0, fail.Broken(op, fmt.Errorf("the record at %s is not a shutdown checkpoint", c.CheckpointLSN))
	}
	return r.End, pgdata.IdleFrom(dir, c, c.CheckpointLSN), nil
}

// WALFrom lists the segments of any timeline that hold WAL at or after a position, oldest first. It skips recycled
// segments, which still have their old page addresses.
func WALFrom(c spec.Config, control pgdata.Control, from events.LSN) ([]string, error) {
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
		if holdsWALAt(filepath.Join(dir, e.Name()), begins) {
			names = append(names, e.Name())
		}
	}
	slices.SortFunc(names, func(a, b string) int { return strings.Compare(a[8:]+a[:8], b[8:]+b[:8]) })
	return names, nil
}

// holdsWALAt reports whether a segment's first page has that address.
func holdsWALAt(path string, begins events.LSN) bool {
	page := make([]byte, 16) // magic, flags, timeline, address
	return pgdata.ReadAt(path, page, 0) == nil && binary.NativeEndian.Uint64(page[8:]) == uint64(begins)
}

// WALEnd returns where this host's WAL ends, if that is after a position. It returns zero if the end cannot be
// determined.
func (in *Instance) WALEnd(ctx context.Context, c pgdata.Control, from events.LSN) events.LSN {
	if c.WALSegmentSize <= 0 {
		return 0
	}
	names, err := WALFrom(in.Config(), c, from)
	if err != nil || len(names) == 0 {
		return 0
	}
	return in.LastRecord(ctx, c, names[len(names)-1]).End
}

// LastRecord is the last valid record that begins in a segment; zero when none does.
func (in *Instance) LastRecord(ctx context.Context, c pgdata.Control, segment string) walRecord {
	wal := filepath.Join(in.Config().DataDir, "pg_wal")
	out, _ := in.Run(ctx, Tool{Name: "pg_waldump", Args: []string{"--path=" + wal, segment}}) // pg_waldump reports the end of WAL as an error
	for _, line := range slices.Backward(strings.Split(out, "\n")) {
		if r, err := parseWALRecord(line, c); err == nil {
			return r
		}
	}
	return walRecord{}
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
