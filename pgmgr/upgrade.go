package pgmgr

import (
	"context"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/spec"
	"github.com/pgregent/regent/pgmgr/retained"
	"github.com/pgregent/regent/pgmgr/upgrade"
)

// Made describes new data that is shut down and has not served clients yet.
type Made = retained.Made

// Shelve moves the data to the retained directory of that generation, and leaves the data directory empty.
func (m *Manager) Shelve(ctx context.Context, generation string) error {
	return m.retained.Shelve(ctx, generation)
}

// Unshelve moves a retained generation into the empty data directory.
func (m *Manager) Unshelve(generation string) error { return m.retained.Unshelve(generation) }

// Shelf returns the retained directory of a generation, and whether it holds data that can be started.
func (m *Manager) Shelf(generation string) (dir string, usable bool) {
	return m.retained.Shelf(generation)
}

// Shelves lists the retained directories.
func (m *Manager) Shelves() ([]string, error) { return m.retained.Shelves() }

// ClearShelves deletes all retained directories, except one in which a process runs.
func (m *Manager) ClearShelves() error { return m.retained.ClearShelves() }

// DataBytes estimates the size of the data, without WAL.
func (c Config) DataBytes() (sum int64) { return retained.DataBytes(spec.Config(c)) }

// ReuseOptions say what a standby's new data is built from.
type ReuseOptions = upgrade.ReuseOptions

// ReuseFiles fills the empty data directory with a standby of the upgraded primary.
func (m *Manager) ReuseFiles(ctx context.Context, o ReuseOptions, g *Gauge) error {
	return m.upgrade.ReuseFiles(ctx, o, g)
}

// AbandonReuse removes what an unfinished ReuseFiles has left, and the mirror.
func (m *Manager) AbandonReuse(ctx context.Context, o ReuseOptions) error {
	return m.upgrade.AbandonReuse(ctx, o)
}

// MirrorRelations creates or updates the mirror for the upgrade to that generation.
func (m *Manager) MirrorRelations(ctx context.Context, generation string, g *Gauge) error {
	return m.upgrade.MirrorRelations(ctx, generation, g)
}

// DropMirror removes the mirror for the upgrade to that generation, if there is one.
func (m *Manager) DropMirror(generation string) error { return m.upgrade.DropMirror(generation) }

// WriteSeed records what ReuseFiles on the standbys and UndoLinks need.
func (m *Manager) WriteSeed(ctx context.Context, generation string, g *Gauge) error {
	return m.upgrade.WriteSeed(ctx, generation, g)
}

// DropSeed removes the seed from the data directory, if there is one.
func (m *Manager) DropSeed() error { return m.upgrade.DropSeed() }

// UndoLinks disables the new data and enables the old data again.
func (m *Manager) UndoLinks(ctx context.Context, from, to string) (undone bool, err error) {
	return m.upgrade.UndoLinks(ctx, from, to)
}

// Upgrade creates the next version's data from the stopped primary's, and leaves it in the generation's retained directory.
func (m *Manager) Upgrade(ctx context.Context, generation string, o events.UpgradeOptions, g *Gauge) (Made, error) {
	return m.upgrade.Upgrade(ctx, generation, o, g)
}

// ScrapUpgrade stops and deletes what Upgrade or CheckUpgrade left of a generation that has never served clients.
func (m *Manager) ScrapUpgrade(ctx context.Context, generation string) error {
	return m.upgrade.ScrapUpgrade(ctx, generation)
}

// Analyze runs ANALYZE in stages, to rebuild the statistics that an upgrade does not carry over.
func (m *Manager) Analyze(ctx context.Context, g *Gauge) error { return m.upgrade.Analyze(ctx, g) }

// CheckUpgrade tries the new binaries with this member's configuration while its server keeps running.
func (m *Manager) CheckUpgrade(ctx context.Context, generation string, o events.UpgradeOptions, primary bool) events.Findings {
	f := m.upgrade.CheckUpgrade(ctx, generation, o, primary)
	m.restore.CheckArchive(ctx, primary, &f)
	return f
}

// UpgradeStanza makes pgBackRest accept this primary's WAL and backups in place of those of the system before.
func (m *Manager) UpgradeStanza(ctx context.Context, before events.SystemID) (events.ArchiveState, error) {
	return m.restore.UpgradeStanza(ctx, before)
}
