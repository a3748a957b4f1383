package pgmgr

import (
	"context"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/instance"
	"github.com/pgregent/regent/pgmgr/internal/spec"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// Headway is the progress of a long operation: Bytes are done, of a total of Of.
type Headway = instance.Headway

// Gauge lets another goroutine read the progress of an operation.
type Gauge = instance.Gauge

// Held describes how much WAL a data directory holds.
type Held = instance.Held

// Postmaster is the part of the keeper's interface that the operations need. keeper.Client implements it.
type Postmaster = instance.Postmaster

// Volume is a file system that the server writes to.
type Volume = instance.Volume

// Progress is the progress of a long operation.
type Progress = instance.Progress

// RemoteServer is one of the remote's servers, as it answered.
type RemoteServer = instance.RemoteServer

// ReadCache reads patroni.dynamic.json.
func (m *Manager) ReadCache() (*events.ConfigCache, error) { return m.instance.ReadCache() }

// WriteCache replaces patroni.dynamic.json atomically.
func (m *Manager) WriteCache(data events.DataID, text []byte) error {
	return m.instance.WriteCache(data, text)
}

// Control reads the control file with pg_controldata.
func (m *Manager) Control(ctx context.Context) (pgdata.Control, error) {
	return m.instance.Control(ctx)
}

// IsDataDirEmpty reports whether the data directory is absent or has no entry.
func (m *Manager) IsDataDirEmpty() (bool, error) { return m.instance.IsDataDirEmpty() }

// RemoveDataDir empties the data directory, but keeps the directory itself.
func (m *Manager) RemoveDataDir(ctx context.Context) error { return m.instance.RemoveDataDir(ctx) }

// ReadHeld reads how much WAL a data directory holds.
func ReadHeld(ctx context.Context, binaries Config, dataDir string) (Held, error) {
	return instance.ReadHeld(ctx, spec.Config(binaries), dataDir)
}

// MustHaveIdentity refuses stopped data that has another identity than want, or none.
func (m *Manager) MustHaveIdentity(want events.DataID) error {
	return m.instance.MustHaveIdentity(want)
}

// MustReach refuses stopped data whose WAL is not known to reach a position, and then returns how far it is known to reach.
func (m *Manager) MustReach(ctx context.Context, want events.LSN) (events.LSN, error) {
	return m.instance.MustReach(ctx, want)
}

// CrashedLSN is like ShutdownLSN, but also works for a primary that is down without a shutdown checkpoint.
func (m *Manager) CrashedLSN(ctx context.Context) (end, idle events.LSN, err error) {
	return m.instance.CrashedLSN(ctx)
}

// CommittedLSN returns how much of a crashed primary's WAL a standby needs to have every commit. end is from CrashedLSN.
func (m *Manager) CommittedLSN(ctx context.Context, end events.LSN) (events.LSN, error) {
	return m.instance.CommittedLSN(ctx, end)
}

// Reconfigure replaces the configuration.
func (m *Manager) Reconfigure(cfg Config) error { return m.instance.Reconfigure(spec.Config(cfg)) }

// FlushedLSN returns how much WAL the server certainly has on disk.
func FlushedLSN(st events.PostgresState) events.LSN { return instance.FlushedLSN(st) }

// Unfinished reports whether an operation was interrupted on the data directory that belongs to a run directory.
func Unfinished(runDir string) bool { return instance.Unfinished(runDir) }

// Volumes returns the distinct volumes of the WAL, the data directory and the tablespaces.
func (m *Manager) Volumes() (volumes []Volume) { return m.instance.Volumes() }

// Measured computes the progress from the bytes done and the time taken.
func Measured(what string, done, total int64, took time.Duration) Progress {
	return instance.Measured(what, done, total, took)
}

// HasPrivateServer reports whether the running server belongs to pg_upgrade or to an unfinished bootstrap method. It
// must not be adopted.
func (m *Manager) HasPrivateServer() bool { return m.instance.HasPrivateServer() }

// ClearStaleLocks removes the lock files of a dead server whose pid has been reused.
func (m *Manager) ClearStaleLocks(ctx context.Context) error {
	return m.instance.ClearStaleLocks(ctx)
}

// SetStandbyLeader says whether the configuration is written for that role from now on.
func (m *Manager) SetStandbyLeader(leads bool) { m.instance.SetStandbyLeader(leads) }

// AskRemote queries all of the remote's servers concurrently, and returns those that answered.
func (m *Manager) AskRemote(ctx context.Context, remote events.Upstream) ([]RemoteServer, error) {
	return m.instance.AskRemote(ctx, remote)
}

// ProgramsMajor returns the major version of the binaries.
func (c Config) ProgramsMajor(ctx context.Context) (int, error) {
	return instance.ProgramsMajor(ctx, spec.Config(c))
}

// ServerVersion is the version of the installed binary in the form of server_version_num (150020 for 15.20).
func (m *Manager) ServerVersion(ctx context.Context) (int, error) {
	return m.instance.ServerVersion(ctx)
}

// ShutdownLSN returns where the WAL of a cleanly stopped primary ends. end is the END of its shutdown checkpoint's record, which a standby
// must have flushed to miss nothing (S15). idle is where the idle tail begins: the checkpoint, and the records before it that no client
// would miss.
func (m *Manager) ShutdownLSN(ctx context.Context) (end, idle events.LSN, err error) {
	return m.instance.ShutdownLSN(ctx)
}
