package pgmgr

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/prometheus/procfs"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// A killed server leaves postmaster.pid behind, and a lock file next to each Unix socket. PostgreSQL assumes that such
// a file belongs to a running server if any process of its user has that pid. That is likely in a container, where
// every start reuses the same few pids.

// ClearStaleLocks removes the lock files of a dead server whose pid has been reused. A file whose pid is free is left
// for PostgreSQL to remove.
func (m *Manager) ClearStaleLocks(ctx context.Context) error {
	cfg := m.Config()
	m.RepairMode()
	var locks []string
	for _, dir := range m.socketDirs(ctx) {
		lock := filepath.Join(dir, fmt.Sprintf(".s.PGSQL.%d.lock", cfg.Port))
		if isStaleLock(ctx, lock, "") {
			locks = append(locks, lock)
		}
	}
	// Remove postmaster.pid last, because it signals that there may be other stale files.
	if lock := cfg.DataPath("postmaster.pid"); isStaleLock(ctx, lock, cfg.DataDir) {
		locks = append(locks, lock)
	}
	for _, lock := range locks {
		m.Log.Warn("removing the lock file of a dead server; another process has its pid", "file", lock)
		if err := disk.Remove(lock); err != nil {
			return Unavailable("remove stale lock file", err)
		}
	}
	return nil
}

// socketDirs are the directories in which the server may want to make its sockets.
func (m *Manager) socketDirs(ctx context.Context) []string {
	cfg := m.Config()
	lists := []string{cfg.Parameters["unix_socket_directories"], ListensAt(cfg.DataDir).SocketDir, cfg.RunDir}
	if len(lists[0]) == 0 {
		lists = append(lists, "/var/run/postgresql", "/tmp") // the defaults of packages and of the source
	}
	if isStaleLock(ctx, cfg.DataPath("postmaster.pid"), cfg.DataDir) {
		// The directories may be set in files that the agent does not write. Unreadable files will fail the start, which
		// reports why.
		if list, err := m.SettingInFiles(ctx, cfg, "unix_socket_directories"); err == nil {
			lists = append(lists, list)
		}
	}
	var dirs []string
	for dir := range strings.SplitSeq(strings.Join(lists, ","), ",") {
		switch dir = strings.Trim(dir, ` "`); {
		case dir == "" || dir[0] == '@': // an abstract socket has no lock file
		case filepath.IsAbs(dir):
			dirs = append(dirs, filepath.Clean(dir))
		default:
			dirs = append(dirs, cfg.DataPath(dir))
		}
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// isStaleLock reports whether a lock file names a live process although its server is dead. The server counts as dead if none
// runs in the file's data directory (or in dataDir, if given), and none answers on its socket. The socket reveals a
// server in another pid namespace.
func isStaleLock(ctx context.Context, lock, dataDir string) bool {
	b, err := os.ReadFile(lock)
	lines := strings.Split(string(b), "\n") // pid, data directory, start time, port, socket directory (pidfile.h)
	if err != nil || len(lines) < 3 {
		return false
	}
	pid := Atoi(strings.TrimPrefix(lines[0], "-")) // negative in single-user mode
	if pid <= 0 || syscall.Kill(pid, 0) != nil {
		return false
	}
	dir := disk.RealPath(cmp.Or(dataDir, lines[1]))
	if pgproc.Cwd(pid) == "" && mayWorkIn(pid, dir) || NoServerIn(dir) != nil {
		return false
	}
	socket := strings.TrimSuffix(lock, ".lock")
	if dataDir != "" {
		// A copy of a running server's directory has that server's file, and its socket says nothing about the copy.
		if len(lines) < 6 || lines[4] == "" || disk.RealPath(lines[1]) != dir {
			return true
		}
		socket = filepath.Join(lines[4], ".s.PGSQL."+strings.TrimSpace(lines[3]))
	}
	return noListener(ctx, socket)
}

// isServer is false only for a process that is known not to be PostgreSQL's, such as a shell. A server with an unusual binary name
// is recognized by its System V shared memory.
func isServer(pid int) bool {
	exe, _ := pgproc.Get(pid, procfs.Proc.Executable)
	if exe == "" || keeper.IsServer(strings.TrimSuffix(exe, " (deleted)")) {
		return true
	}
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	return err != nil || bytes.Contains(maps, []byte("/SYSV"))
}

// mayWorkIn reports whether a process works in dir, or is a live server whose working directory cannot be read, as happens with
// file capabilities.
func mayWorkIn(pid int, dir string) bool {
	if cwd, err := pgproc.Get(pid, procfs.Proc.Cwd); err == nil {
		return cwd == dir
	}
	stat := pgproc.StatOf(pid)
	return pid > 0 && syscall.Kill(pid, 0) == nil && (stat.State == "" || keeper.IsServer(stat.Comm) && stat.State != "Z")
}

// noListener reports whether the kernel confirms that nothing listens on the socket.
func noListener(ctx context.Context, socket string) bool {
	conn, err := (&net.Dialer{Timeout: connectTimeout}).DialContext(ctx, "unix", socket)
	if err == nil {
		_ = conn.Close() // nothing was sent
	}
	return isConnRefused(err)
}

// ClearStalePID removes a postmaster.pid whose pid has been reused by another process, because PostgreSQL would take
// that for a running server. Any other stale file is left to PostgreSQL, whose own checks (shared memory) are better.
func (m *Manager) ClearStalePID() error {
	dir := m.Config().DataDir
	pid := PIDFile(dir)
	if pid <= 0 || m.mayRun() || !disk.Exists(fmt.Sprintf("/proc/%d", pid)) {
		return nil
	}
	m.Log.Warn("removing a stale postmaster.pid", "pid", pid)
	if err := disk.Remove(filepath.Join(dir, "postmaster.pid")); err != nil {
		return fmt.Errorf("remove stale postmaster.pid: %w", err)
	}
	return nil
}
