package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/create"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/instance"
	"github.com/pgregent/regent/pgmgr/internal/spec"
)

// PlanBootstrap says how the bootstrap method is to run. With a target it runs as a restore does, except that a gap in
// the archive is an error: nobody watches a bootstrap, and the new cluster would look complete.
func (m *Manager) PlanBootstrap(ctx context.Context, cfg spec.Config) (create.Source, error) {
	if cfg.BootstrapTarget == nil {
		return create.Source{Method: m.passOverDiscarded(ctx, cfg.Bootstrap), Recover: m.settleBootstrap}, nil
	}
	o := *cfg.BootstrapTarget
	o.Method = cfg.Bootstrap.Name
	plan, err := m.PlanRestore(ctx, o, nil)
	if k := plan.Backup; err == nil && o.By == "" && k.successor != 0 {
		err = fmt.Errorf("backup %s is from before the cluster's upgrade to PostgreSQL %d, and can't restore later writes: "+
			"set postgresql.bin_dir to that version if it has a backup, or restore to a time before the upgrade", k.Label, k.successor)
	}
	plan.live = true // the other cluster may still run
	finish := func(ctx context.Context, cfg spec.Config, recovery map[string]string, settings ...string) error {
		if err := instance.KeepRestoredCache(cfg); err != nil {
			m.Log.Warn("the backup's dynamic configuration could not be saved", "err", err)
		}
		if err := m.retry(ctx, cfg, recovery); err != nil {
			return err
		}
		r, err := m.recoverBackup(ctx, cfg, plan, recovery, o, new(instance.Gauge), settings...)
		if err != nil {
			return err
		}
		if r.gap != "" {
			return fmt.Errorf("%s; to lose the writes after that gap, restore to a time before %s", r.gap, LogTime(r.recent))
		}
		m.Log.Info("the backup is restored", "backup", plan.Backup.Label, "result", r.text)
		return m.recordRestore(ctx, cfg, r.course.head, ownData{})
	}
	return create.Source{Method: plan.method, Recover: finish}, err
}

// settleBootstrap recovers as the method has asked. It fails if the recovery has ended at an error of the archive.
func (m *Manager) settleBootstrap(ctx context.Context, cfg spec.Config, recovery map[string]string, settings ...string) error {
	if len(recovery) > 0 || disk.Exists(cfg.DataPath(spec.BackupLabel)) { // a setting would make any other data recover
		if err := m.retry(ctx, cfg, recovery); err != nil {
			return err
		}
	}
	err := m.Create.SettleOrPause(ctx, cfg, recovery, settings...)
	why, unknown := unread(cfg)
	if why != "" {
		err = fmt.Errorf("%s; if that file is damaged for good, move it out of the archive, which loses all later writes", why)
	}
	return errors.Join(err, unknown)
}

// passOverDiscarded returns the bootstrap method to run. pgBackRest restores its latest backup even if a point-in-time
// recovery has since discarded it, and PostgreSQL then refuses to start. In that case the result names the newest backup
// in the history of the archive's latest timeline.
//
// A method with a target of its own stays as it is. So does one whose repository can't be read: it reports that itself.
func (m *Manager) passOverDiscarded(ctx context.Context, method spec.Method) spec.Method {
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
