package onmember

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"github.com/pgregent/regent/internal/client/session"
)

// kind says what a frame means. A change of the frames or the request needs a new protocol in package remote.
type kind int

const (
	beat kind = iota
	// started and refused answer the request. Data has the reason, and Leader may name the member to ask.
	started
	refused
	// data is for the descriptor N. Without Data, it ends an input.
	data
	// taken says that the command has got a piece of the input N.
	taken
	// signalled has a signal in N, and exited an exit code.
	signalled
	resized
	exited
)

// window is how many pieces of an input may be under way. So the member can always read on, and a signal never waits behind them.
const window, piece = 32, 64 << 10

type frame struct {
	Kind   kind
	N      int
	Data   []byte
	Leader string
	Size   unix.Winsize
}

// wire takes frames from several goroutines.
type wire struct {
	mu  sync.Mutex
	out *gob.Encoder
	in  *gob.Decoder
}

func newWire(in io.Reader, out io.Writer) *wire {
	return &wire{out: gob.NewEncoder(out), in: gob.NewDecoder(in)}
}

func (w *wire) send(f frame) {
	w.mu.Lock()
	defer w.mu.Unlock()
	_ = w.out.Encode(f) // receive notices a lost connection
}

func (w *wire) receive() (f frame, err error) {
	err = w.in.Decode(&f)
	return f, err
}

func descriptor(stream any) int {
	if f, is := stream.(*os.File); is {
		return int(f.Fd())
	}
	return -1
}

func isTerminal(stream any) bool { return term.IsTerminal(descriptor(stream)) }

func inForeground(terminal any) bool {
	group, err := unix.IoctlGetInt(descriptor(terminal), unix.TIOCGPGRP)
	return err == nil && group == unix.Getpgrp()
}

// terminalOf returns the size of the terminal, if the command has that for itself.
func terminalOf(env session.Env) *unix.Winsize {
	size, err := unix.IoctlGetWinsize(descriptor(env.Out), unix.TIOCGWINSZ)
	if err != nil || !inForeground(env.In) {
		return nil
	}
	return size
}

// relay connects this process's streams and signals to the command, until that ends.
func (c *call) relay(l login) error {
	env := c.app.Env
	if c.Terminal != nil {
		if before, err := term.MakeRaw(descriptor(env.In)); err == nil {
			defer func() { _ = term.Restore(descriptor(env.In), before) }() // the terminal may be gone
		}
	}
	defer relaySignals(l.wire, env)()
	inputs := map[int]io.Reader{}
	if c.Input {
		inputs[0] = env.In
	}
	for i, f := range c.files {
		inputs[3+i] = f
	}
	// Nobody waits for these goroutines, because a read of the standard input can't be interrupted.
	var feeding sync.WaitGroup
	underWay, unread := map[int]chan struct{}{}, make(chan error, len(inputs))
	for n, from := range inputs {
		pieces := make(chan struct{}, window)
		underWay[n] = pieces
		feeding.Go(func() {
			if err := feed(l.wire, n, from, pieces); err != nil {
				unread <- err
				l.stream.Close() // the command must not take a part for the whole
			}
		})
	}
	for {
		f, err := l.wire.receive()
		switch {
		case len(unread) > 0:
			return <-unread
		case err != nil:
			return lost(l.host)
		case f.Kind == exited && f.N == 0:
			return nil
		case f.Kind == exited:
			return &session.ExitError{Code: f.N}
		case f.Kind == taken && len(underWay[f.N]) > 0:
			<-underWay[f.N]
		case f.Kind == data && f.N == 2:
			c.app.Errorf("%s", f.Data)
		case f.Kind == data:
			if _, err := env.Out.Write(f.Data); err != nil {
				return fmt.Errorf("write the output: %w", err)
			}
		}
	}
}

func feed(w *wire, n int, from io.Reader, underWay chan<- struct{}) error {
	buffer := make([]byte, piece)
	for {
		size, err := from.Read(buffer)
		if size > 0 {
			underWay <- struct{}{}
			w.send(frame{Kind: data, N: n, Data: buffer[:size]})
		}
		if errors.Is(err, io.EOF) {
			w.send(frame{Kind: data, N: n})
			return nil
		} else if err != nil {
			return err
		}
	}
}

// relaySignals leaves SIGHUP alone. It ends this process, unless that runs under nohup.
func relaySignals(w *wire, env session.Env) (stop func()) {
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGWINCH)
	var running sync.WaitGroup
	running.Go(func() {
		for s := range signals {
			if s != syscall.SIGWINCH {
				w.send(frame{Kind: signalled, N: int(s.(syscall.Signal))})
			} else if size := terminalOf(env); size != nil {
				w.send(frame{Kind: resized, Size: *size})
			}
		}
	})
	return func() { signal.Stop(signals); close(signals); running.Wait() }
}
