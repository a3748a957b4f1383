package instance

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/fail"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// pg_waldump is asked for positions only if the WAL has a format that package walread doesn't know.

// dumpWithin limits one such question.
const dumpWithin = 30 * time.Second

// dumpLastRecord is LastRecord by pg_waldump.
func (in *Instance) dumpLastRecord(ctx context.Context, c pgdata.Control, segment string) (walRecord, error) {
	ctx, cancel := context.WithTimeout(ctx, dumpWithin)
	defer cancel()
	out, err := in.Run(ctx, Tool{Name: "pg_waldump", Args: []string{"--path=" + in.Config().DataPath("pg_wal"), segment}})
	atEnd := strings.Contains(out, "error in WAL record at") || strings.Contains(out, "could not find")
	if err != nil && !atEnd {
		return walRecord{}, fail.OrUnavailable("read WAL", err)
	}
	for _, line := range slices.Backward(strings.Split(out, "\n")) {
		if r, err := parseWALRecord(line, c); err == nil {
			return r, nil
		}
	}
	return walRecord{}, nil
}

// dumpRecordAt is WALRecordAt by pg_waldump.
func (in *Instance) dumpRecordAt(ctx context.Context, c pgdata.Control, tl events.Timeline, at events.LSN) (walRecord, error) {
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
	ctx, cancel := context.WithTimeout(ctx, dumpWithin)
	defer cancel()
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
