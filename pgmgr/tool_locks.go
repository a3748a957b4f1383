package pgmgr

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// The agent runs archive_command and restore_command as PostgreSQL does: in the data directory, on a file in pg_wal, with
// the server's environment and umask. Tools rely on each of these. The commands share a lock, by which an operation
// ends them before it replaces the directory.
const (
	commandLock = "archive.lock"
	// commandMark is in the environment, for processes that a command leaves behind without the lock.
	commandMark = "REGENT_WAL_COMMAND=1"
	// commandGrace is how long an operation lets a command finish. A killed one may leave half a file in the archive.
	commandGrace = 30 * time.Second
)

const workLock, methodLock = "work.lock", "method.lock"

// openLock opens a lock file, also on a read-only disk. It replaces one that this user may not open.
func openLock(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600) // NFS locks only what is open for writing
	if err == nil {
		return f, nil
	}
	_ = os.Chmod(path, 0o600) // the same file is better, because a tool may still hold it
	if f, err := os.Open(path); err == nil {
		return f, nil
	}
	if errors.Is(err, os.ErrPermission) && os.Remove(path) == nil {
		return os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	}
	return nil, err
}

// createLocks makes the lock files before the disk can be too full for them.
func createLocks(runDir string) {
	for _, name := range []string{commandLock, workLock, methodLock} {
		if f, err := openLock(filepath.Join(runDir, name)); err == nil { // else its first use reports the error
			_ = f.Close()
		}
	}
}

// reviveRunDir re-creates a member's run directory if it was deleted. Tools work in it, and take its locks.
func (m *Manager) reviveRunDir() {
	if dir := m.Config().RunDir; m.Keeper != nil && !disk.Exists(dir) && os.Mkdir(dir, 0o700) == nil {
		m.Log.Warn("the run directory was deleted; re-created it", "directory", dir)
	}
}

// errNoDataDir means that no command may run in the data directory now.
var errNoDataDir = errors.New("it waits for an operation on the data directory")

func (m *Manager) isPushing() bool {
	free := m.pushing.TryLock()
	if free {
		m.pushing.Unlock()
	}
	return !free
}

// enterDataDir returns the lock under which commands may run in the data directory. The caller closes it.
func (m *Manager) enterDataDir(cfg Config) (*os.File, error) {
	if err := m.Hidden(); err != nil {
		return nil, errors.Join(errNoDataDir, err)
	}
	m.reviveRunDir()
	lock, err := openLock(filepath.Join(cfg.RunDir, commandLock))
	if err != nil {
		return nil, err
	}
	busy := unix.Flock(int(lock.Fd()), unix.LOCK_SH|unix.LOCK_NB)
	if k, marked := m.Marked(); busy != nil || marked && k.Verb != VerbRecover && !k.Foreign || !disk.Exists(cfg.WALPath("archive_status")) {
		return nil, errors.Join(errNoDataDir, lock.Close())
	}
	return lock, nil
}

// withoutCommands ends the commands that run in the data directory, and lets none start until do returns.
func (m *Manager) withoutCommands(ctx context.Context, do func() error) error {
	m.interruptions.Add(1)
	for began := time.Now(); m.isPushing() && time.Since(began) < commandGrace && routines.Pause(ctx, lockRetry); {
	}
	lock, err := m.lockAgainstAll(ctx, commandLock)
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }()
	return do()
}

// killLeftByCommand kills a process if one of the agent's commands has left it behind, such as a shared ssh connection.
// It does the same for the server's commands, which the keeper inherits, and spares after a clean stop.
func killLeftByCommand(pid, keeper int) {
	if strings.Contains("\x00"+pgproc.Process{PID: pid}.Read("environ"), "\x00"+commandMark+"\x00") || descendsFrom(pid, keeper) {
		_ = syscall.Kill(pid, syscall.SIGKILL) // fine if it is gone
	}
}

func descendsFrom(pid, ancestor int) bool {
	for pid = pgproc.StatOf(pid).PPID; pid > 1; pid = pgproc.StatOf(pid).PPID {
		if pid == ancestor {
			return true
		}
	}
	return false
}

// LockWork takes the work lock for a tool that is about to start. The lock belongs to the open file, which only the
// tool and its children inherit. So it is free exactly when none of them is left, no matter which agent started them.
func (m *Manager) LockWork(ctx context.Context) (*os.File, error) {
	return m.takeLock(ctx, workLock, m.IsWriter)
}

// LockMethod is LockWork for a custom method.
func (m *Manager) LockMethod(ctx context.Context) (*os.File, error) {
	if err := m.clearMethod(ctx); err != nil {
		return nil, err
	}
	return m.lockAgainstAll(ctx, methodLock)
}

// lockAgainstAll takes a lock that the operator's commands inherit. Any binary that holds it is killed, except the
// agent's own, because an agent holds the file briefly too.
func (m *Manager) lockAgainstAll(ctx context.Context, name string) (*os.File, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, Unavailable("find the agent's binary", err)
	}
	return m.takeLock(ctx, name, func(executable string) bool { return executable != filepath.Base(self) })
}

func (m *Manager) takeLock(ctx context.Context, name string, worker func(executable string) bool) (*os.File, error) {
	path := filepath.Join(m.Config().RunDir, name)
	m.reviveRunDir()
	f, err := openLock(path)
	if err != nil {
		return nil, Unavailable("open work lock", err)
	}
	deadline := time.Now().Add(leftoverDelay)
	for {
		err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil {
			return f, nil
		}
		if !errors.Is(err, unix.EWOULDBLOCK) || time.Now().After(deadline) {
			_ = f.Close()
			return nil, Unavailable("take work lock "+path, err)
		}
		if n := KillLeftovers(disk.RealPath(path), worker); n > 0 {
			m.Log.Warn("killed tools left over from an earlier run", "count", n, "lock", name)
		}
		if err := routines.Wait(ctx, lockRetry); err != nil {
			_ = f.Close()
			return nil, Unavailable("take work lock "+path, err)
		}
	}
}

// EndLeftovers makes sure that no tool of an earlier run still changes the data
// directory, and that no dead server's lock file keeps the next one from starting.
func (m *Manager) EndLeftovers(ctx context.Context) error {
	for _, take := range []func(context.Context) (*os.File, error){m.LockMethod, m.LockWork} {
		lock, err := take(ctx)
		if err == nil {
			err = Unavailable("release work lock", lock.Close())
		}
		if err != nil {
			return err
		}
	}
	return m.ClearStaleLocks(ctx)
}

// IsWriter reports whether a binary writes to a data directory, by its usual or its configured name.
func (m *Manager) IsWriter(executable string) bool {
	c := m.Config()
	names := []string{"initdb", "postgres", "pg_basebackup", "pg_rewind"}
	for _, name := range names {
		if other := c.BinName[name]; other != "" {
			names = append(names, filepath.Base(other))
		}
	}
	return slices.Contains(names, executable)
}

// KillLeftovers kills the processes that have the lock file open and whose binary's name worker accepts, and returns
// their number. The name check spares agents, which hold the file briefly too.
func KillLeftovers(lock string, worker func(executable string) bool) int {
	killed := 0
	all, _ := procfs.AllProcs() // the caller goes by the lock, and calls again
	for _, p := range all {
		exe, _ := p.Executable()
		isWorker := exe != "" && worker(strings.TrimSuffix(filepath.Base(exe), " (deleted)"))
		if isWorker && slices.Contains(pgproc.OpenFiles(p.PID), lock) && syscall.Kill(p.PID, syscall.SIGKILL) == nil {
			killed++
		}
	}
	return killed
}
