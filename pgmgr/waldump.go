package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// walRecord is what pg_waldump says about one record.
type walRecord struct {
	start, end events.LSN
	shutdown   bool // a shutdown checkpoint
}

// errNoRecord means that there is no valid record at or after the position on that timeline.
var errNoRecord = errors.New("no valid WAL record")

// walRecordAt finds the first valid record at or after a position in this host's
// WAL of one timeline, errNoRecord if there is none. Only the record's page and
// what belongs to it is read, so it takes milliseconds however much WAL there is. A
// recycled or half-written segment doesn't pass for WAL: page addresses and
// checksums are verified.
func (m *Manager) walRecordAt(ctx context.Context, c pgdata.Control, tl events.Timeline, at events.LSN) (walRecord, error) {
	wal := filepath.Join(m.config().DataDir, "pg_wal")
	segment := c.WALFile(tl, at)
	if !exists(filepath.Join(wal, segment)) {
		return walRecord{}, errNoRecord
	}
	// Name the segment. Otherwise pg_waldump reads the segment size from the first file in the directory, and a
	// preallocated one holds only zeros. Name the next segment too, for a record that continues there.
	args := []string{"--path=" + wal, "--start=" + at.String(), "--limit=1", segment}
	if next := c.WALFile(tl, at+events.LSN(c.WALSegmentSize)); exists(filepath.Join(wal, next)) {
		args = append(args, next)
	}
	out, err := m.run(ctx, tool{name: "pg_waldump", args: args})
	if err != nil {
		switch {
		case ctx.Err() != nil || hasClass(err):
			return walRecord{}, orUnavailable("read WAL", err)
		case strings.Contains(out, "could not find a valid record after"):
			return walRecord{}, errNoRecord
		case strings.Contains(out, "could not find file"), emptySegment(out, segment):
			// The record continues in a missing segment, or the segment holds only zeros.
			return walRecord{}, errNoRecord
		}
		return walRecord{}, asUnavailable("read WAL", err)
	}
	return parseWALRecord(out, c)
}

// emptySegment recognizes pg_waldump's error for a segment whose header is zeros. The wording changed after PostgreSQL
// 15.
func emptySegment(out, segment string) bool {
	return strings.Contains(out, `"`+segment+`"`) &&
		(strings.Contains(out, "WAL segment size must be a power of two") || strings.Contains(out, "invalid WAL segment size"))
}

// parseWALRecord reads a line like
//
//	rmgr: XLOG  len (rec/tot): 114/ 114, tx: 0, lsn: 0/050456D0, prev 0/…, desc: CHECKPOINT_SHUTDOWN …
func parseWALRecord(out string, c pgdata.Control) (walRecord, error) {
	match := regexp.MustCompile(`rmgr: (\S+)\s+len \(rec/tot\):\s*\d+/\s*(\d+),.* lsn: ([0-9A-F]+/[0-9A-F]+), .*desc: (\S+)`).
		FindStringSubmatch(out)
	if match == nil {
		return walRecord{}, asBroken("read WAL", fmt.Errorf("unexpected output of pg_waldump: %s", lastLines(out, 1)))
	}
	start, err := events.ParseLSN(match[3])
	if err != nil {
		return walRecord{}, asBroken("read WAL", err)
	}
	total, err := strconv.ParseUint(match[2], 10, 32)
	if err != nil {
		return walRecord{}, asBroken("read WAL", err)
	}
	end := c.RecordEnd(start, total)
	if size := events.LSN(c.WALSegmentSize); match[1] == "XLOG" && match[4] == "SWITCH" { // it takes the rest of its segment
		end = (end + size - 1) / size * size
	}
	return walRecord{
		start: start, end: end,
		shutdown: match[1] == "XLOG" && strings.HasPrefix(match[4], "CHECKPOINT_SHUTDOWN"),
	}, nil
}

// ShutdownLSN returns where the WAL of a cleanly stopped primary ends. end is the END of its shutdown checkpoint's
// record, which a standby must have flushed to miss nothing (S15). idle is where the idle tail begins: the checkpoint,
// and the records before it that no client would miss. It returns ErrRefused unless the control file says "shut down".
func (m *Manager) ShutdownLSN(ctx context.Context) (end, idle events.LSN, err error) {
	const op = "find the end of WAL"
	c, err := m.Control(ctx)
	if err != nil {
		return 0, 0, err
	}
	if c.State != pgdata.StateShutDown {
		return 0, 0, asRefused(op, fmt.Errorf("the control file says %q", c.State))
	}
	r, err := m.walRecordAt(ctx, c, c.CheckpointTL, c.CheckpointLSN)
	if err != nil {
		return 0, 0, orClassed(ErrBroken, op, err)
	}
	if r.start != c.CheckpointLSN || !r.shutdown {
		return 0, 0, asBroken(op, fmt.Errorf("the record at %s is not a shutdown checkpoint", c.CheckpointLSN))
	}
	return r.end, pgdata.IdleFrom(m.config().DataDir, c, c.CheckpointLSN), nil
}
