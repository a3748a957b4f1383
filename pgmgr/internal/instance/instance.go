// Package instance is what every operation works on: one data directory with its configuration, its keeper and
// PostgreSQL's tools. It inspects the directory, marks and locks it, and runs tools and queries. It never starts or stops
// the server.
package instance

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/fail"
	"github.com/pgregent/regent/pgmgr/internal/spec"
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

// Instance is one data directory and the server in it. Its methods may be called from any goroutine.
type Instance struct {
	Keeper  Postmaster
	Log     *slog.Logger
	Scripts ScriptLanes

	// mu guards what follows; it is never held over I/O.
	mu  sync.Mutex
	cfg spec.Config
	// given counts the configurations that this Instance has received. written is the number of the last one that it wrote
	// to the files, or 0.
	given, written int
	// raised lists the parameters that the standby took from its control file, because they are higher there than
	// configured. A restart is due once the primary has lowered its own.
	raised spec.Changes

	// methodRunning is true while a custom method runs. Any server in the data directory then belongs to that method.
	methodRunning atomic.Bool
	standbyLeader atomic.Bool
	// observedPID is the postmaster of the last observation, or 0.
	observedPID atomic.Int64
	// keeperSlow is set while the keeper doesn't answer in time.
	keeperSlow atomic.Bool
	// modesKept is the second in which KeepModes last looked.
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

	// Pushing is held while a file is archived, or looked up in the archive. Interruptions counts how often operations have
	// ended the commands that do so.
	Pushing       sync.Mutex
	Interruptions atomic.Int64

	kept    chan keptSession
	held    heldFiles
	control controlCache
	served  servedData
	Label   labelWatch
	version versionCache
	Gauge   toolGauge
}

// New returns an Instance, and creates its run directory.
func New(cfg spec.Config, pm Postmaster, log *slog.Logger) (*Instance, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fail.Broken("configure PostgreSQL", err)
	}
	if pm == nil || log == nil {
		return nil, fail.Broken("configure PostgreSQL", errors.New("a postmaster and a logger are needed"))
	}
	if err := os.MkdirAll(cfg.RunDir, 0o700); err != nil {
		return nil, fail.Broken("create run directory", err)
	}
	createLocks(cfg.RunDir)
	in := &Instance{Keeper: pm, Log: log, Scripts: openLanes(cfg.RunDir, log), cfg: cfg, given: 1, kept: make(chan keptSession, 1)}
	in.kept <- keptSession{}
	return in, nil
}

// Offline returns an Instance without a keeper, for data that no agent serves. It runs tools and reads files.
// An operation that asks the keeper, such as MustBeDown or ServerStatus, must not be called on it.
func Offline(cfg spec.Config, log *slog.Logger) *Instance { return &Instance{cfg: cfg, Log: log} }

// Reconfigure replaces the configuration. It takes effect with the next operation, and Configure applies it to a
// running server. The directories and the name cannot change during the life of an Instance.
func (in *Instance) Reconfigure(cfg spec.Config) error {
	if err := cfg.Validate(); err != nil {
		return fail.Broken("configure PostgreSQL", err)
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if cfg.DataDir != in.cfg.DataDir || cfg.RunDir != in.cfg.RunDir || cfg.Name != in.cfg.Name || cfg.ConfFile() != in.cfg.ConfFile() {
		return fail.Refused("configure PostgreSQL",
			fmt.Errorf("changing the data directory, the configuration file's path, the run directory or the name needs a restart of the agent"))
	}
	in.cfg = cfg
	in.given++
	return nil
}

// Config is the configuration in effect.
func (in *Instance) Config() spec.Config {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.cfg
}

// Counts returns the number of the current configuration, and of the one that is in the files.
func (in *Instance) Counts() (given, written int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.given, in.written
}

// Wrote notes that the configuration with that number is in the files.
func (in *Instance) Wrote(given int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.written = given
}

// SetRaised records the parameters that a standby was started with higher than configured.
func (in *Instance) SetRaised(v spec.Changes) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.raised = v
}

// RaisedNow returns what SetRaised has recorded.
func (in *Instance) RaisedNow() spec.Changes {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.raised
}
