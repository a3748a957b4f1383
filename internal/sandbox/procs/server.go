package procs

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
)

// Server is a background process that can be killed, frozen and restarted. It dies with this process. Its methods are
// safe for concurrent use.
type Server struct {
	// Log is the file that receives the output of all runs.
	Log string

	mu   sync.Mutex // guards what follows
	cmd  *exec.Cmd
	gone chan struct{} // closed when the process has ended
}

// Start starts the server unless it is running. If start is not nil, it is used to launch cmd, for example in other
// namespaces.
func (s *Server) Start(cmd *exec.Cmd, start func(*exec.Cmd) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.runs() {
		return nil
	}
	log, err := os.OpenFile(s.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }() // the server has its own copy
	cmd.Stdout, cmd.Stderr = log, log
	// The kernel shares CPU time between sessions. With its own session, the server does not compete with its test for one
	// share.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setsid: true}
	if start == nil {
		start = (*exec.Cmd).Start
	}
	if err := start(cmd); err != nil {
		return fmt.Errorf("start %s: %w", cmd.Path, err)
	}
	gone := make(chan struct{})
	s.cmd, s.gone = cmd, gone
	go func() {
		_ = cmd.Wait() // how it ended is in its log
		close(gone)
	}()
	return nil
}

// runs reports whether the process is still running. The caller holds mu.
func (s *Server) runs() bool {
	if s.gone == nil {
		return false
	}
	select {
	case <-s.gone:
		return false
	default:
		return true
	}
}

// Gone returns a channel that is closed when the latest process has exited, or nil if none was started.
func (s *Server) Gone() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.gone
}

// PID returns the process ID, or 0 if the server is not running.
func (s *Server) PID() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.runs() {
		return 0
	}
	return s.cmd.Process.Pid
}

// Signal sends a signal to a process that runs.
func (s *Server) Signal(sig syscall.Signal) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.runs() {
		return os.ErrProcessDone
	}
	return s.cmd.Process.Signal(sig)
}

// Kill kills the server and waits for it to exit. A server that is already down is not an error.
func (s *Server) Kill() error {
	err := s.Signal(syscall.SIGKILL)
	if err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	if gone := s.Gone(); gone != nil {
		<-gone
	}
	return nil
}

// Tail returns the last lines of its log, for reports.
func (s *Server) Tail(lines int) string { return Tail(s.Log, lines) }

// Tail returns the last lines of a log, or why it can't be read.
func Tail(log string, lines int) string {
	content, err := os.ReadFile(log)
	if err != nil {
		return err.Error()
	}
	all := strings.Split(strings.TrimSpace(string(content)), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}
