// Package child helps to run other processes: it forwards signals to them, drains their output, and says which binaries root may
// run. It also reaps the orphans that a parent inherits, because to PostgreSQL a zombie postmaster still looks alive.
package child

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// Forwarding forwards this process's signals. It buffers them until To is called.
type Forwarding struct {
	signals chan os.Signal
	done    chan struct{} // closed when forwarding has ended; nil before To
}

// Forward starts collecting SIGINT, SIGTERM, SIGHUP and the given signals. Call it before starting the child, so that
// no signal is missed. Stop ends it.
func Forward(others ...os.Signal) *Forwarding {
	f := &Forwarding{signals: make(chan os.Signal, 8)}
	signal.Notify(f.signals, append(others, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)...)
	return f
}

// To starts forwarding to the child. Call it once.
func (f *Forwarding) To(child *os.Process) {
	f.done = make(chan struct{})
	go func() {
		defer close(f.done)
		for s := range f.signals {
			_ = child.Signal(s) // it may just have ended
		}
	}()
}

// Stop restores the previous handling of the signals.
func (f *Forwarding) Stop() {
	signal.Stop(f.signals)
	close(f.signals)
	if f.done != nil {
		<-f.done
	}
}

// Run runs the command and returns its exit code. Meanwhile it forwards signals to it and reaps all children. what
// names the command in errors.
func Run(cmd *exec.Cmd, what string, others ...os.Signal) (int, error) {
	return Forward(others...).Run(cmd, what)
}

// Run is the function Run with the signals that f has collected. It stops f.
func (f *Forwarding) Run(cmd *exec.Cmd, what string) (int, error) {
	defer f.Stop()
	if err := cmd.Start(); err != nil {
		return 1, fmt.Errorf("start %s: %w", what, err)
	}
	f.To(cmd.Process)
	return Reap(cmd.Process.Pid, what)
}

// Reap reaps children until pid has exited, and returns its exit code. If a signal ended it, Reap returns 128 plus the
// signal's number, as a shell does, and an error. what names the process in errors.
func Reap(pid int, what string) (int, error) {
	for {
		var ws unix.WaitStatus
		got, err := unix.Wait4(-1, &ws, 0, nil)
		switch {
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return 1, fmt.Errorf("wait for %s: %w", what, err)
		case got == pid && ws.Exited():
			return ws.ExitStatus(), nil
		case got == pid && ws.Signaled():
			return 128 + int(ws.Signal()), fmt.Errorf("%s: ended by %s", what, ws.Signal())
		}
	}
}
