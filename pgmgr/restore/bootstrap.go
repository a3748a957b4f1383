package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// PlanBootstrap says how the bootstrap method is to run. Unless it has a recovery target of its own, it runs as a restore does.
// A gap in the archive is then an error: nobody watches a bootstrap, and the new cluster would look complete.
func (m *Restorer) PlanBootstrap(ctx context.Context, cfg pgmgr.Config) (source pgmgr.BootstrapSource, err error) {
	var o events.RestoreOptions
	if cfg.BootstrapTarget != nil {
		o = *cfg.BootstrapTarget
	}
	o.Method = cfg.Bootstrap.Name
	plan := RestorePlan{method: cfg.Bootstrap}
	line, known := AsBackRest(cfg.Bootstrap)
	aimed := hasTarget(cfg.Bootstrap.RecoveryConf) || slices.ContainsFunc(line.options, optionNamed("type|target|recovery-option"))
	if cfg.BootstrapTarget != nil || known && !aimed {
		plan, err = m.PlanRestore(ctx, o, nil)
	} else if known { // the method runs as it is, and reports its own troubles
		checked, refusal := m.PlanRestore(ctx, o, nil)
		plan.course = checked.course
		if errors.Is(refusal, errTwoHistories) {
			err = refusal
		}
	}
	if k := plan.Backup; err == nil && o.By == "" && k.successor != 0 && line.value("set") == "" {
		err = fmt.Errorf("backup %s is from before the cluster's upgrade to PostgreSQL %d, and can't restore later writes: "+
			"set postgresql.bin_dir to that version if it has a backup, or restore to a time before the upgrade", k.Label, k.successor)
	}
	plan.live = true // the other cluster may still run
	finish := func(ctx context.Context, cfg pgmgr.Config, recovery map[string]string) error {
		return m.finishBootstrap(ctx, cfg, plan, o, recovery)
	}
	return pgmgr.BootstrapSource{Method: plan.method, Recover: finish}, withSettings(err)
}

func (m *Restorer) finishBootstrap(
	ctx context.Context, cfg pgmgr.Config, plan RestorePlan, o events.RestoreOptions, recovery map[string]string,
) error {
	cfg.AfterRecovery = configuredPasswords(cfg)
	if o.Detach {
		cfg.AfterRecovery += ";" + detachSubscriptions
	}
	defer endRetrying(cfg)
	if len(recovery) > 0 || disk.Exists(cfg.DataPath(pgmgr.BackupLabel)) { // a setting would make any other data recover
		if err := m.retry(ctx, cfg, recovery); err != nil {
			return err
		}
	}
	if cfg.BootstrapTarget == nil && (hasTarget(recovery) || recovery["restore_command"] == "") {
		return m.settleAsAsked(ctx, cfg, plan, o, recovery)
	}
	if err := pgmgr.KeepRestoredCache(cfg); err != nil {
		m.Log.Warn("the backup's dynamic configuration could not be saved", "err", err)
	}
	r, err := m.recoverBackup(ctx, cfg, plan, recovery, o, new(pgmgr.Gauge))
	switch {
	case err != nil:
		return withSettings(err)
	case r.gap != "" && !cfg.AcceptGap:
		return fmt.Errorf("%s. Repair the archive, or accept the loss of all writes after %s: "+
			"give --discard-writes, which is regent.bootstrap.discard_writes in a member's file", r.gap, LogTime(r.recent))
	case r.gap != "":
		m.Log.Warn("the writes after a gap in the archive are discarded", "gap", r.gap)
	}
	m.Log.Info("the backup is restored", "backup", plan.Backup.Label, "result", r.text)
	return m.recordRestore(ctx, cfg, r.course.head, ownData{})
}

// settleAsAsked leaves the target and the timeline to the method, once the archive is known to have one history for the backup.
func (m *Restorer) settleAsAsked(
	ctx context.Context, cfg pgmgr.Config, plan RestorePlan, o events.RestoreOptions, recovery map[string]string,
) error {
	if recovery["restore_command"] != "" {
		began, _, taken, err := m.checkpointOf(ctx, cfg.DataDir)
		if err != nil {
			return err
		}
		_, err = m.courseFrom(ctx, cfg, plan, recovery, o, began, taken)
		if err = cmp.Or(mustHaveRead(cfg), err); err != nil {
			return withSettings(err)
		}
	}
	err := m.SettleOrPause(ctx, cfg, recovery)
	return cmp.Or(mustHaveRead(cfg), err)
}

func hasTarget(recovery map[string]string) bool {
	return slices.ContainsFunc(pgconf.RecoveryTargets(), func(name string) bool {
		value, _ := pgmgr.ParameterIn(recovery, name)
		return value != ""
	})
}

// withSettings says where a bootstrap takes the timeline that an error asks for.
func withSettings(err error) error {
	if err != nil && strings.Contains(err.Error(), "--timeline") {
		return fmt.Errorf("%w (in a member's file, that is the method's recovery_target_timeline, or regent.bootstrap.restore_timeline)", err)
	}
	return err
}
