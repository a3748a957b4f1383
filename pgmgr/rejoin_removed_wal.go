package pgmgr

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"regexp"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// nobodyHasNextWAL reports whether both the upstream and the archive are known to lack the WAL that recovery needs next.
func (m *Manager) nobodyHasNextWAL(ctx context.Context, upstream events.Upstream) (bool, error) {
	const op = "keep the data"
	local, err := m.localPosition(ctx)
	if err != nil {
		return false, err
	}
	up, err := m.upstreamPosition(ctx, upstream)
	if err != nil {
		return false, Unavailable(op, err)
	}
	h := lineageOf(local.control, up)
	for _, at := range m.neededNext(local, h) {
		name := h.Segment(at)
		if m.WALRemoved(ctx, upstream, at, pgdata.ParseTimelineHex(name[:8])) && !m.archiveDelivers(ctx, name) {
			err := m.mustLackSegment(ctx, name, upstream)
			return err == nil, Unavailable(op, err)
		}
	}
	return false, nil
}

var backupStart = regexp.MustCompile(`START WAL LOCATION: ([0-9A-F]+/[0-9A-F]+)`)

// neededNext returns the starts of the first segment that recovery won't find in pg_wal, and of the one before it, which may be
// incomplete.
func (m *Manager) neededNext(local localPosition, h pgdata.WALHistory) []events.LSN {
	cfg, start := m.Config(), local.control.RedoLSN
	label, _ := os.ReadFile(cfg.DataPath(BackupLabel)) // as a rule there is none
	if found := backupStart.FindSubmatch(label); found != nil {
		start, _ = events.ParseLSN(string(found[1]))
	}
	if local.answered {
		start = local.lsn
	}
	names, err := WALFrom(cfg, local.control, start)
	if err != nil || start == 0 {
		return nil
	}
	missing := h.Floor(start)
	for _, name := range names {
		if name == h.Segment(missing) {
			missing += h.Size
		}
	}
	if missing <= start {
		return []events.LSN{missing}
	}
	return []events.LSN{missing - h.Size, missing}
}

// archiveDelivers reports whether restore_command delivers a segment now.
func (m *Manager) archiveDelivers(ctx context.Context, name string) bool {
	path, fetched := m.fetchAsStandby(ctx, name)
	_ = os.Remove(path) // there may be none
	return fetched
}

// mustLackSegment fails unless the archive is known to lack a segment that restore_command has not delivered. The command fails in the
// same way for a missing file and for an archive that is down. So it must deliver one of the upstream's later segments, and then
// fail again for this one. Without a restore_command there is nothing to prove.
func (m *Manager) mustLackSegment(ctx context.Context, name string, upstream events.Upstream) error {
	if m.Config().StandbyRestoreCommand() == "" {
		return nil
	}
	c, unread := m.Control(ctx)
	up, err := m.upstreamPosition(ctx, upstream)
	if err := cmp.Or(unread, err); err != nil {
		return err
	}
	h := lineageOf(c, up)
	missed, _ := h.Start(name)                                         // it is a segment's
	for back := h.Size; back < up.LSN && ctx.Err() == nil; back *= 2 { // the archiver may be far behind
		if m.archiveDelivers(ctx, h.Segment(up.LSN-back)) && !m.archiveDelivers(ctx, name) {
			return nil
		}
		if up.LSN-back < missed {
			break
		}
	}
	return fmt.Errorf("restore_command delivers neither %s nor any later WAL, so the archive may only be unreachable: "+
		"fix that, or run `regent reinit`", name)
}

func lineageOf(c pgdata.Control, up upstreamPosition) pgdata.WALHistory {
	return pgdata.WALHistory{Timeline: up.Timeline, Lineage: Straightened(up.Lineage), Size: events.LSN(max(c.WALSegmentSize, 1))}
}
