package pgmgr

import (
	"context"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/archive"
)

// ArchivePeers is what the caller knows of the cluster.
type ArchivePeers = archive.ArchivePeers

// ErrBacklog means that an operation was not started, because the backlog could be neither saved nor archived.
var ErrBacklog = archive.ErrBacklog

// ArchiveQueued archives the queued files, oldest first, and returns how many it archived.
func (m *Manager) ArchiveQueued(ctx context.Context, cluster events.SystemID) (archived int, err error) {
	return m.archive.ArchiveQueued(ctx, cluster)
}

// ArchiveReport returns the last survey's result, which the next observation will include.
func (m *Manager) ArchiveReport() events.Archiving { return m.archive.ArchiveReport() }

// SurveyArchive keeps track of what is archived (S43).
func (m *Manager) SurveyArchive(ctx context.Context, peers ArchivePeers) (queued int, err error) {
	return m.archive.SurveyArchive(ctx, peers)
}

// SaveBacklog must be called before a former primary streams from an upstream.
func (m *Manager) SaveBacklog(ctx context.Context) error { return m.archive.SaveBacklog(ctx) }

// HoldLastSegment must be called before a start as a standby.
func (m *Manager) HoldLastSegment(ctx context.Context) error {
	return m.archive.HoldLastSegment(ctx)
}

// FinishArchiving archives the queue when the agent shuts down.
func (m *Manager) FinishArchiving(ctx context.Context, led bool) error {
	return m.archive.FinishArchiving(ctx, led)
}
