package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/script"
)

// A primary that fails right at its promotion archives no history file, and its successor takes the next timeline
// number. That leaves a gap in the archive. PostgreSQL stops searching an archive at the first missing number. So a
// recovery would stop at that promotion and start a timeline with the missing number. Its standbys would then continue
// onto the former cluster's next timeline.

// WidestGap is how many timelines in a row may be missing in an archive.
const WidestGap = 3

// bridgeGaps asks the archive for the timelines after own. For each missing one that is followed by an existing one, it
// puts an empty history file into pg_wal. That is safe, because PostgreSQL reads the content of the newest file only.
// DropBridges removes the files again.
func (m *Manager) bridgeGaps(ctx context.Context, cfg Config, restoreCommand string, own events.Timeline) error {
	for tl, found := own+1, own; tl <= found+1+WidestGap; tl++ {
		there, err := m.InArchive(ctx, cfg, restoreCommand, pgdata.HistoryFile(tl))
		if err != nil {
			return err
		}
		if !there {
			continue
		}
		for found++; found < tl; found++ {
			m.Log.Warn("the archive lacks the history file of a timeline, but has that of a later one", "missing", uint32(found),
				"later", uint32(tl))
			if err := WriteBridge(cfg, found); err != nil {
				return err
			}
		}
	}
	return nil
}

// InArchive reports whether restore_command finds a file. As in PostgreSQL, any failure of the command means that the
// file does not exist.
func (m *Manager) InArchive(ctx context.Context, cfg Config, restoreCommand, file string) (bool, error) {
	const into = "pg_wal/RECOVERYHISTORY"
	lock, err := m.LockMethod(ctx)
	if err != nil {
		return false, err
	}
	line := expandWAL(restoreCommand, file, into)
	_, failed := script.Command{Line: `sh -c 'cd "$0" && exec sh -c "$1"'`, Args: []string{cfg.DataDir, line}, Held: lock}.Run(ctx)
	_ = lock.Close()
	if err := errors.Join(m.EndLeftovers(context.WithoutCancel(ctx)), context.Cause(ctx)); err != nil {
		return false, fmt.Errorf("ask the archive for %s: %w", file, err)
	}
	return os.Remove(cfg.DataPath(into)) == nil && failed == nil, nil
}

// WriteBridge creates an empty history file, so that PostgreSQL treats the timeline's number as used.
func WriteBridge(c Config, tl events.Timeline) error {
	if path := c.DataPath("pg_wal/" + pgdata.HistoryFile(tl)); !disk.Exists(path) {
		_, err := UpdateFile(c, path, nil)
		return err
	}
	return nil
}

// DropBridges removes the empty history files up to a timeline.
func DropBridges(c Config, upTo events.Timeline) (err error) {
	for tl := events.Timeline(2); tl <= upTo; tl++ {
		path := c.DataPath("pg_wal/" + pgdata.HistoryFile(tl))
		if info, missing := os.Stat(path); missing == nil && info.Size() == 0 {
			err = errors.Join(err, os.Remove(path))
		}
	}
	return err
}
