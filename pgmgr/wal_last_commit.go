package pgmgr

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/walread"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// CommittedLSN returns how much of a crashed primary's WAL a standby needs to have every commit. end is from CrashedLSN.
//
// A large transaction writes WAL without flushing it, and walsenders send only what is flushed. So no standby may ever get
// that tail. A full segment is flushed, but the walsenders may not have been woken for it yet. So the last two segments are
// searched, and all before them counts as needed.
func (m *Manager) CommittedLSN(ctx context.Context, end events.LSN) (events.LSN, error) {
	const op = "find the last commit in the WAL"
	c, err := m.Control(ctx)
	if err != nil {
		return 0, err
	}
	if c.State == pgdata.StateShutDown {
		return end, nil
	}
	size := events.LSN(c.WALSegmentSize)
	segment := (end - 1) / size * size
	from := max(c.CheckpointLSN, segment-size)
	names, err := WALFrom(m.Config(), c, from)
	if err != nil {
		return 0, OrUnavailable(op, err)
	}
	timeline := c.CheckpointTL // an older one until the first checkpoint after a promotion
	for _, name := range names {
		timeline = max(timeline, pgdata.ParseTimelineHex(name[:8]))
	}
	if !slices.Contains(names, c.WALFile(timeline, from)) {
		from = segment // the timeline begins there
	}
	var needed, reached events.LSN
	err = m.walReader(c, timeline).Scan(ctx, from, func(r walread.Record) bool {
		needed, reached = cmp.Or(needed, r.Start), r.End // the record before the first may be a commit
		if r.Settles() {
			needed = r.End
		}
		return r.End < end
	})
	if err != nil || reached != end {
		return 0, Unavailable(op, cmp.Or(err, fmt.Errorf("the records from %s on do not end at %s", from, end)))
	}
	return needed, nil
}
