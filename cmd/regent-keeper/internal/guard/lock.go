package guard

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/base/dirsocket"
	"github.com/pgregent/regent/pgmgr/keeper"
)

var (
	errOccupied  = errors.New("run directory occupied")
	errElsewhere = errors.New("guarded from another run directory")
)

// lockRunDir creates the run directory if it is missing, checks its location and permissions, and locks it. The lock is
// held as long as the returned file is open.
func lockRunDir(runDir, dataDir string) (*os.File, error) {
	real, err := keeper.Resolve(runDir)
	if err != nil {
		return nil, err
	}
	if inside(real, dataDir) {
		return nil, fmt.Errorf("run directory %s is inside data directory %s, which a base backup or a rewind overwrites: choose another",
			runDir, dataDir)
	}
	if err := os.MkdirAll(runDir, 0o700); err != nil {
		return nil, fmt.Errorf("create run directory: %w", err)
	}
	info, err := os.Stat(runDir)
	if err != nil {
		return nil, fmt.Errorf("stat run directory: %w", err)
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok && st.Uid != uint32(os.Geteuid()) || info.Mode().Perm()&0o002 != 0 {
		return nil, fmt.Errorf("run directory %s must belong to the keeper's user and be writable by nobody else: %s",
			runDir, info.Mode())
	}
	if info.Mode().Perm()&0o020 != 0 { // Kubernetes does that at every mount, for its fsGroup
		if err := os.Chmod(runDir, info.Mode()&^0o020); err != nil {
			return nil, fmt.Errorf("run directory %s must be writable by nobody else: %w", runDir, err)
		}
	}
	path := filepath.Join(runDir, "keeper.lock")
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		var unreadable error
		if f, unreadable = os.Open(path); unreadable != nil { // a file on a read-only disk can be locked too
			return nil, fmt.Errorf("open lock: %w", err)
		}
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		said, _ := os.ReadFile(path) // only for the error message
		_ = f.Close()                // nothing was written
		if err == unix.EWOULDBLOCK {
			return nil, fmt.Errorf("%w: another keeper already uses run directory %s (%s)",
				errOccupied, runDir, strings.ReplaceAll(strings.TrimSpace(string(said)), "\n", ", data directory "))
		}
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	// The content is only informational. Errors are ignored, because a full disk must not leave PostgreSQL without a
	// keeper.
	if f.Truncate(0) == nil {
		_, _ = fmt.Fprintf(f, "pid %d\n%s\n", os.Getpid(), dataDir)
	}
	return f, nil
}

// inside reports whether dir is parent or lies below it.
func inside(dir, parent string) bool {
	return dir == parent || strings.HasPrefix(dir, strings.TrimSuffix(parent, "/")+"/")
}

// lockExisting locks the data directory when the keeper starts, if the directory exists. It need not exist until
// PostgreSQL is started.
func lockExisting(g *guard) error {
	if _, err := os.Stat(g.dataDir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := g.lockDataDir(); err != nil {
		return fmt.Errorf("%w: %w", errElsewhere, err)
	}
	return nil
}

// listen opens the socket, accessible to its owner only. The caller holds the lock on the run directory, so an existing
// socket was left by a dead keeper.
func listen(runDir string) (*net.UnixListener, error) {
	path, err := keeper.SocketPath(runDir)
	if err != nil {
		return nil, err
	}
	l, err := dirsocket.Listen(path)
	if err != nil {
		return nil, fmt.Errorf("listen on the keeper's socket: %w", err)
	}
	return l, nil
}
