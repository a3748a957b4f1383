package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/atomicfile"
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
	case empty:
		return events.DataDir{Content: events.DataEmpty}
	}
	if k, ok := in.Marked(); ok {
		d.Problem = k.Describe()
		if k.Disposable() {
			d.Content = events.DataEmpty
			return d
		}
	}
	c, err := in.Control(ctx)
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
	if conninfo, err := cfg.WrittenSetting("primary_conninfo"); d.Standby && err == nil {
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

// RemoveDataDir empties the data directory, but keeps the directory itself. It also empties a separate WAL directory
// that an option names, and the tablespaces that are known to belong to this data directory.
//
// It refuses while a server runs in the directory, or if the directory holds no PostgreSQL cluster. The control file
// is removed first, so an interrupted removal leaves nothing startable. Calling again completes it.
func (in *Instance) RemoveDataDir(ctx context.Context) error {
	const op = "remove data directory"
	empty, err := in.IsDataDirEmpty()
	if err != nil {
		return err
	}
	if empty {
		return in.Unmark()
	}
	if err := in.MustBeDown(ctx, op); err != nil {
		return err
	}
	if k, marked := in.Marked(); (!marked || k.Foreign) && !LooksLikeCluster(in.Config().DataDir) {
		return fail.Refused(op, fmt.Errorf("%s holds no PostgreSQL cluster", in.Config().DataDir))
	}
	return in.Wipe(ctx, op)
}

// LooksLikeCluster recognizes a data directory, a damaged one too.
func LooksLikeCluster(dir string) bool {
	return disk.Exists(filepath.Join(dir, "PG_VERSION")) || disk.Exists(filepath.Join(dir, "global", "pg_control"))
}

// MustBeDown refuses if any process of a server is left, whether or not the keeper knows it. It kills tools
// left over from a killed agent.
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
		pids := ServerPIDs(in.Config().DataDir)
		if pids = slices.DeleteFunc(pids, func(pid int) bool { return pgproc.Process{PID: pid}.Killed() }); len(pids) > 0 {
			return fail.Refused(op, fmt.Errorf("PostgreSQL processes unknown to the keeper are running in the data directory: %v", pids))
		}
		return nil
	})
}

// Wipe empties the data directory under a marker. The caller has checked that this is allowed.
func (in *Instance) Wipe(ctx context.Context, op string) error {
	dir := in.Config().DataDir
	if k, ok := in.Marked(); ok && k.Verb == VerbMethod && !k.Whole {
		return in.renameFailed(op)
	}
	tablespaces := in.OwnTablespaces()
	if k, ok := in.Marked(); !ok || !k.Disposable() {
		if err := in.Mark(verbRemove, tablespaces...); err != nil {
			return err
		}
	}
	if err := beginRemoval(dir); err != nil {
		return fail.Unavailable(op, err)
	}
	if err := in.emptyTablespaces(ctx, tablespaces); err != nil {
		return fail.OrUnavailable(op, err)
	}
	if err := wipeWAL(in.Config()); err != nil {
		return fail.Unavailable(op, err)
	}
	if err := disk.RemoveEach(ctx, dir, func(name string) bool { return name != removedName }); err != nil {
		return fail.Unavailable(op, err)
	}
	if err := os.RemoveAll(filepath.Join(dir, removedName)); err != nil {
		return fail.Unavailable(op, err)
	}
	in.ForgetControl()
	return in.Unmark()
}

// ForgetControl drops the cached control data, after the directory's content was replaced.
func (in *Instance) ForgetControl() {
	in.control.mu.Lock()
	defer in.control.mu.Unlock()
	in.control.valid = false
}

// walName matches what PostgreSQL puts into its WAL directory, also when it is killed, and
// the agent's own: renamed history files, temporary files, and the directory of WAL that it has to archive.
const walName = `^([0-9A-F]{24}(\.partial|\.[0-9A-F]{8}\.backup)?|[0-9A-F]{8}\.history(\.tmp|\.set-aside-\d+)?|` +
	`archive_status|summaries|unarchived|xlogtemp\.\w+|RECOVERYXLOG|RECOVERYHISTORY)$`

// wipeWAL empties the directory that pg_wal links to, if the options of initdb or pg_basebackup name it. Any other
// target is left alone: in a data directory that was copied by hand, the link points to the original's WAL.
func wipeWAL(c spec.Config) error {
	link := filepath.Join(c.DataDir, "pg_wal")
	target, err := os.Readlink(link)
	if err != nil {
		return nil // no link, nothing outside
	}
	ours := slices.ContainsFunc(slices.Concat(c.InitDB, c.Basebackup), func(o spec.Option) bool {
		return o.Name == "waldir" && filepath.Clean(o.Value) == filepath.Clean(target)
	})
	if !ours {
		return nil
	}
	return EmptyWAL(link)
}

// FailedEnd is the suffix of a data directory whose bootstrap failed.
const FailedEnd = ".failed"

// renameFailed renames what a failed bootstrap left, so that an operator can find the cause. It replaces an older such
// directory. Tablespaces and WAL outside the data directory stay, because links that a method copied may point to the
// original's files.
func (in *Instance) renameFailed(op string) error {
	dir := in.Config().DataDir
	if empty, err := disk.IsEmpty(dir); err == nil && empty {
		return in.Unmark()
	}
	to := dir + FailedEnd
	err := os.RemoveAll(to)
	if err == nil {
		err = os.Rename(dir, to)
	}
	if err == nil {
		err = os.Mkdir(dir, 0o700)
	}
	if err != nil {
		return fail.Refused(op, fmt.Errorf("cannot rename the directory that a failed bootstrap left; empty %s by hand: %w", dir, err))
	}
	in.ForgetControl()
	in.Log.Warn("renamed the directory that a failed bootstrap left", "folder", to, "outside", strings.Join(TablespacesOf(to), ", "))
	return errors.Join(fail.Unavailable(op, atomicfile.SyncDir(filepath.Dir(dir))), in.Unmark())
}
