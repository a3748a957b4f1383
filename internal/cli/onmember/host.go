package onmember

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/provision/remote"
)

const (
	hostCommand = "run-here"
	// cleanUp is the time between SIGINT and SIGHUP for a command whose user is gone.
	cleanUp = 10 * time.Second
	// lastOutput is how long an output is read after the command's end. A server that it has started may keep that open.
	lastOutput = 100 * time.Millisecond
)

// serve runs one request on this member.
func serve(ctx context.Context, a *session.App) error {
	if err := remote.Greet(a.Env.Out); err != nil {
		return err
	}
	w, r := newWire(a.Env.In, a.Env.Out), request{}
	if w.in.Decode(&r) != nil {
		return nil // another member was faster
	}
	// This process has to outlive the command, whose input would otherwise seem complete.
	survived := make(chan os.Signal, 1)
	signal.Notify(survived, syscall.SIGPIPE, syscall.SIGHUP)
	defer signal.Stop(survived)
	var beating sync.WaitGroup
	defer beating.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	beating.Go(func() {
		for routines.Pause(ctx, remote.HeartbeatEvery) {
			w.send(frame{Kind: beat})
		}
	})
	leader, err := check(ctx, a, r)
	p := &process{wire: w, inputs: map[int]*os.File{}, outputs: map[int]*os.File{}}
	if err == nil {
		err = p.start(a, r)
	}
	if err != nil {
		w.send(frame{Kind: refused, Data: []byte(err.Error()), Leader: leader})
		return nil
	}
	w.send(frame{Kind: started})
	w.send(frame{Kind: exited, N: p.relay(ctx)})
	return nil
}

// check returns why this host is the wrong one, as a sentence without its subject.
func check(ctx context.Context, a *session.App, r request) (leader string, err error) {
	c, err := a.Load()
	switch {
	case err != nil:
		return "", fmt.Errorf("cannot read its configuration: %w", err)
	case c.Scope != r.Cluster:
		return "", fmt.Errorf("is not a member of %s", r.Cluster)
	case !r.OnLeader:
		return "", nil
	}
	err = a.With(ctx, "", func(s *session.Session) error {
		cluster, err := s.Look(ctx)
		leader = string(cluster.Leader.Name)
		return err
	})
	switch {
	case err != nil:
		return "", fmt.Errorf("cannot find the leader: %w", err)
	case leader != string(c.Name):
		return leader, fmt.Errorf("is not the leader, which is %s", cmp.Or(leader, "missing"))
	}
	return "", nil
}

// process is the running command.
type process struct {
	wire *wire
	cmd  *exec.Cmd
	// inputs and outputs are this process's ends, by the command's descriptors.
	inputs, outputs map[int]*os.File
	// terminal is the descriptor of the pseudo-terminal's outer end, or 0.
	terminal int
	ended    atomic.Bool
}

// start leaves it to the end of this process to close the files.
func (p *process) start(a *session.App, r request) error {
	self, err := os.Executable()
	p.cmd = exec.Command(self, r.Args...)
	p.cmd.Args[0] = a.Env.Program
	p.cmd.Env, p.cmd.SysProcAttr = slices.Concat(a.Env.Environ, r.Environ), &syscall.SysProcAttr{Setsid: true, Setctty: r.Terminal != nil}
	theirs := make([]*os.File, 3+r.Files)
	if r.Terminal != nil && err == nil {
		theirs[0], err = p.openTerminal(r.Terminal)
		theirs[1] = theirs[0]
		if !r.ErrorsApart {
			theirs[2] = theirs[0]
		}
	}
	for n := range theirs {
		switch {
		case theirs[n] != nil || err != nil:
		case n == 0 && !r.Input:
			theirs[0], err = os.Open(os.DevNull)
		case n == 1 || n == 2:
			p.outputs[n], theirs[n], err = os.Pipe()
		default:
			theirs[n], p.inputs[n], err = os.Pipe()
		}
	}
	if err == nil {
		p.cmd.Stdin, p.cmd.Stdout, p.cmd.Stderr, p.cmd.ExtraFiles = theirs[0], theirs[1], theirs[2], theirs[3:]
		err = p.cmd.Start()
	}
	for _, f := range theirs {
		_ = f.Close() // nothing was written
	}
	if err != nil {
		return fmt.Errorf("cannot start the command: %w", err)
	}
	return nil
}

// openTerminal returns the command's end of a new pseudo-terminal.
func (p *process) openTerminal(size *unix.Winsize) (_ *os.File, err error) {
	if p.terminal, err = unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0); err != nil {
		return nil, err
	}
	outer := os.NewFile(uintptr(p.terminal), "terminal")
	p.inputs[0], p.outputs[1] = outer, outer
	n, err := unix.IoctlGetUint32(p.terminal, unix.TIOCGPTN)
	err = errors.Join(err, unix.IoctlSetPointerInt(p.terminal, unix.TIOCSPTLCK, 0), unix.IoctlSetWinsize(p.terminal, unix.TIOCSWINSZ, size))
	if err != nil {
		return nil, err
	}
	return os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0)
}

// relay returns the command's exit code, as a shell has it.
func (p *process) relay(ctx context.Context) int {
	var draining, feeding sync.WaitGroup // the second kind ends with this process
	for n, f := range p.outputs {
		draining.Go(func() { p.drain(n, f) })
	}
	queues := map[int]chan []byte{}
	for n, f := range p.inputs {
		queue := make(chan []byte, window+1)
		queues[n] = queue
		feeding.Go(func() {
			for text := <-queue; len(text) > 0; text = <-queue {
				_, _ = f.Write(text) // a command needn't read all its input
				p.wire.send(frame{Kind: taken, N: n})
			}
			if f != p.outputs[1] {
				_ = f.Close() // it is a pipe
			}
		})
	}
	feeding.Go(func() { p.obey(ctx, queues) })
	_ = p.cmd.Wait() // the state has the result
	p.ended.Store(true)
	for _, f := range p.outputs {
		_ = f.SetReadDeadline(time.Now().Add(lastOutput)) // pipes and terminals have deadlines
	}
	draining.Wait()
	if status := p.cmd.ProcessState.Sys().(syscall.WaitStatus); status.Signaled() {
		return 128 + int(status.Signal())
	}
	return p.cmd.ProcessState.ExitCode()
}

func (p *process) drain(n int, from *os.File) {
	buffer := make([]byte, piece)
	for {
		if p.ended.Load() { // the user may have been slow to take the last piece
			_ = from.SetReadDeadline(time.Now().Add(lastOutput))
		}
		size, err := from.Read(buffer)
		if err != nil {
			return
		}
		p.wire.send(frame{Kind: data, N: n, Data: buffer[:size]})
	}
}

// obey follows the user's frames. When the connection ends, it interrupts the command, but does not end its inputs: psql would run
// half a statement.
func (p *process) obey(ctx context.Context, queues map[int]chan []byte) {
	kill := func(s syscall.Signal) {
		if !p.ended.Load() {
			_ = syscall.Kill(-p.cmd.Process.Pid, s) // it may have ended just then
		}
	}
	for f, err := p.wire.receive(); err == nil; f, err = p.wire.receive() {
		switch {
		case f.Kind == data && queues[f.N] != nil:
			queues[f.N] <- f.Data
		case f.Kind == signalled:
			kill(syscall.Signal(f.N))
		case f.Kind == resized && p.terminal != 0:
			_ = unix.IoctlSetWinsize(p.terminal, unix.TIOCSWINSZ, &f.Size) // the old size will do
		}
	}
	kill(syscall.SIGINT)
	if routines.Pause(ctx, cleanUp) {
		kill(syscall.SIGHUP)
	}
}
