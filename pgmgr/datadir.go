package pgmgr

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/formerprimary"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// ObserveData reports what the data directory holds. What an interrupted bootstrap, clone or removal left counts as
// empty, because it may be re-created without asking. Problem then explains that.
func (m *Manager) ObserveData(ctx context.Context) events.DataDir {
	cfg := m.Config()
	var d events.DataDir
	empty, err := disk.IsEmpty(cfg.DataDir)
	switch {
	case err != nil:
		return events.DataDir{Content: events.DataBroken, Problem: err.Error()}
	case empty, isNewVolume(cfg.DataDir):
		return events.DataDir{Content: events.DataEmpty}
	}
	if k, ok := m.Marked(); ok && !k.mayLead() {
		d.Problem = k.Describe()
		if k.disposable() {
			d.Content = events.DataEmpty
			return d
		}
	}
	c, err := m.Control(ctx)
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
	d.Standby, d.Restored = m.IsStandbyDir(), disk.Exists(cfg.DataPath(BackupLabel))
	d.Recovering = disk.Exists(cfg.DataPath(RecoverySignal)) && !disk.Exists(cfg.DataPath(StandbySignal))
	if !d.Standby {
		return d
	}
	if conninfo, err := cfg.WrittenSetting("primary_conninfo"); err == nil {
		d.Upstream = hostPort(conninfo)
	}
	return d
}

// IsStandbyDir reports whether the data is meant to be started into recovery.
func (m *Manager) IsStandbyDir() bool {
	return m.hasStandbySignal() || disk.Exists(m.Config().DataPath(RecoverySignal))
}

// hasStandbySignal reports whether standby.signal exists. The one that the keeper leaves after a primary (S65) counts only
// once a server has run as a standby because of it.
func (m *Manager) hasStandbySignal() bool {
	cfg := m.Config()
	if !formerprimary.Marked(cfg.DataDir) {
		return disk.Exists(cfg.DataPath(StandbySignal))
	}
	c, err := m.Control(context.Background())
	return err != nil || c.WasStandby()
}

// IsDataDirEmpty reports whether the data directory is absent or has no entry.
func (m *Manager) IsDataDirEmpty() (bool, error) {
	empty, err := disk.IsEmpty(m.Config().DataDir)
	return empty, Broken("read data directory", err)
}

// LooksLikeCluster recognizes a data directory, a damaged one too.
func LooksLikeCluster(dir string) bool {
	return disk.Exists(filepath.Join(dir, "PG_VERSION")) || disk.Exists(filepath.Join(dir, "global", "pg_control"))
}

// MustBeDown refuses if any process of a server is left, whether or not the keeper knows it. It kills tools
// left over from a killed agent, and programs that the server has started and that still work in the data directory (S1).
func (m *Manager) MustBeDown(ctx context.Context, op string) error {
	st, err := m.Keeper.Status(ctx)
	if err != nil {
		return fromKeeper(op, err)
	}
	if st.Alive {
		return Refused(op, fmt.Errorf("the server is running, or some of its processes are left (pid %d)", max(st.PID, st.Foreign)))
	}
	if err := m.EndLeftovers(ctx); err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	return m.withoutCommands(ctx, func() error {
		for _, pid := range pgproc.WorkingIn(m.Config().DataDir) {
			killLeftByCommand(pid, st.KeeperPID)
		}
		pids, err := findServer(m.Config().DataDir)
		if pids = slices.DeleteFunc(pids, func(pid int) bool { return pgproc.Process{PID: pid}.Killed() }); len(pids) > 0 {
			return Refused(op, fmt.Errorf("PostgreSQL processes unknown to the keeper are running in the data directory: %v", pids))
		}
		return Unavailable(op, err)
	})
}

// ForgetControl drops the cached control data, after the directory's content was replaced.
func (m *Manager) ForgetControl() {
	m.control.mu.Lock()
	defer m.control.mu.Unlock()
	m.control.valid = false
}
