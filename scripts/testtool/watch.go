package main

import (
	"errors"
	"fmt"
	"io"
	"os/exec"
	"syscall"
	"time"

	"github.com/pgregent/regent/internal/base/child"
)

// runWatched runs a test binary, and ends it with a stack dump when it has printed nothing for a while. Unlike go test's
// -timeout, that finds a hang soon in a package that needs hours. Under -json, every subtest prints a line.
//
// With -session, the binary gets a session of its own, and so its own share of CPU time. This process stays in the caller's
// process group, and passes on the signals that interrupt it.
func runWatched(args []string, out io.Writer) error {
	session := len(args) > 0 && args[0] == "-session"
	if session {
		args = args[1:]
	}
	if len(args) < 2 {
		return errors.New("usage: testtool watch [-session] SILENCE PROGRAM [ARGUMENT…]")
	}
	silence, err := time.ParseDuration(args[0])
	if err != nil {
		return err
	}
	cmd := exec.Command(args[1], args[2:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: session}
	return watch(cmd, silence, out)
}

// watched restarts the alarm at each write.
type watched struct {
	out     io.Writer
	alarm   *time.Timer
	silence time.Duration
}

func (w *watched) Write(p []byte) (int, error) {
	w.alarm.Reset(w.silence)
	return w.out.Write(p)
}

func watch(cmd *exec.Cmd, silence time.Duration, out io.Writer) error {
	w := &watched{out, time.NewTimer(silence), silence}
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = w, w, 10*time.Second
	signals := child.Forward(syscall.SIGQUIT)
	defer signals.Stop()
	if err := cmd.Start(); err != nil {
		return err
	}
	signals.To(cmd.Process)
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	select {
	case err := <-ended:
		return err
	case <-w.alarm.C:
	}
	// These fail only if the process has just ended.
	_ = cmd.Process.Signal(syscall.SIGQUIT)
	defer time.AfterFunc(time.Minute, func() { _ = cmd.Process.Kill() }).Stop()
	<-ended
	return fmt.Errorf("the tests hang: no output for %s", silence)
}
