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
// that tail. It lies within the last segment, because PostgreSQL flushes each full one.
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
	from := max(c.CheckpointLSN, segment-size) // a commit may begin in the segment before
	names, err := WALFrom(in.Config(), c, from)
	if err != nil {
		return 0, fail.OrUnavailable(op, err)
	}
	first, last := c.WALFile(c.CheckpointTL, from), c.WALFile(c.CheckpointTL, segment)
	if slices.ContainsFunc(names, func(name string) bool { return name[:8] > last[:8] }) {
		return end, nil // it has had no checkpoint since its promotion
	}
	var out strings.Builder
	if _, err := in.Run(ctx, Tool{Name: "pg_waldump", Log: &out, Args: []string{
		"--path=" + filepath.Join(in.Config().DataDir, "pg_wal"), "--rmgr=Transaction",
		"--start=" + from.String(), "--end=" + end.String(), first, last,
	}}); err != nil {
		return 0, fail.OrUnavailable(op, err)
	}
	flushed := max(segment, c.CheckpointLSN)
	for _, line := range slices.Backward(strings.Split(out.String(), "\n")) {
		if settles.MatchString(line) {
			r, err := parseWALRecord(line, c)
			return max(flushed, r.End), err
		}
	}
	return flushed, nil
}
