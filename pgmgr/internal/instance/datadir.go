package instance

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/formerprimary"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/fail"
	"github.com/pgregent/regent/pgmgr/internal/spec"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// ObserveData reports what the data directory holds. What an interrupted bootstrap, clone or removal left counts as
// empty, because it may be re-created without asking. Problem then explains that.
func (in *Instance) ObserveData(ctx context.Context) events.DataDir {
	cfg := in.Config()
	var d events.DataDir
	empty, err := disk.IsEmpty(cfg.DataDir)
	switch {
	case err != nil:
		return events.DataDir{Content: events.DataBroken, Problem: err.Error()}
	case empty, isNewVolume(cfg.DataDir):
		return events.DataDir{Content: events.DataEmpty}
	}
	if k, ok := in.Marked(); ok && !k.MayLead() {
		d.Problem = k.Describe()
		if k.Disposable() {
			d.Content = events.DataEmpty
			return d
		}
	}
	c, err := in.Control(ctx)
	if err != nil && !hasClusterFiles(cfg.DataDir) {
		err = fmt.Errorf("%s holds files that are not a PostgreSQL cluster: correct postgresql.data_dir, or run `regent reinit`", cfg.DataDir)
	}
	if err != nil {
		d.Problem = cmp.Or(d.Problem, err.Error())
		d.Content = events.DataBroken
		return d
	}
	d.Content = events.DataCluster
	if d.Problem != "" {
		d.Content = events.DataBroken
	}
	d.SystemID, d.ControlState = c.SystemID, c.State
	d.CheckpointLSN, d.CheckpointTimeline, d.RedoLSN = c.CheckpointLSN, c.CheckpointTL, c.RedoLSN
	d.ShutdownAt = c.ShutdownAt
	d.MinRecoveryLSN, d.MinRecoveryTL = c.MinRecoveryLSN, c.MinRecoveryTL
	d.CanRewind, d.SegmentBytes = c.CanRewind(), c.WALSegmentSize
	d.Standby, d.Restored = in.IsStandbyDir(), disk.Exists(cfg.DataPath(spec.BackupLabel))
	d.Recovering = disk.Exists(cfg.DataPath(spec.RecoverySignal)) && !disk.Exists(cfg.DataPath(spec.StandbySignal))
	if !d.Standby {
		return d
	}
	if conninfo, err := cfg.WrittenSetting("primary_conninfo"); err == nil {
		d.Upstream = spec.HostPort(conninfo)
	}
	return d
}

// IsStandbyDir reports whether the data is meant to be started into recovery.
func (in *Instance) IsStandbyDir() bool {
	return in.HasStandbySignal() || disk.Exists(in.Config().DataPath(spec.RecoverySignal))
}

// HasStandbySignal reports whether standby.signal exists. The one that the keeper leaves after a primary (S65) counts only
// once a server has run as a standby because of it.
func (in *Instance) HasStandbySignal() bool {
	cfg := in.Config()
	if !formerprimary.Marked(cfg.DataDir) {
		return disk.Exists(cfg.DataPath(spec.StandbySignal))
	}
	c, err := in.Control(context.Background())
	return err != nil || c.WasStandby()
}

// IsDataDirEmpty reports whether the data directory is absent or has no entry.
func (in *Instance) IsDataDirEmpty() (bool, error) {
	empty, err := disk.IsEmpty(in.Config().DataDir)
	return empty, fail.Broken("read data directory", err)
}

// LooksLikeCluster recognizes a data directory, a damaged one too.
func LooksLikeCluster(dir string) bool {
	return disk.Exists(filepath.Join(dir, "PG_VERSION")) || disk.Exists(filepath.Join(dir, "global", "pg_control"))
}

// MustBeDown refuses if any process of a server is left, whether or not the keeper knows it. It kills tools
// left over from a killed agent, and programs that the server has started and that still work in the data directory (S1).
func (in *Instance) MustBeDown(ctx context.Context, op string) error {
	st, err := in.Keeper.Status(ctx)
	if err != nil {
		return fail.FromKeeper(op, err)
	}
	if st.Alive {
		return fail.Refused(op, fmt.Errorf("the server is running, or some of its processes are left (pid %d)", max(st.PID, st.Foreign)))
	}
	if err := in.EndLeftovers(ctx); err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	return in.WithoutCommands(ctx, func() error {
		for _, pid := range pgproc.WorkingIn(in.Config().DataDir) {
			killLeftByCommand(pid, st.KeeperPID)
		}
		pids, err := FindServer(in.Config().DataDir)
		if pids = slices.DeleteFunc(pids, func(pid int) bool { return pgproc.Process{PID: pid}.Killed() }); len(pids) > 0 {
			return fail.Refused(op, fmt.Errorf("PostgreSQL processes unknown to the keeper are running in the data directory: %v", pids))
		}
		return fail.Unavailable(op, err)
	})
}

// ForgetControl drops the cached control data, after the directory's content was replaced.
func (in *Instance) ForgetControl() {
	in.control.mu.Lock()
	defer in.control.mu.Unlock()
	in.control.valid = false
}
