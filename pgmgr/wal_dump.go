package pgmgr

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// pg_waldump is asked for positions only if the WAL has a format that package walread doesn't know.

// dumpWithin limits one such question.
const dumpWithin = 30 * time.Second

// dumpLastRecord is lastRecord by pg_waldump.
func (m *Manager) dumpLastRecord(ctx context.Context, c pgdata.Control, segment string) (walRecord, error) {
	ctx, cancel := context.WithTimeout(ctx, dumpWithin)
	defer cancel()
	lines, out, err := m.dumpWAL(ctx, c, "--path="+m.Config().DataPath("pg_wal"), segment)
	atEnd := strings.Contains(out, "error in WAL record at") || strings.Contains(out, "could not find")
	if err != nil && !atEnd {
		return walRecord{}, OrUnavailable("read WAL", err)
	}
	// Only the first line of a run is certain to be a record. Any other may be a user's text, which a description quotes.
	tl := pgdata.ParseTimelineHex(segment[:8])
	slices.SortFunc(lines, func(a, b walRecord) int { return cmp.Compare(b.Start, a.Start) })
	for _, line := range slices.Compact(lines) {
		if c.WALFile(tl, line.Start) != segment {
			continue
		}
		if r, err := m.dumpRecordAt(ctx, c, tl, line.Start); r.Start == line.Start || err != nil && !errors.Is(err, ErrNoRecord) {
			return r, err
		}
	}
	return walRecord{}, nil
}

// dumpWAL returns the lines of pg_waldump that look like records, and its messages.
func (m *Manager) dumpWAL(ctx context.Context, c pgdata.Control, args ...string) (lines []walRecord, messages string, err error) {
	complaint := &pgproc.Tail{Max: 4 << 10}
	out := &lineStarts{visit: func(line string) {
		if r, err := parseWALRecord(line, c); err == nil {
			lines = append(lines, r)
		}
	}}
	if _, err = m.RunTool(ctx, Tool{Name: "pg_waldump", Args: args, Stdout: out, Stderr: complaint}); err != nil {
		err = fmt.Errorf("%w%s", err, pgproc.Complaint(complaint.String()))
	}
	return lines, complaint.String(), err
}

// dumpRecordAt is WALRecordAt by pg_waldump.
func (m *Manager) dumpRecordAt(ctx context.Context, c pgdata.Control, tl events.Timeline, at events.LSN) (walRecord, error) {
	wal := m.Config().DataPath("pg_wal")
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
	ctx, cancel := context.WithTimeout(ctx, dumpWithin)
	defer cancel()
	lines, out, err := m.dumpWAL(ctx, c, args...)
	if err != nil {
		switch {
		case ctx.Err() != nil || hasClass(err):
			return walRecord{}, OrUnavailable("read WAL", err)
		case strings.Contains(out, "could not find a valid record after"):
			return walRecord{}, ErrNoRecord
		case strings.Contains(out, "could not find file"), emptySegment(out, segment):
			// The record continues in a missing segment, or the segment holds only zeros.
			return walRecord{}, ErrNoRecord
		}
		return walRecord{}, Unavailable("read WAL", err)
	}
	if len(lines) == 0 {
		return walRecord{}, errDumpFormat
	}
	return lines[0], nil
}

// emptySegment recognizes pg_waldump's error for a segment whose header is zeros. The wording changed after PostgreSQL
// 15.
func emptySegment(out, segment string) bool {
	return strings.Contains(out, `"`+segment+`"`) &&
		(strings.Contains(out, "WAL segment size must be a power of two") || strings.Contains(out, "invalid WAL segment size"))
}

// lineStarts passes on the start of each line. The description of one record, such as a logical message, can have a gigabyte.
type lineStarts struct {
	visit func(string)
	line  []byte
}

func (s *lineStarts) Write(p []byte) (int, error) {
	const longest = 256
	for part := range bytes.Lines(p) {
		s.line = append(s.line, part[:min(len(part), longest-len(s.line))]...)
		if part[len(part)-1] == '\n' {
			s.visit(string(s.line))
			s.line = s.line[:0]
		}
	}
	return len(p), nil
}

var (
	// printedRecord ends before any text of a user's.
	printedRecord = regexp.MustCompile(`^rmgr: (\S+)\s+len \(rec/tot\):\s*\d+/\s*(\d+),.*? lsn: ([0-9A-F]+/[0-9A-F]+), .*?desc: (\S+)`)
	errDumpFormat = Broken("read WAL", errors.New("unexpected output of pg_waldump"))
)

// parseWALRecord reads a line like
//
//	rmgr: XLOG  len (rec/tot): 114/ 114, tx: 0, lsn: 0/050456D0, prev 0/…, desc: CHECKPOINT_SHUTDOWN …
func parseWALRecord(out string, c pgdata.Control) (walRecord, error) {
	match := printedRecord.FindStringSubmatch(out)
	if match == nil {
		return walRecord{}, errDumpFormat
	}
	start, err := events.ParseLSN(match[3])
	if err != nil {
		return walRecord{}, Broken("read WAL", err)
	}
	total, err := strconv.ParseUint(match[2], 10, 32)
	if err != nil {
		return walRecord{}, Broken("read WAL", err)
	}
	end := c.RecordEnd(start, total)
	size := events.LSN(c.WALSegmentSize)
	if match[1] == "XLOG" && match[4] == "SWITCH" { // it takes the rest of its segment
		end = (end + size - 1) / size * size
	}
	return walRecord{
		Start: start, End: end,
		shutdown: match[1] == "XLOG" && strings.HasPrefix(match[4], "CHECKPOINT_SHUTDOWN"),
	}, nil
}
