package rejoin

import (
	"context"
	"fmt"
	"os"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/archive"
	"github.com/pgregent/regent/pgmgr/internal/instance"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// archiveDelivers reports whether restore_command delivers a segment now.
func (m *Manager) archiveDelivers(ctx context.Context, name string) bool {
	cfg := m.Config()
	path, fetched := m.Archive.FetchWith(ctx, cfg, cfg.StandbyRestoreCommand(), name)
	_ = os.Remove(path) // there may be none
	return fetched
}

// mustReachArchive fails unless it says something about the WAL at a position that restore_command has not delivered it.
// The command fails in the same way for a missing file and for an archive that is down. So it must deliver one of the upstream's
// later segments. Without a restore_command there is nothing to prove.
func (m *Manager) mustReachArchive(ctx context.Context, c pgdata.Control, missed events.LSN, upstream events.Upstream) error {
	if m.Config().StandbyRestoreCommand() == "" {
		return nil
	}
	up, err := m.UpstreamPosition(ctx, upstream)
	if err != nil {
		return err
	}
	h := historyOf(c, up)
	for back := h.Size; back < up.LSN && ctx.Err() == nil; back *= 2 { // the archiver may be far behind
		if m.archiveDelivers(ctx, h.Segment(up.LSN-back)) {
			return nil
		}
		if up.LSN-back < missed {
			break
		}
	}
	return fmt.Errorf("restore_command delivers neither the WAL at %s nor any later WAL, so the archive may only be unreachable: "+
		"fix that, or run `regent reinit`", missed)
}

func historyOf(c pgdata.Control, up instance.UpstreamPosition) archive.WALHistory {
	return archive.WALHistory{Timeline: up.Timeline, Lineage: instance.Straightened(up.Lineage), Size: events.LSN(max(c.WALSegmentSize, 1))}
}
