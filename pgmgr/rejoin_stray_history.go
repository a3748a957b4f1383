package pgmgr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/choice"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// A standby keeps every history file that it finds in the archive or on its upstream. That may be the file of a restored backup,
// or of a promotion that died. It could lead recovery astray, but says nothing against the data. Such data must not be replaced.
// Nor may it be recovered in single-user mode, whose checkpoint would make it diverge.

// strayTimelines returns the newer timelines in pg_wal that the upstream's history doesn't have.
func strayTimelines(local localPosition, up upstreamPosition) []events.Timeline {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(local.newerHistories)), func(tl events.Timeline) bool {
		_, ancestor := up.Lineage.ForkOf(tl)
		return (ancestor || tl == up.Timeline) && pgdata.SameSwitches(local.newerHistories[tl], up.Lineage.Before(tl))
	})
}

// onlyStrayHistories reports whether the data could follow but for those files. No page on its disk has a change of such a
// timeline, or the control file would name it.
func (m *Manager) onlyStrayHistories(ctx context.Context, c comparison) (bool, error) {
	local, stray := c.local, strayTimelines(c.local, c.up)
	if _, marked := m.Marked(); marked || c.hidden || len(stray) == 0 {
		return false, nil
	}
	local.newerHistories = maps.Clone(local.newerHistories)
	for _, tl := range stray {
		_, ancestor := c.up.Lineage.ForkOf(tl)
		namesake := ancestor || tl == c.up.Timeline // recovery would take its segments for the upstream's
		if fork, err := m.strayWAL(ctx, local, tl); err != nil || fork != 0 && namesake {
			return false, err
		}
		delete(local.newerHistories, tl)
	}
	why, err := m.divergence(ctx, local, c.up, c.Upstream)
	return why == "" && err == nil, err
}

// strayWAL returns where such a timeline begins, if pg_wal has its first record. Otherwise it returns 0.
func (m *Manager) strayWAL(ctx context.Context, local localPosition, tl events.Timeline) (events.LSN, error) {
	history := local.newerHistories[tl]
	if len(history) == 0 {
		return 0, nil
	}
	fork := history[len(history)-1].LSN
	_, err := m.WALRecordAt(ctx, local.control, tl, fork)
	if errors.Is(err, ErrNoRecord) {
		return 0, nil
	}
	return fork, err
}

// dropUnusedHistories renames those files, if they are all that keeps a stopped server from following. WAL of their timelines is
// reported as lost.
func (m *Manager) dropUnusedHistories(ctx context.Context, upstream events.Upstream) (renamed bool, err error) {
	c, err := m.compareHistory(ctx, upstream)
	stray := strayTimelines(c.local, c.up)
	if err != nil || len(stray) == 0 {
		return false, err
	}
	if only, err := m.onlyStrayHistories(ctx, c); !only {
		return false, OrUnavailable("rewind", cmp.Or(err, errors.New(choice.Rejoin(c.Comparison).Why)))
	}
	for _, tl := range stray {
		if fork, _ := m.strayWAL(ctx, c.local, tl); fork != 0 { // it has just been read without an error
			m.KeepDiverged(ctx, events.Divergence{LocalTimeline: tl, ForkLSN: fork, UpstreamTimeline: c.up.Timeline}, nil)
		}
	}
	return true, m.setAsideHistories(stray)
}

// dropStaleHistories handles a directory that cannot follow although pg_rewind finds nothing to do. The only cause may
// be history files of timelines without any changes, from a promotion that died before its first record. Those files
// are renamed, and the directory can then follow. With any other cause pg_rewind is wrong, and the call is refused.
func (m *Manager) dropStaleHistories(ctx context.Context, upstream events.Upstream) error {
	const op = "rewind"
	local, err := m.localPosition(ctx)
	if err != nil {
		return err
	}
	up, err := m.upstreamPosition(ctx, upstream)
	if err != nil {
		return Unavailable(op, err)
	}
	stray := strayTimelines(local, up)
	local.newerHistories = nil
	why, err := m.divergence(ctx, local, up, upstream)
	if err != nil {
		return OrUnavailable(op, err)
	}
	if why != "" {
		return Refused(op, unusable{fmt.Errorf("pg_rewind finds nothing to do, but %s", why)})
	}
	if err := m.setAsideHistories(stray); err != nil {
		return err
	}
	return m.Unmark() // a recovery in single-user mode no longer keeps it from following
}

func (m *Manager) setAsideHistories(timelines []events.Timeline) error {
	for _, tl := range timelines {
		m.Log.Warn("renaming the history file of a timeline that the upstream doesn't have", "file", pgdata.HistoryFile(tl))
		if err := SetAsideHistory(m.Config(), tl); err != nil {
			return Unavailable("rewind", err)
		}
	}
	return nil
}
