package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

const (
	standbySignal  = "standby.signal"
	recoverySignal = "recovery.signal"
	backupLabel    = "backup_label"
)

// observeData reports what the data directory holds. What an interrupted bootstrap, clone or removal left counts as
// empty, because it may be re-created without asking. Problem then explains that.
func (m *Manager) observeData(ctx context.Context) events.DataDir {
	cfg := m.config()
	var d events.DataDir
	empty, err := isEmpty(cfg.DataDir)
	switch {
	case err != nil:
		return events.DataDir{Content: events.DataBroken, Problem: err.Error()}
	case empty:
		return events.DataDir{Content: events.DataEmpty}
	}
	if k, ok := m.marked(); ok {
		d.Problem = k.describe()
		if k.disposable() {
			d.Content = events.DataEmpty
			return d
		}
	}
	c, err := m.Control(ctx)
	if err != nil {
		if d.Problem == "" {
			d.Problem = err.Error()
		}
		d.Content = events.DataBroken
		return d
	}
	d.Content = events.DataCluster
	if d.Problem != "" {
		d.Content = events.DataBroken
	}
	d.SystemID, d.ControlState = c.SystemID, c.State
	d.CheckpointLSN, d.CheckpointTimeline, d.RedoLSN = c.CheckpointLSN, c.CheckpointTL, c.RedoLSN
	d.MinRecoveryLSN, d.MinRecoveryTL = c.MinRecoveryLSN, c.MinRecoveryTL
	d.CanRewind, d.SegmentBytes = c.CanRewind(), c.WALSegmentSize
	d.Standby, d.Restored = m.isStandbyDir(), exists(cfg.dataPath(backupLabel))
	d.Recovering = exists(cfg.dataPath(recoverySignal)) && !exists(cfg.dataPath(standbySignal))
	if conninfo, err := cfg.written("primary_conninfo"); d.Standby && err == nil {
		d.Upstream = hostPort(conninfo)
	}
	return d
}

// isStandbyDir reports whether the next start would be into recovery.
func (m *Manager) isStandbyDir() bool {
	dir := m.config().DataDir
	return exists(filepath.Join(dir, standbySignal)) || exists(filepath.Join(dir, recoverySignal))
}

// IsDataDirEmpty reports whether the data directory is absent or has no entry.
func (m *Manager) IsDataDirEmpty() (bool, error) {
	empty, err := isEmpty(m.config().DataDir)
	return empty, asBroken("read data directory", err)
}

func isEmpty(dir string) (bool, error) {
	f, err := os.Open(dir)
	if errors.Is(err, os.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	defer func() { _ = f.Close() }()
	names, err := f.Readdirnames(1)
	if len(names) == 0 && errors.Is(err, io.EOF) {
		return true, nil
	}
	return false, err
}

// RemoveDataDir empties the data directory, but keeps the directory itself. It also empties a separate WAL directory
// that an option names, and the tablespaces that are known to belong to this data directory.
//
// It refuses while a process runs in the directory, or if the directory holds no PostgreSQL cluster. The control file
// is removed first, so an interrupted removal leaves nothing startable. Calling again completes it.
func (m *Manager) RemoveDataDir(ctx context.Context) error {
	const op = "remove data directory"
	empty, err := m.IsDataDirEmpty()
	if err != nil {
		return err
	}
	if empty {
		return m.unmark()
	}
	if err := m.mustBeDown(ctx, op); err != nil {
		return err
	}
	if k, marked := m.marked(); (!marked || k.foreign) && !looksLikeCluster(m.config().DataDir) {
		return asRefused(op, fmt.Errorf("%s holds no PostgreSQL cluster", m.config().DataDir))
	}
	return m.wipe(ctx, op)
}

// looksLikeCluster recognizes a data directory, a damaged one too.
func looksLikeCluster(dir string) bool {
	return exists(filepath.Join(dir, "PG_VERSION")) || exists(filepath.Join(dir, "global", "pg_control"))
}

// mustBeDown refuses if any process of the data directory is left, whether or not the keeper knows it. It kills tools
// left over from a killed agent.
func (m *Manager) mustBeDown(ctx context.Context, op string) error {
	st, err := m.pm.Status(ctx)
	if err != nil {
		return fromKeeper(op, err)
	}
	if st.Alive {
		return asRefused(op, fmt.Errorf("the server is running, or some of its processes are left (pid %d)", max(st.PID, st.Foreign)))
	}
	if err := m.endLeftovers(ctx); err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	return m.withoutCommands(ctx, func() error {
		pids := pgproc.WorkingIn(m.config().DataDir)
		for _, pid := range pids {
			killLeftByCommand(pid)
		}
		if pids = slices.DeleteFunc(pids, func(pid int) bool { return pgproc.Process{PID: pid}.Killed() }); len(pids) > 0 {
			return asRefused(op, fmt.Errorf("processes unknown to the keeper are running in the data directory: %v", pids))
		}
		return nil
	})
}

// foreignPostmaster returns the pid of the postmaster that runs in the data directory, without asking the keeper. It
// returns 0 if there is none, or if the pid in postmaster.pid has been reused.
func (m *Manager) foreignPostmaster() int {
	pid := pidFile(m.config().DataDir)
	if pid <= 0 {
		return 0
	}
	dir := m.config().DataDir
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		dir = real
	}
	if cwd, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", pid)); err != nil || cwd != dir {
		return 0
	}
	return pid
}

// listening is where a server listens: its port, its first socket directory and its first address, both
// empty if there is none.
type listening struct {
	port               int
	socketDir, address string
}

// listensAt reads from postmaster.pid where the server listens, or listened when the host failed. That differs from the
// configuration while a restart is pending.
func listensAt(dir string) listening {
	b, err := os.ReadFile(filepath.Join(dir, "postmaster.pid"))
	if err != nil {
		return listening{}
	}
	lines := strings.Split(string(b), "\n") // pid, directory, start time, port, socket directory, address (pidfile.h)
	if len(lines) < 4 {
		return listening{}
	}
	port, err := strconv.Atoi(strings.TrimSpace(lines[3]))
	if err != nil || port < 1 || port > 65535 {
		return listening{}
	}
	at := listening{port: port}
	if len(lines) > 6 { // a line that is being written has no end yet
		at.socketDir, at.address = strings.TrimSpace(lines[4]), strings.TrimSpace(lines[5])
	}
	return at
}

// pidFile is the pid in postmaster.pid, 0 if there is none.
func pidFile(dir string) int {
	b, err := os.ReadFile(filepath.Join(dir, "postmaster.pid"))
	if err != nil {
		return 0
	}
	first, _, _ := strings.Cut(string(b), "\n")
	pid, err := strconv.Atoi(strings.TrimSpace(first))
	if err != nil {
		return 0
	}
	return pid
}

// wipe empties the data directory under a marker. The caller has checked that this is allowed.
func (m *Manager) wipe(ctx context.Context, op string) error {
	dir := m.config().DataDir
	if k, ok := m.marked(); ok && k.Verb == verbMethod && !k.Whole {
		return m.renameFailed(op)
	}
	tablespaces := m.ownTablespaces()
	if k, ok := m.marked(); !ok || !k.disposable() {
		if err := m.mark(verbRemove, tablespaces...); err != nil {
			return err
		}
	}
	if err := beginRemoval(dir); err != nil {
		return asUnavailable(op, err)
	}
	if err := m.emptyTablespaces(ctx, tablespaces); err != nil {
		return orUnavailable(op, err)
	}
	if err := m.config().wipeWAL(); err != nil {
		return asUnavailable(op, err)
	}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return asUnavailable(op, err)
	}
	entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool { return e.Name() == removedName })
	for _, e := range entries {
		if ctx.Err() != nil {
			return asUnavailable(op, context.Cause(ctx))
		}
		if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
			return asUnavailable(op, err)
		}
	}
	if err := os.RemoveAll(filepath.Join(dir, removedName)); err != nil {
		return asUnavailable(op, err)
	}
	m.forgetControl()
	return m.unmark()
}

// forgetControl drops the cached control data, after the directory's content was replaced.
func (m *Manager) forgetControl() {
	m.control.mu.Lock()
	defer m.control.mu.Unlock()
	m.control.valid = false
}

// walName matches what PostgreSQL puts into its WAL directory, also when it is killed, and
// the history files that setAsideHistory renames.
const walName = `^([0-9A-F]{24}(\.partial|\.[0-9A-F]{8}\.backup)?|[0-9A-F]{8}\.history(\.tmp|\.set-aside-\d+)?|` +
	`archive_status|summaries|xlogtemp\.\d+|RECOVERYXLOG|RECOVERYHISTORY)$`

// wipeWAL empties the directory that pg_wal links to, if the options of initdb or pg_basebackup name it. Any other
// target is left alone: in a data directory that was copied by hand, the link points to the original's WAL.
func (c Config) wipeWAL() error {
	link := filepath.Join(c.DataDir, "pg_wal")
	target, err := os.Readlink(link)
	if err != nil {
		return nil // no link, nothing outside
	}
	ours := slices.ContainsFunc(slices.Concat(c.InitDB, c.Basebackup), func(o Option) bool {
		return o.Name == "waldir" && filepath.Clean(o.Value) == filepath.Clean(target)
	})
	if !ours {
		return nil
	}
	return emptyWAL(link)
}
