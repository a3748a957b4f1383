package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/pgregent/regent/events"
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

// Manager performs the operations on one data directory. Its methods may be called from any goroutine. The caller must
// run at most one mutating operation at a time. Observe and the other read-only operations may run concurrently with
// it.
type Manager struct {
	pm  Postmaster
	log *slog.Logger

	// mu guards what follows; it is never held over I/O.
	mu  sync.Mutex
	cfg Config
	// given counts the configurations that this Manager has received. written is the number of the last one that it wrote
	// to the files, or 0.
	given, written int
	// raised lists the parameters that the standby took from its control file, because they are higher there than
	// configured. A restart is due once the primary has lowered its own.
	raised changes
	// warnedOtherFiles is the start time of the last server that was reported to read other configuration files.
	warnedOtherFiles string
	// diverged is the last known WAL that a rewind or reinitialization discarded, or nil.
	diverged *events.GivenUp
	// rejected caches the parameters that this server rejects, with its messages. The key is the set of parameters that
	// was checked, so the check does not run at every write of the configuration.
	rejected map[string]map[string]string

	// methodRunning is true while a custom method runs. Any server in the data directory then belongs to that method.
	methodRunning bool

	// rejections are those of the configuration that was written last.
	rejections atomic.Pointer[[]Rejection]

	standbyLeader atomic.Bool
	// keeperSlow is set while the keeper doesn't answer in time.
	keeperSlow atomic.Bool

	// marking is held while a marker is written, and while a file is written that must not land in a marked directory.
	marking sync.Mutex
	// cached describes the patroni.dynamic.json that was written last, without its System. It is nil if none was written.
	cached atomic.Pointer[events.CacheFile]

	// pushing is held while a file is archived, or looked up in the archive. interruptions counts how often operations have
	// ended the commands that do so.
	pushing       sync.Mutex
	interruptions atomic.Int64

	// monitor is owned by Observe and has its own lock.
	monitor     monitor
	standstills standstills
	recovery    recoveryWatch
	control     controlCache
	served      servedData
	label       labelWatch
	version     versionCache
	gauge       gauge
	replayEnd   replayEnd
	archive     archiving
	holds       catalogHolds
	files       fileOps
}

// New returns a Manager. It creates the run directory and looks for copies of diverged WAL. Otherwise it touches
// neither disk nor network.
func New(cfg Config, pm Postmaster, log *slog.Logger) (*Manager, error) {
	if err := cfg.Validate(); err != nil {
		return nil, asBroken("configure PostgreSQL", err)
	}
	if pm == nil || log == nil {
		return nil, asBroken("configure PostgreSQL", errors.New("a postmaster and a logger are needed"))
	}
	if err := os.MkdirAll(cfg.RunDir, 0o700); err != nil {
		return nil, asBroken("create run directory", err)
	}
	m := &Manager{pm: pm, log: log, cfg: cfg, given: 1}
	switch kept, _, err := cfg.keptWAL(); {
	case err != nil:
		log.Warn("cannot read the copies of this member's diverged WAL", "err", err)
	case len(kept) > 0 && !exists(filepath.Join(kept[len(kept)-1].Folder, divergedAcknowledged)):
		m.diverged = &kept[len(kept)-1]
	}
	return m, nil
}

// offline returns an Instance without a keeper, for data that no agent serves. It runs tools and reads files.
func offline(cfg Config, log *slog.Logger) *Manager { return &Manager{cfg: cfg, log: log} }

// Reconfigure replaces the configuration. It takes effect with the next operation, and Configure applies it to a
// running server. The directories and the name cannot change during the life of a Manager.
func (m *Manager) Reconfigure(cfg Config) error {
	if err := cfg.Validate(); err != nil {
		return asBroken("configure PostgreSQL", err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if cfg.DataDir != m.cfg.DataDir || cfg.RunDir != m.cfg.RunDir || cfg.Name != m.cfg.Name || cfg.confFile() != m.cfg.confFile() {
		return asRefused("configure PostgreSQL",
			fmt.Errorf("changing the data directory, the configuration file's path, the run directory or the name needs a restart of the agent"))
	}
	m.cfg = cfg
	m.given++
	return nil
}

// Close closes the Manager's connections. The server is left alone.
func (m *Manager) Close(ctx context.Context) {
	m.monitor.close(ctx)
	m.holds.close()
}

// config is the configuration in effect.
func (m *Manager) config() Config {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.cfg
}

// counts returns the number of the current configuration, and of the one that is in the files.
func (m *Manager) counts() (given, written int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.given, m.written
}

// wrote notes that the configuration with that number is in the files.
func (m *Manager) wrote(given int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.written = given
}

func (m *Manager) setRaised(v changes) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.raised = v
}

func (m *Manager) raisedNow() changes {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.raised
}

// FlushedLSN returns how much WAL the server certainly has on disk. On a primary that is the flush position. On a
// standby it is the larger of the received and the replayed position. The received position alone is unreliable: it is
// unset until a walreceiver has run, and falls back to the start of a segment when one restarts.
func FlushedLSN(st events.PostgresState) events.LSN {
	if !st.InRecovery {
		return st.Position
	}
	return max(st.Received, st.Replayed)
}
