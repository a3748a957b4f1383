package pgmgr

import (
	"context"
	"log/slog"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/archive"
	"github.com/pgregent/regent/pgmgr/internal/conffile"
	"github.com/pgregent/regent/pgmgr/internal/create"
	"github.com/pgregent/regent/pgmgr/internal/instance"
	"github.com/pgregent/regent/pgmgr/internal/monitor"
	"github.com/pgregent/regent/pgmgr/internal/observe"
	"github.com/pgregent/regent/pgmgr/internal/readiness"
	"github.com/pgregent/regent/pgmgr/internal/rejoin"
	"github.com/pgregent/regent/pgmgr/internal/server"
	"github.com/pgregent/regent/pgmgr/internal/slots"
	"github.com/pgregent/regent/pgmgr/internal/spec"
	"github.com/pgregent/regent/pgmgr/restore"
	"github.com/pgregent/regent/pgmgr/retained"
	"github.com/pgregent/regent/pgmgr/upgrade"
)

// Manager performs the operations on one data directory. Its methods may be called from any goroutine. The caller must
// run at most one mutating operation at a time. Observe and the other read-only operations may run concurrently with
// it.
type Manager struct {
	instance  *instance.Instance
	monitor   *monitor.Monitor
	archive   *archive.Manager
	conffile  *conffile.Manager
	slots     *slots.Manager
	server    *server.Manager
	rejoin    *rejoin.Manager
	create    *create.Manager
	observe   *observe.Manager
	retained  *retained.Manager
	upgrade   *upgrade.Manager
	readiness *readiness.Manager
	restore   *restore.Manager
}

// New returns a Manager. It creates the run directory and looks for copies of diverged WAL and for interrupted scripts.
// Otherwise it touches neither disk nor network.
func New(cfg Config, pm Postmaster, log *slog.Logger) (*Manager, error) {
	in, err := instance.New(spec.Config(cfg), pm, log)
	if err != nil {
		return nil, err
	}
	m := assemble(in)
	m.rejoin.RecallDiverged()
	return m, nil
}

// assemble takes the parts that a restore needs too, and adds the others.
func assemble(in *instance.Instance) *Manager {
	r := restore.New(in)
	return &Manager{
		instance: in, monitor: r.Conf.Monitor, archive: r.Archive, conffile: r.Conf, slots: r.Create.Server.Slots, server: r.Create.Server,
		rejoin: r.Create.Rejoin, create: r.Create, retained: r.Retained, upgrade: r.Upgrade, restore: r,
		observe:   &observe.Manager{Instance: in, Archive: r.Archive, Conf: r.Conf, Monitor: r.Conf.Monitor, Rejoin: r.Create.Rejoin},
		readiness: &readiness.Manager{Instance: in, Conf: r.Conf},
	}
}

// Close closes the Manager's connections. The server is left alone.
func (m *Manager) Close(ctx context.Context) {
	m.monitor.Close(ctx)
	m.instance.CloseKept(ctx)
	m.slots.Close()
}

// RecordChoices returns a context whose operations add to r.Choices what package choice has told them. They must not run
// concurrently.
func RecordChoices(ctx context.Context, r *events.Result) context.Context {
	return instance.RecordChoices(ctx, r)
}
