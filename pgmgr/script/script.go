// Package script runs the commands that operators configure: callbacks, hooks, and replica creation methods. A script
// is a command line that is split as a shell would split it, but run without a shell.
package script

import (
	"cmp"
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

	"github.com/pgregent/regent/internal/base/child"
)

const (
	// kept is how much of the end of a script's output is kept.
	kept = 4 << 10
	// linger limits how long output is read after a script has exited. Processes that it left running may keep its output
	// open.
	linger = 200 * time.Millisecond
	// trackEvery is the shortest interval at which a lane learns the processes of its running script. Where /proc is slow to
	// read, the interval is trackCost times as long as one reading.
	trackEvery = 100 * time.Millisecond
	trackCost  = 50
)

// ErrReplaced is the cause with which to end the context of a script that has to make way for a newer one.
var ErrReplaced = errors.New("replaced by a newer callback")

// ErrLeftRunning means that the script goes on without the agent; see Command.Outlives.
var ErrLeftRunning = errors.New("left running")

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
	// Lane, if not nil, is cleared before the script starts, and keeps the processes that survive its interruption.
	Lane *Lane
	// Grace, if not zero, is how long an interrupted script has between SIGTERM and SIGKILL. It can then clean up, and sudo
	// passes SIGTERM on to a command that the agent may not signal.
	Grace time.Duration
	// Outlives lets the script finish without the agent. Only ErrReplaced and the next script of its lane interrupt it.
	Outlives bool
}

// Run runs the script to completion and returns the end of its output. Jobs that it leaves in the background go on, and
// their later output is discarded. When ctx ends, the script and everything it started are killed. Run does not wait for
// processes that it may not kill. The script also dies with the agent, because what a dead agent began, such as adding a
// virtual IP, may be wrong by then. The error includes the script's last line of output.
func (c Command) Run(ctx context.Context) (said string, err error) {
	words, err := Split(c.Line)
	if err != nil {
		return "", err
	}
	out := &tail{}
	err = c.run(ctx, append(words, c.Args...), out)
	said = out.String()
	if err == nil {
		return said, nil
	}
	if last := said[strings.LastIndexByte(said, '\n')+1:]; last != "" {
		return said, fmt.Errorf("%s: %w: %s", words[0], err, last)
	}
	return said, fmt.Errorf("%s: %w", words[0], err)
}

func (c Command) run(ctx context.Context, words []string, out *tail) error {
	if err := cmp.Or(c.Lane.Clear(ctx), context.Cause(ctx)); err != nil {
		if !c.goesOn(ctx) {
			return err
		}
		words = after(c.Lane.survivors(false), words)
	}
	pipe, err := child.DrainTo(out)
	if err != nil {
		return err
	}
	defer pipe.Close(linger)
	pipe.Guard()
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Env = append(os.Environ(), c.Env...)
	cmd.Stdout, cmd.Stderr = pipe.In, pipe.In
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if !c.Outlives {
		cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	}
	if c.Held != nil {
		cmd.ExtraFiles = []*os.File{c.Held}
	}
	defer c.tell(out)()
	started, exited := make(chan process), make(chan error, 1)
	go func() { exited <- c.runLocked(cmd, started) }() // it outlives this call if the script does, and reaps it
	select {
	case err := <-exited:
		return err
	case script := <-started:
		return c.await(ctx, script, exited)
	}
}

// goesOn reports whether the script is to run although ctx has ended.
func (c Command) goesOn(ctx context.Context) bool {
	return c.Outlives && !errors.Is(context.Cause(ctx), ErrReplaced)
}

// after returns a command that waits for the end of some processes by itself, and then becomes the given one.
func after(earlier processes, words []string) []string {
	var waits strings.Builder
	for _, p := range earlier {
		fmt.Fprintf(&waits, "while grep -qs '^State:.[^Z]' /proc/%d/status; do sleep 0.1; done; ", p.pid)
	}
	return append([]string{"/bin/sh", "-c", waits.String() + `exec "$@"`, "sh"}, words...)
}

// runLocked runs cmd on a locked thread, because the parent-death signal follows the thread that forked, not the
// process.
func (c Command) runLocked(cmd *exec.Cmd, started chan<- process) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := cmd.Start(); err != nil {
		return err
	}
	if c.Tethered {
		defer tether(cmd.Process.Pid)()
	}
	started <- identify(cmd.Process.Pid)
	return cmd.Wait()
}

// await waits until the script has exited, or interrupts it when ctx ends.
func (c Command) await(ctx context.Context, script process, exited <-chan error) error {
	for ctx.Err() == nil {
		began := time.Now()
		c.Lane.track(processes{script}.withDescendants())
		select {
		case err := <-exited:
			c.Lane.keep(nil, true)
			return err
		case <-ctx.Done():
		case <-time.After(max(trackEvery, trackCost*time.Since(began))):
		}
	}
	if c.goesOn(ctx) {
		c.Lane.keep(processes{script}, false)
		return ErrLeftRunning
	}
	survivors := processes{script}.end(c.Grace)
	_ = syscall.Kill(-script.pid, syscall.SIGKILL) // those whose parents have exited; there may be none
	c.Lane.keep(survivors, true)
	if len(survivors) > 0 {
		return fmt.Errorf("%w; its processes %v could not be killed", context.Cause(ctx), survivors.pids())
	}
	return context.Cause(ctx)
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
