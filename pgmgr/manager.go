package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// Postmaster is the part of the keeper's interface that the operations need. keeper.Client implements it. Its errors
// are keeper.ErrRefused, ErrUnavailable and ErrUnknown.
type Postmaster interface {
	// Status says what runs. Alive is false only when no process of the data
	// directory is left (S1).
	Status(ctx context.Context) (keeper.Status, error)
	// Start starts the postmaster and returns when it was executed, not when it is
	// ready. Refused without a valid grant unless a signal file makes it a standby (S3).
	Start(ctx context.Context, req keeper.StartRequest) (keeper.Status, error)
	// Extend arms the running server, or moves its deadline forward.
	Extend(ctx context.Context, grant keeper.Grant) error
	// Promote arms the keeper with the grant, then tells the standby to promote (S3).
	Promote(ctx context.Context, grant keeper.Grant) error
	// Disarm removes the deadline. The keeper records the reason.
	Disarm(ctx context.Context, w keeper.Waiver) error
	// Stop sends the stop and returns; it doesn't wait.
	Stop(ctx context.Context, mode keeper.StopMode) error
	// WaitDown returns nil when no process of the data directory is left, at once if
	// none is now.
	WaitDown(ctx context.Context) error
}

// Manager performs the operations on one data directory and the server in it. Its methods may be called from any goroutine. The caller
// must run at most one mutating operation at a time. Observe and the other read-only operations may run concurrently with it.
type Manager struct {
	Keeper  Postmaster
	Log     *slog.Logger
	scripts scriptLanes

	// mu guards the rest of this group; it is never held over I/O.
	mu  sync.Mutex
	cfg Config
	// given counts the configurations that this Manager has received. written is the number of the last one that it wrote
	// to the files, or 0.
	given, written int
	// raised lists the parameters that the standby took from its control file, because they are higher there than
	// configured. A restart is due once the primary has lowered its own.
	raised ParameterChanges

	// methodRunning is true while a custom method runs. Any server in the data directory then belongs to that method.
	methodRunning atomic.Bool
	standbyLeader atomic.Bool
	// observedPID is the postmaster of the last observation, or 0.
	observedPID atomic.Int64
	// keeperSlow is set while the keeper doesn't answer in time.
	keeperSlow atomic.Bool
	// modesKept is the second in which keepModes last looked.
	modesKept atomic.Int64
	// replicationLogin is the index of the login that IdentifyLocal tries first.
	replicationLogin atomic.Int32

	// marking is held while a marker is written, and while a file is written that must not land in a marked directory.
	marking sync.Mutex
	// unsaved is the marker if it could not be written. tracking is true during TrackMethod.
	unsaved  atomic.Pointer[Marker]
	tracking atomic.Bool
	// Cached describes the patroni.dynamic.json that was written last, without its System. It is nil if none was written.
	Cached atomic.Pointer[events.CacheFile]

	// pushing is held while a file is archived, or looked up in the archive. interruptions counts how often operations have
	// ended the commands that do so.
	pushing       sync.Mutex
	interruptions atomic.Int64

	kept      chan keptSession
	openFiles heldFiles
	control   controlCache
	served    servedData
	Label     labelWatch
	version   versionCache
	Gauge     toolGauge

	Monitor     Monitor
	Guard       ArchiveGuard
	archive     archiving
	catalogHold catalogHold

	// rejections are those of the configuration that was written last.
	rejections atomic.Pointer[[]Rejection]
	// includes and autoConf are the last checks of the user's own files.
	includes, autoConf atomic.Pointer[lineCheck]

	// confMu guards the rest of this group.
	confMu sync.Mutex
	// warnedOtherFiles is the start time of the last server that was reported to read other configuration files.
	warnedOtherFiles string
	// rejected caches the parameters that this server rejects, with its messages. The key is the set of parameters that
	// was checked, so the check does not run at every write of the configuration.
	rejected map[string]map[string]string

	followTimeout, loadTimeout, proofTimeout routines.Timeout
	// formerLimits is set if the next start of a primary is to use the control file's values where those are higher.
	formerLimits atomic.Bool

	// diverged is the last known WAL that a rewind or reinitialization discarded, or nil.
	diverged atomic.Pointer[reportedLoss]
	// lacking belongs to Rewind, of which only one runs at a time.
	lacking lackedSegment

	Standstills standstills
	recovery    recoveryWatch
	replayEnd   replayEnd
	// usedUp is whether max_connections was used up at the last observation, and noTLS whether ssl was off.
	usedUp, noTLS atomic.Bool
	// loginFailed is set once a failing login has been logged.
	loginFailed atomic.Bool

	// usedLibraries is what the last CheckReady knew of each database. It is replaced, and never modified.
	usedLibraries atomic.Pointer[map[databaseKey]libraryUsage]
}

// New returns a Manager. It creates the run directory and looks for copies of diverged WAL and for interrupted scripts.
// Otherwise it touches neither disk nor network.
func New(cfg Config, pm Postmaster, log *slog.Logger) (*Manager, error) {
	if err := cfg.Validate(); err != nil {
		return nil, Broken("configure PostgreSQL", err)
	}
	if pm == nil || log == nil {
		return nil, Broken("configure PostgreSQL", errors.New("a postmaster and a logger are needed"))
	}
	if err := os.MkdirAll(cfg.RunDir, 0o700); err != nil {
		return nil, Broken("create run directory", err)
	}
	createLocks(cfg.RunDir)
	m := &Manager{Keeper: pm, Log: log, scripts: openLanes(cfg.RunDir, log), cfg: cfg, given: 1, kept: make(chan keptSession, 1)}
	m.kept <- keptSession{}
	m.RecallDiverged()
	return m, nil
}

// Offline returns a Manager without a keeper, for data that no agent serves. It runs tools and reads files.
// An operation that asks the keeper, such as MustBeDown or serverStatus, must not be called on it.
func Offline(cfg Config, log *slog.Logger) *Manager { return &Manager{cfg: cfg, Log: log} }

// Close closes the Manager's connections, which releases the catalog rows that are held on the primary. The server is left alone.
func (m *Manager) Close(ctx context.Context) {
	m.Monitor.Close(ctx)
	m.CloseKept(ctx)
	m.catalogHold.replace(nil)
}

// Reconfigure replaces the configuration. It takes effect with the next operation, and Configure applies it to a
// running server. The directories and the name cannot change during the life of a Manager.
func (m *Manager) Reconfigure(cfg Config) error {
	if err := cfg.Validate(); err != nil {
		return Broken("configure PostgreSQL", err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if cfg.DataDir != m.cfg.DataDir || cfg.RunDir != m.cfg.RunDir || cfg.Name != m.cfg.Name || cfg.ConfFile() != m.cfg.ConfFile() {
		return Refused("configure PostgreSQL",
			fmt.Errorf("changing the data directory, the configuration file's path, the run directory or the name needs a restart of the agent"))
	}
	m.cfg = cfg
	m.given++
	return nil
}

// Config is the configuration in effect.
func (m *Manager) Config() Config {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.cfg
}

// configCounts returns the number of the current configuration, and of the one that is in the files.
func (m *Manager) configCounts() (given, written int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.given, m.written
}

// wroteConfig notes that the configuration with that number is in the files.
func (m *Manager) wroteConfig(given int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.written = given
}

// setRaised records the parameters that a standby was started with higher than configured.
func (m *Manager) setRaised(v ParameterChanges) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.raised = v
}

// raisedNow returns what setRaised has recorded.
func (m *Manager) raisedNow() ParameterChanges {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.raised
}
