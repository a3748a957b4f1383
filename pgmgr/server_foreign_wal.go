package pgmgr

import (
	"bytes"
	"context"
	"os"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// After both clusters have led, the remote's archive can have other WAL under the names of the local files. PostgreSQL
// prefers the archive to pg_wal, and overwrites the local file. The data would then never start again. So such a standby
// starts without restore_command. It is pinned too, so that it is restarted when it gets an upstream (S38).

// mustShunArchive reports whether a member of a standby cluster has to start without restore_command.
func (m *Manager) mustShunArchive(ctx context.Context, o StartOptions) bool {
	cfg := m.Config()
	if !o.Standby || cfg.Standby == nil || cfg.StandbyRestoreCommand() == "" || disk.Exists(cfg.DataPath(BackupLabel)) {
		return false
	}
	c, err := m.Control(ctx)
	if err != nil || o.Diverged { // the archive may get the remote's files at any time
		return err == nil
	}
	own, _, _ := pgdata.ReadLineage(cfg.DataDir, c.CheckpointTL) // PostgreSQL reports an unreadable one
	if len(own) == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, archiveProbeTimeout)
	defer cancel()
	if theirs, _ := m.archivedLineage(ctx, c.CheckpointTL); len(theirs) > 0 && !pgdata.SameSwitches(own, theirs) {
		return true
	}
	// The first record holds the time of the promotion, and the checkpoint is what the start needs.
	return m.archiveDiffers(ctx, c, own[len(own)-1].LSN) || m.archiveDiffers(ctx, c, c.CheckpointLSN)
}

// archiveDiffers reports whether the archive has another record at that position of the local timeline.
func (m *Manager) archiveDiffers(ctx context.Context, c pgdata.Control, at events.LSN) bool {
	r, err := m.WALRecordAt(ctx, c, c.CheckpointTL, at)
	if err != nil {
		return false
	}
	name, size := c.WALFile(c.CheckpointTL, r.Start), events.LSN(c.WALSegmentSize)
	path, there := m.fetchAsStandby(ctx, name)
	defer func() { _ = os.Remove(path) }()
	length, offset := min(r.End-r.Start, size-r.Start%size), int64(r.Start%size)
	ours, theirs := make([]byte, length), make([]byte, length)
	return there && pgdata.ReadAt(m.Config().WALPath(name), ours, offset) == nil && pgdata.ReadAt(path, theirs, offset) == nil &&
		!bytes.HasPrefix(ours, bytes.TrimRight(theirs, "\x00")) // a tool may return a segment that it is still receiving
}
