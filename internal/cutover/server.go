package cutover

import (
	"context"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/upgrade"
)

// Host is a member's disk and PostgreSQL.
type Host interface {
	// ReadNote returns the zero Note if there is none. WriteNote replaces the note durably and atomically.
	ReadNote() (cutover.Note, error)
	WriteNote(cutover.Note) error
	// Control returns a checksum of the data directory's control file, or "" if that is unreadable.
	Control() string
	// Settings returns the member's settings under a dynamic configuration.
	Settings(config []byte) (events.Settings, error)
	// Server returns the Server for the current data directory.
	Server(ctx context.Context, config []byte, n cutover.Note) (Server, error)
}

// Server is what the steps do to PostgreSQL and its files. Any call may be interrupted. Repeating the call completes
// it.
type Server interface {
	Check(ctx context.Context, p *cutover.Change, primary bool, has string) events.Findings
	Checkpoint(ctx context.Context) error
	// CatchUp returns when a standby has replayed all its WAL, or makes no more progress.
	CatchUp(ctx context.Context)
	// Stop also archives the remaining WAL. That includes a primary's own WAL if it was the last leader.
	Stop(ctx context.Context, ledLast bool) error
	Reach(ctx context.Context) cutover.Reach

	// Upgrade builds the new data in a retained directory (see Shelf). Restore builds it in the data directory.
	Upgrade(ctx context.Context, c *cutover.Change, g *pgmgr.Gauge) (cutover.Made, error)
	Restore(ctx context.Context, c *cutover.Change, g *pgmgr.Gauge) (cutover.Made, error)
	ScrapUpgrade(ctx context.Context, generation string) error
	UndoLinks(ctx context.Context, from, to string) (bool, error)

	// Programs returns the directories of the binaries for the current data and for a generation, by major version.
	Programs(ctx context.Context, g cutover.Generation) (map[int]string, error)
	// Stamp returns the generation that is recorded in the data directory.
	Stamp() string
	Shelve(ctx context.Context, generation string) error
	Unshelve(generation string) error
	Shelf(generation string) (dir string, usable bool)
	Shelves() ([]string, error)
	ClearShelves() error

	MirrorRelations(ctx context.Context, generation string, g *pgmgr.Gauge) error
	DropMirror(generation string) error
	ReuseFiles(ctx context.Context, o upgrade.ReuseOptions, g *pgmgr.Gauge) error
	AbandonReuse(ctx context.Context, o upgrade.ReuseOptions) error
	DropSeed() error

	PrepareToLead(ctx context.Context, cluster events.SystemID, beyond events.Timeline) error
	EnsureRoles(ctx context.Context) error
	Analyze(ctx context.Context, g *pgmgr.Gauge) error
	UpgradeStanza(ctx context.Context, before events.SystemID, left time.Time) (events.ArchiveState, error)
	// HoldsClients reports whether pg_hba.conf keeps applications out.
	HoldsClients() bool
	// VerifyHold fails unless the running server is held.
	VerifyHold(ctx context.Context) error
	DataBytes() int64
}
