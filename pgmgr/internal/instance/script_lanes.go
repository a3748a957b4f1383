package instance

import (
	"context"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/pgregent/regent/pgmgr/internal/fail"
	"github.com/pgregent/regent/pgmgr/script"
)

// How long an interrupted script has between SIGTERM and SIGKILL. A stop or a failover waits for a hook.
const (
	HookGrace   = time.Second
	MethodGrace = 10 * time.Second
)

// ScriptLanes has a lane for each kind of script. They are nil in an Instance without an agent.
type ScriptLanes struct {
	Callback, OnReload, PrePromote, BeforeStop, Method, PostBootstrap *script.Lane
}

func openLanes(runDir string, log *slog.Logger) ScriptLanes {
	open := func(kind string) *script.Lane {
		return script.OpenLane(filepath.Join(runDir, "script."+kind), log.With("script", kind))
	}
	return ScriptLanes{
		Callback: open("callback"), OnReload: open("on_reload"), PrePromote: open("pre_promote"), BeforeStop: open("before_stop"),
		Method: open("method"), PostBootstrap: open("post_bootstrap"),
	}
}

// clearMethod fails while an interrupted method may still write. Its lock does not show that, because sudo closes it.
func (in *Instance) clearMethod(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, leftoverDelay)
	defer cancel()
	return fail.Unavailable("end the previous method", in.Scripts.Method.Clear(ctx))
}
