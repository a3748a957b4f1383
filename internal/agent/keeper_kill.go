package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/base/dirsocket"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// killKeeper kills the process that listens on the run directory's socket, and waits until it has exited. The kernel
// identifies the process behind a socket even if that process hangs. The pidfd is opened before the process is
// verified, so a reused pid is never killed.
func killKeeper(ctx context.Context, runDir string) (pid int, err error) {
	pid, err = listenerOf(ctx, runDir)
	if err != nil {
		return 0, fmt.Errorf("find the keeper of %s: %w", runDir, err)
	}
	fd, err := unix.PidfdOpen(pid, 0)
	if errors.Is(err, unix.ESRCH) {
		return pid, nil // it has already exited
	}
	if err != nil {
		return pid, fmt.Errorf("take a handle on the keeper: %w", err)
	}
	defer func() { _ = unix.Close(fd) }() // nothing can be lost
	// A keeper's working directory is its run directory.
	want, err := keeper.Resolve(runDir)
	if err != nil {
		return pid, err
	}
	if cwd, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", pid)); err != nil || cwd != want {
		return pid, fmt.Errorf("process %d is not the keeper of %s: its working directory is %q", pid, want, cwd)
	}
	if err := unix.PidfdSendSignal(fd, unix.SIGKILL, nil, 0); err != nil && !errors.Is(err, unix.ESRCH) {
		return pid, fmt.Errorf("kill the keeper: %w", err)
	}
	return pid, awaitEnd(ctx, fd)
}

// listenerOf is the pid of the process that opened the keeper's socket.
func listenerOf(ctx context.Context, runDir string) (int, error) {
	path, err := keeper.SocketPath(runDir)
	if err != nil {
		return 0, err
	}
	conn, err := dirsocket.Dial(ctx, path)
	if err != nil {
		return 0, err
	}
	defer func() { _ = conn.Close() }() // nothing was written
	return peerPID(conn.(*net.UnixConn))
}

// peerPID returns the pid of the process that listens at the other end.
func peerPID(conn *net.UnixConn) (int, error) {
	peer, err := dirsocket.Peer(conn)
	return int(peer.Pid), err
}

// awaitEnd waits until the process behind the handle has ended.
func awaitEnd(ctx context.Context, pidfd int) error {
	for ctx.Err() == nil {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(pidfd), Events: unix.POLLIN}}, int(50*time.Millisecond/time.Millisecond))
		if err != nil && !errors.Is(err, unix.EINTR) {
			return fmt.Errorf("wait for the keeper's end: %w", err)
		}
		if n > 0 {
			return nil
		}
	}
	return fmt.Errorf("wait for the keeper's end: %w", context.Cause(ctx))
}
