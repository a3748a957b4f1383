package pgmgr

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// timelineAt returns the timeline of a running standby's position, which is known or a later one.
//
// PostgreSQL reports the position without it. The control file learns of a new timeline only when pages are flushed, a
// walreceiver may not run, and pg_hba may refuse a local replication login. But a standby has WAL of a later timeline only
// if it heads for that one.
func (m *Manager) timelineAt(ctx context.Context, known events.Timeline, at events.LSN) (events.Timeline, error) {
	control, err := m.Control(ctx)
	if err != nil {
		return known, err
	}
	known = max(known, control.Timeline())
	newer, err := pgdata.NewerHistories(m.Config().DataDir, known)
	if err != nil {
		return known, Broken("read the timeline histories", err)
	}
	for _, tl := range slices.Sorted(maps.Keys(newer)) {
		history := newer[tl]
		fork, descends := history.ForkOf(known)
		if !descends || max(control.CheckpointLSN, control.MinRecoveryLSN) > fork || history[len(history)-1].LSN >= at {
			continue
		}
		if _, err := m.WALRecordAt(ctx, control, tl, history[len(history)-1].LSN); err == nil {
			known = tl
		} else if !errors.Is(err, ErrNoRecord) {
			return known, err
		}
	}
	return known, nil
}
