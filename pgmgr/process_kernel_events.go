package pgmgr

import (
	"context"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// kernelEvent is something that the kernel reports, so that nothing has to wake up and look for it.
type kernelEvent struct{ f *os.File }

// exitOf returns the exit of a process. It needs Linux 5.3.
func exitOf(pid int) (kernelEvent, error) {
	fd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return kernelEvent{}, fmt.Errorf("watch process %d: %w", pid, err)
	}
	_ = unix.SetNonblock(fd, true) // else Await fails
	return kernelEvent{os.NewFile(uintptr(fd), "pidfd")}, nil
}

// await returns nil when the event has happened, or an error when ctx has ended. It must be called exactly once, because it
// frees the event.
func (e kernelEvent) await(ctx context.Context) error {
	defer func() { _ = e.f.Close() }()
	defer context.AfterFunc(ctx, func() { _ = e.f.SetReadDeadline(time.Now()) })()
	raw, err := e.f.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Read(func(fd uintptr) bool {
		for {
			if n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0); err != unix.EINTR {
				return n > 0
			}
		}
	})
}
