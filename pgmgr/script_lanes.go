package pgmgr

import (
	"context"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/pgregent/regent/pgmgr/script"
)

// How long an interrupted script has between SIGTERM and SIGKILL. A stop or a failover waits for a hook.
const (
	hookGrace   = time.Second
	methodGrace = 10 * time.Second
)

// scriptLanes has a lane for each kind of script. They are nil in a Manager without an agent.
type scriptLanes struct {
	Callback, OnReload, PrePromote, BeforeStop, Method, PostBootstrap *script.Lane
}

func openLanes(runDir string, log *slog.Logger) scriptLanes {
	open := func(kind string) *script.Lane {
		return script.OpenLane(filepath.Join(runDir, "script."+kind), log.With("script", kind))
	}
	return scriptLanes{
		Callback: open("callback"), OnReload: open("on_reload"), PrePromote: open("pre_promote"), BeforeStop: open("before_stop"),
		Method: open("method"), PostBootstrap: open("post_bootstrap"),
	}
}

// clearMethod fails while an interrupted method may still write. Its lock does not show that, because sudo closes it.
func (m *Manager) clearMethod(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, leftoverDelay)
	defer cancel()
	return Unavailable("end the previous method", m.scripts.Method.Clear(ctx))
}

// CallbackLane returns the lane in which the callback for an event runs. Only on_reload has one of its own.
func (m *Manager) CallbackLane(on string) *script.Lane {
	if on == "on_reload" {
		return m.scripts.OnReload
	}
	return m.scripts.Callback
}
