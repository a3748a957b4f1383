package instance

import (
	"context"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/fail"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// settles matches pg_waldump's line for a record that commits or prepares a transaction, or ends a prepared one.
var settles = regexp.MustCompile(`desc: (COMMIT|PREPARE|ABORT_PREPARED)`)

// CommittedLSN returns how much of a crashed primary's WAL a standby needs to have every commit. end is from CrashedLSN.
//
// A large transaction writes WAL without flushing it, and walsenders send only what is flushed. So no standby may ever get
// that tail. A full segment is flushed, but the walsenders may not have been woken for it yet. So the last two segments are
// searched, and all before them counts as needed.
func (in *Instance) CommittedLSN(ctx context.Context, end events.LSN) (events.LSN, error) {
	const op = "find the last commit in the WAL"
	c, err := in.Control(ctx)
	if err != nil {
		return 0, err
	}
	if c.State == pgdata.StateShutDown {
		return end, nil
	}
	size := events.LSN(c.WALSegmentSize)
	segment := (end - 1) / size * size
	from := max(c.CheckpointLSN, segment-size)
	names, err := WALFrom(in.Config(), c, from)
	if err != nil {
		return 0, fail.OrUnavailable(op, err)
	}
	timeline := c.CheckpointTL // an older one until the first checkpoint after a promotion
	for _, name := range names {
		timeline = max(timeline, pgdata.ParseTimelineHex(name[:8]))
	}
	if !slices.Contains(names, c.WALFile(timeline, from)) {
		from = segment // the timeline begins there
	}
	first, last := c.WALFile(timeline, from), c.WALFile(timeline, segment)
	var out strings.Builder
	if _, err := in.Run(ctx, Tool{Name: "pg_waldump", Log: &out, Args: []string{
		"--path=" + filepath.Join(in.Config().DataDir, "pg_wal"), "--rmgr=Transaction",
		"--start=" + from.String(), "--end=" + end.String(), first, last,
	}}); err != nil {
		return 0, fail.OrUnavailable(op, err)
	}
	for _, line := range slices.Backward(strings.Split(out.String(), "\n")) {
		if settles.MatchString(line) {
			r, err := parseWALRecord(line, c)
			return r.End, err
		}
	}
	r, err := in.WALRecordAt(ctx, c, timeline, from) // the record before it may be a commit
	return r.Start, err
}
