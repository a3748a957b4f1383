package daemon

import (
	"os"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// slack is the agent's timer slack: how late the kernel may wake a sleeping thread. While the process is awake, Go's
// monitor thread sleeps for 20 µs at a time, with the kernel's default slack of 50 µs. With 1 ms it mostly sleeps only
// once, which saves a tenth of an idle agent's CPU time.
//
// Nothing in the agent needs millisecond precision. The fencing timer is a timerfd in the keeper, and has no slack. See
// PR_SET_TIMERSLACK in prctl(2), and timerfd_create(2).
const slack = time.Millisecond

// LazyTimers sets the process's timer slack. A thread inherits the slack of its creator, and the monitor thread starts
// before main, so the process re-executes its binary. If that fails, the agent runs with the default. The keeper
// inherits the slack, and restores the default for PostgreSQL.
func LazyTimers() {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if now, err := timerSlack(); err != nil || now >= slack {
		return
	}
	if err := unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(slack), 0, 0, 0); err != nil {
		return
	}
	// If the setting has no effect, as in a real-time process, re-executing would loop forever.
	if now, err := timerSlack(); err != nil || now < slack {
		return
	}
	if self, err := os.Executable(); err == nil {
		_ = syscall.Exec(self, os.Args, os.Environ()) // it returns only if it fails
	}
}

// timerSlack returns the calling thread's timer slack.
func timerSlack() (time.Duration, error) {
	ns, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	return time.Duration(ns), err
}
