package restore

import (
	"context"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/spec"
)

// PassOverDiscarded returns the bootstrap method to run. pgBackRest restores its latest backup even if a point-in-time
// recovery has since discarded it, and PostgreSQL then refuses to start. In that case the result names the newest backup
// in the history of the archive's latest timeline.
//
// A method with a target of its own stays as it is. So does one whose repository can't be read: it reports that itself.
func (m *Manager) PassOverDiscarded(ctx context.Context, method spec.Method) spec.Method {
	line, ok := AsBackRest(method)
	if !ok || len(method.RecoveryConf) > 0 || slices.ContainsFunc(line.options, optionNamed("set|type|target.*|recovery-option")) {
		return method
	}
	version, err := m.ServerVersion(ctx)
	if err != nil {
		return method
	}
	all, err := line.Backups(ctx)
	if err != nil {
		return method
	}
	var toTheEnd events.RestoreOptions
	latest, major := all[len(all)-1], version/10000
	c, err := line.course(ctx, all, major, ownData{}, toTheEnd, "latest")
	if err != nil || c == nil || latest.Major != major || line.whyUnusable(latest, major, toTheEnd, c) == "" {
		return method
	}
	chosen, err := line.Choose(ctx, all, major, toTheEnd, c)
	if err != nil {
		return method
	}
	m.Log.Warn("the latest backup is not in the history of the latest timeline, so an earlier one is restored",
		"latest", latest.Label, "restored", chosen.Label)
	line, _ = line.pinned(chosen, toTheEnd)
	return line.into(method)
}
