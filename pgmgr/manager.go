package pgmgr

import (
	"context"
	"log/slog"

	"github.com/pgregent/regent/pgmgr/internal/archive"
	"github.com/pgregent/regent/pgmgr/internal/conffile"
	"github.com/pgregent/regent/pgmgr/internal/create"
	"github.com/pgregent/regent/pgmgr/internal/instance"
	"github.com/pgregent/regent/pgmgr/internal/monitor"
	"github.com/pgregent/regent/pgmgr/internal/observe"
	"github.com/pgregent/regent/pgmgr/internal/readiness"
	"github.com/pgregent/regent/pgmgr/internal/rejoin"
	"github.com/pgregent/regent/pgmgr/internal/restore"
	"github.com/pgregent/regent/pgmgr/internal/retained"
	"github.com/pgregent/regent/pgmgr/internal/server"
	"github.com/pgregent/regent/pgmgr/internal/slots"
	"github.com/pgregent/regent/pgmgr/internal/spec"
	"github.com/pgregent/regent/pgmgr/internal/upgrade"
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

// New returns a Manager. It creates the run directory and looks for copies of diverged WAL. Otherwise it touches
// neither disk nor network.
func New(cfg Config, pm Postmaster, log *slog.Logger) (*Manager, error) {
	in, err := instance.New(spec.Config(cfg), pm, log)
	if err != nil {
		return nil, err
	}
	m := assemble(in)
	m.rejoin.RecallDiverged()
	return m, nil
}

// assemble gives each part the instance, and the parts below it that it calls.
func assemble(in *instance.Instance) *Manager {
	m := &Manager{instance: in, monitor: new(monitor.Monitor)}
	m.archive = &archive.Manager{Instance: in}
	m.slots = &slots.Manager{Instance: in}
	m.retained = &retained.Manager{Instance: in}
	m.conffile = &conffile.Manager{Instance: in, Archive: m.archive, Monitor: m.monitor}
	m.server = &server.Manager{Instance: in, Archive: m.archive, Conf: m.conffile, Monitor: m.monitor, Slots: m.slots}
	m.rejoin = &rejoin.Manager{Instance: in, Archive: m.archive, Conf: m.conffile, Server: m.server}
	m.create = &create.Manager{Instance: in, Archive: m.archive, Conf: m.conffile, Rejoin: m.rejoin, Server: m.server}
	m.observe = &observe.Manager{Instance: in, Archive: m.archive, Conf: m.conffile, Monitor: m.monitor, Rejoin: m.rejoin}
	m.readiness = &readiness.Manager{Instance: in, Conf: m.conffile}
	m.upgrade = &upgrade.Manager{Instance: in, Retained: m.retained}
	m.restore = &restore.Manager{
		Instance: in, Archive: m.archive, Conf: m.conffile, Create: m.create, Retained: m.retained, Upgrade: m.upgrade,
	}
	return m
}

// Close closes the Manager's connections. The server is left alone.
func (m *Manager) Close(ctx context.Context) {
	m.monitor.Close(ctx)
	m.slots.Close()
}

// Rules choose which timeline a standby is pinned to, and whether catalog rows are held for the copy of a logical slot.
type Rules = instance.Rules

// WithRules returns a context whose operations ask r instead of the built-in rules.
func WithRules(ctx context.Context, r Rules) context.Context { return instance.WithRules(ctx, r) }
