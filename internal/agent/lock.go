package agent

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"syscall"

	"github.com/pgregent/regent/pgmgr/keeper"
)

// Lock marks this process as the agent of a data directory.
type Lock struct{ l *net.UnixListener }

// LockDataDir locks the data directory for this agent, and fails if another agent has it. The lock is a Unix socket in
// the abstract namespace, named after the real path. The kernel frees it however the process ends, and no file is left
// behind.
func LockDataDir(dir, name string) (*Lock, error) {
	socket, real, err := lockName(dir)
	if err != nil {
		return nil, err
	}
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: socket, Net: "unix"})
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("lock data directory %s: another agent runs on it; stop that one, or give member %q "+
			"a data directory of its own (postgresql.data_dir)", real, name)
	}
	if err != nil {
		return nil, fmt.Errorf("lock data directory %s: %w", real, err)
	}
	return &Lock{l: l}, nil
}

// lockName is the socket's name, and the path that it stands for.
func lockName(dir string) (socket, real string, err error) {
	if real, err = keeper.Resolve(dir); err != nil {
		return "", "", fmt.Errorf("lock data directory %s: %w", dir, errors.Unwrap(err)) // err names the directory too
	}
	sum := sha256.Sum256([]byte(real))
	return "@regent-agent-" + hex.EncodeToString(sum[:12]), real, nil
}

// Release frees the data directory.
func (l *Lock) Release() error { return l.l.Close() }
