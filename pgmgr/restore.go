package pgmgr

import (
	"context"
	"log/slog"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/spec"
	"github.com/pgregent/regent/pgmgr/restore"
)

// SideRestore describes a side restore.
type SideRestore = restore.SideRestore

// SideServer is the server that a side restore has left running.
type SideServer = restore.SideServer

// Verification is what VerifyBackup has found out, as far as it got.
type Verification = restore.Verification

// Catalog is what pgBackRest's repositories have for a member.
type Catalog = restore.Catalog

// ListedBackup is one backup of a Catalog.
type ListedBackup = restore.ListedBackup

// Reach is how far the backups of a Catalog can be restored.
type Reach = restore.Reach

// Period is a range of times of a Reach.
type Period = restore.Period

// RestoreBackup creates a primary's data from a backup.
func (m *Manager) RestoreBackup(ctx context.Context, generation string, o events.RestoreOptions, g *Gauge) (made Made, err error) {
	return m.restore.RestoreBackup(ctx, generation, o, g)
}

// EnsureRoles sets up the replication and rewind roles on the running primary, because a backup may have other passwords.
func (m *Manager) EnsureRoles(ctx context.Context) error { return m.restore.EnsureRoles(ctx) }

// PrepareToLead verifies that the stopped data belongs to the cluster, and clears its synchronous standbys.
func (m *Manager) PrepareToLead(ctx context.Context, cluster events.SystemID, beyond events.Timeline) error {
	return m.restore.PrepareToLead(ctx, cluster, beyond)
}

// CheckRestore checks whether this member can take part in a restore.
func (m *Manager) CheckRestore(ctx context.Context, o events.RestoreOptions, restores bool) events.Findings {
	return m.restore.CheckRestore(ctx, o, restores)
}

// ForeignTimeline returns the timeline after the running primary's if the archive has it, and otherwise 0.
func (m *Manager) ForeignTimeline(ctx context.Context) events.Timeline {
	return m.restore.ForeignTimeline(ctx)
}

// RestoreInto restores with this member's method, and changes nothing outside of the directory.
func (c Config) RestoreInto(ctx context.Context, o SideRestore, g *Gauge, log *slog.Logger) (SideServer, error) {
	return restore.RestoreInto(ctx, spec.Config(c), o, g, log)
}

// VerifyBackup makes a side restore, checks the copy for corruption, and removes it, also after a failure or when ctx ends.
func (c Config) VerifyBackup(ctx context.Context, o SideRestore, g *Gauge, log *slog.Logger) (v Verification, err error) {
	return restore.VerifyBackup(ctx, spec.Config(c), o, g, log)
}

// ReadCatalog asks the tool that a restore would use. It returns nil if that is not pgBackRest.
func (c Config) ReadCatalog(ctx context.Context, log *slog.Logger) (*Catalog, error) {
	return restore.ReadCatalog(ctx, spec.Config(c), log)
}

// NearestExisting is the path itself, or its nearest parent that is there.
func NearestExisting(path string) string { return restore.NearestExisting(path) }
