package agent

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/base/routines"
)

// watchRecovery requests a probe as soon as PostgreSQL leaves recovery. The startup process then removes standby.signal
// (see PostgreSQL's xlogrecovery.c), and inotify reports that. A promotion that the agent didn't order is therefore
// noticed within milliseconds, without polling.
func (a *Agent) watchRecovery(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case st := <-a.observe.probed:
			if st.Running && st.InRecovery {
				a.awaitSignalFile(ctx)
			}
		}
	}
}

// awaitSignalFile returns when standby.signal or the data directory is removed, or ctx ends.
func (a *Agent) awaitSignalFile(ctx context.Context) {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		a.log.Warn("no inotify; a promotion outside the agent is only noticed after loop_wait", "err", err)
		routines.Pause(ctx, time.Minute)
		return
	}
	f := os.NewFile(uintptr(fd), "inotify")
	defer f.Close()
	if _, err := unix.InotifyAddWatch(fd, a.opt.DataDir, unix.IN_DELETE|unix.IN_DELETE_SELF|unix.IN_MOVE_SELF); err != nil {
		routines.Pause(ctx, 100*time.Millisecond)
		return
	}
	stop := context.AfterFunc(ctx, func() { _ = f.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	if _, err := os.Stat(filepath.Join(a.opt.DataDir, "standby.signal")); err != nil {
		return // already removed; the last probe or the next one reports the promotion
	}
	buf := make([]byte, 16*(unix.SizeofInotifyEvent+unix.NAME_MAX+1))
	for {
		n, err := f.Read(buf)
		if err != nil {
			return
		}
		if signalFileRemoved(buf[:n]) {
			a.probeUntilPrimary(ctx)
			return
		}
	}
}

// signalFileRemoved reports whether the inotify events say that standby.signal or the data directory was deleted.
func signalFileRemoved(buf []byte) bool {
	for len(buf) >= unix.SizeofInotifyEvent {
		ev := (*unix.InotifyEvent)(unsafe.Pointer(&buf[0]))
		end := unix.SizeofInotifyEvent + int(ev.Len)
		if end > len(buf) {
			return false
		}
		name := string(bytes.TrimRight(buf[unix.SizeofInotifyEvent:end], "\x00"))
		if ev.Mask&(unix.IN_DELETE_SELF|unix.IN_MOVE_SELF|unix.IN_IGNORED) != 0 || name == "standby.signal" {
			return true
		}
		buf = buf[end:]
	}
	return false
}

// probeUntilPrimary probes until the server reports that recovery has ended. The signal file is removed a few
// milliseconds before that.
func (a *Agent) probeUntilPrimary(ctx context.Context) {
	for range 20 {
		a.observe.kick()
		select {
		case <-ctx.Done():
			return
		case st := <-a.observe.probed:
			if !st.Running || !st.InRecovery {
				return
			}
			routines.Pause(ctx, 10*time.Millisecond)
		case <-time.After(25 * time.Millisecond):
		}
	}
}
