// Package script runs the commands that operators configure: callbacks, hooks, and replica creation methods. A script
// is a command line that is split as a shell would split it, but run without a shell.
package script

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/kballard/go-shellquote"
)

const (
	// kept is how much of the end of a script's output is kept.
	kept = 4 << 10
	// linger limits how long output is read after a script has exited. Processes that it left running may keep its output
	// open.
	linger = 200 * time.Millisecond
)

// Split takes a command line apart.
func Split(line string) ([]string, error) {
	words, err := shellquote.Split(line)
	switch {
	case err != nil:
		return nil, fmt.Errorf("read the command line %q: %w", line, err)
	case len(words) == 0:
		return nil, errors.New("the command line is empty")
	}
	return words, nil
}

// Command is one run of a script.
type Command struct {
	Line string
	Args []string // after those of the line
	Env  []string // added to this process's environment
	// Held, if not nil, is inherited by every process that the script starts, so that those that outlive the agent can be
	// found.
	Held *os.File
	// Still is called at the interval Every while the script runs, with the end of its output.
	Still func(said string)
	Every time.Duration
	// Tethered makes the script's whole process group die with the agent, and not only the script.
	Tethered bool
}

// Run runs the script to completion and returns the end of its output. When ctx ends, the script and everything it
// started are killed. The script also dies with the agent, because what a dead agent began, such as adding a virtual
// IP, may be wrong by then. The error includes the script's last line of output.
func (c Command) Run(ctx context.Context) (said string, err error) {
	words, err := Split(c.Line)
	if err != nil {
		return "", err
	}
	out := &tail{}
	cmd := exec.CommandContext(ctx, words[0], append(words[1:], c.Args...)...)
	cmd.Env = append(os.Environ(), c.Env...)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = linger
	if c.Held != nil {
		cmd.ExtraFiles = []*os.File{c.Held}
	}
	stop := c.tell(out)
	err = c.runLocked(cmd)
	stop()
	said = out.String()
	switch {
	case errors.Is(err, exec.ErrWaitDelay): // it succeeded, and left a process running
		return said, nil
	case err == nil:
		return said, nil
	case ctx.Err() != nil:
		err = context.Cause(ctx)
	}
	if last := said[strings.LastIndexByte(said, '\n')+1:]; last != "" {
		return said, fmt.Errorf("%s: %w: %s", words[0], err, last)
	}
	return said, fmt.Errorf("%s: %w", words[0], err)
}

// runLocked runs cmd on a locked thread, because the parent-death signal follows the thread that forked, not the
// process.
func (c Command) runLocked(cmd *exec.Cmd) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := cmd.Start(); err != nil {
		return err
	}
	if c.Tethered {
		defer tether(cmd.Process.Pid)()
	}
	return cmd.Wait()
}

// tell starts calling Still periodically, until stop is called.
func (c Command) tell(out *tail) (stop func()) {
	if c.Still == nil {
		return func() {}
	}
	done, tick := make(chan struct{}), time.NewTicker(c.Every)
	var telling sync.WaitGroup
	telling.Go(func() {
		for {
			select {
			case <-tick.C:
				c.Still(out.String())
			case <-done:
				return
			}
		}
	})
	return func() {
		tick.Stop()
		close(done)
		telling.Wait()
	}
}

// tail keeps the end of what is written to it.
type tail struct {
	mu  sync.Mutex
	buf []byte
	cut bool // its beginning was dropped
}

func (t *tail) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf = append(t.buf, p...)
	if over := len(t.buf) - kept; over > 0 {
		t.buf, t.cut = append(t.buf[:0], t.buf[over:]...), true
	}
	return len(p), nil
}

func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	text := string(t.buf)
	if i := strings.IndexAny(text, " \t\n"); t.cut && i >= 0 {
		text = text[i:] // the rest of a word may be that of a secret, which would not be recognized
	}
	return strings.ToValidUTF8(strings.TrimSpace(text), "?")
}
