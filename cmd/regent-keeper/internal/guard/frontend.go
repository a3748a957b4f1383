package guard

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"

	"github.com/pgregent/regent/internal/base/dirsocket"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// maxConns limits the open connections. All but the agent's belong to tools that only read the status.
const maxConns = 32

// frontend serves the socket. Any connection may read the status, but only the attached one may send commands.
type frontend struct {
	guard    *guard
	listener *net.UnixListener
	socket   string // the path at which clients look for the listener
	log      *slog.Logger
	quit     context.CancelFunc // makes the keeper exit
	wg       sync.WaitGroup     // connections, and slow commands under way

	// commanding serializes the start of commands, so that no command of an old connection starts after a new connection
	// has attached (S10).
	commanding sync.Mutex
	slow       bool // a slow command is under way; guarded by commanding

	left   chan struct{} // signals that the attached connection has closed
	linger time.Duration // how long the keeper stays without an agent and without a server

	mu      sync.Mutex // guards what follows; lock order: guard.mu, this one, conn.mu
	conns   map[*conn]bool
	current *conn
}

func newFrontend(g *guard, l *net.UnixListener, socket string, log *slog.Logger, quit context.CancelFunc) *frontend {
	return &frontend{
		guard: g, listener: l, socket: socket, log: log, quit: quit,
		conns: map[*conn]bool{}, left: make(chan struct{}, 1), linger: time.Minute,
	}
}

// run accepts connections until ctx ends. It then closes them all and waits for them. again re-creates the socket.
func (f *frontend) run(ctx context.Context, again func() (*net.UnixListener, error)) {
	var accepting sync.WaitGroup
	accepting.Go(func() { f.accept(ctx, f.listener) })
	f.stayReachable(ctx, func(l *net.UnixListener) { accepting.Go(func() { f.accept(ctx, l) }) }, again)
	accepting.Wait()
	f.mu.Lock()
	for c := range f.conns {
		c.finish()
	}
	f.mu.Unlock()
	f.wg.Wait()
}

// stayReachable re-creates a deleted socket while no agent is attached, until ctx ends. An operator or a service
// manager may delete the run directory. An agent that cannot find this keeper cannot start another one either, because
// the data directory is locked.
//
// For the same reason the keeper exits after a while without an agent and without a server. The next agent may use
// another run directory.
func (f *frontend) stayReachable(ctx context.Context, serve func(*net.UnixListener), again func() (*net.UnixListener, error)) {
	const poll = 100 * time.Millisecond
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.left:
		}
		for since := time.Now(); ctx.Err() == nil && f.isAttached(nil); {
			if f.guard.hasServer() {
				since = time.Now()
			} else if time.Since(since) > f.linger && f.guard.end() == nil {
				f.log.Info("exiting: no agent is attached and no server is running")
				f.quit()
				return
			}
			if dirsocket.Lost(f.listener, f.socket) {
				if l, err := again(); err == nil {
					f.log.Warn("the socket was deleted and has been re-created")
					serve(l)
				}
			}
			select {
			case <-ctx.Done():
			case <-time.After(poll):
			}
		}
	}
}

// accept serves one listener until ctx ends.
func (f *frontend) accept(ctx context.Context, l *net.UnixListener) {
	stop := context.AfterFunc(ctx, func() { _ = l.Close() })
	defer stop()
	for {
		nc, err := l.AcceptUnix()
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return
			}
			// The process is out of descriptors or memory. Existing connections keep working. Retry after a pause.
			f.log.Error("accept a connection", "err", err)
			select {
			case <-ctx.Done():
			case <-time.After(100 * time.Millisecond):
			}
			continue
		}
		f.admit(nc)
	}
}

// admit starts serving a connection if the peer is the keeper's own user or root.
func (f *frontend) admit(nc *net.UnixConn) {
	peer, err := dirsocket.Peer(nc)
	if uid := peer.Uid; err != nil || (uid != uint32(os.Geteuid()) && uid != 0) {
		f.log.Warn("connection rejected", "uid", uid, "err", err)
		_ = nc.Close() // nothing was written
		return
	}
	c := newConn(nc)
	f.mu.Lock()
	full := len(f.conns) >= maxConns
	if !full {
		f.conns[c] = true
	}
	f.mu.Unlock()
	if full {
		f.log.Warn("connection rejected: too many connections")
		_ = nc.Close()
		return
	}
	f.wg.Go(c.write)
	f.wg.Go(func() { f.serve(c) })
}

// serve reads requests until the connection ends.
func (f *frontend) serve(c *conn) {
	lines := bufio.NewReader(c.nc)
	for {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			break
		}
		var r keeper.Request
		if err := json.Unmarshal(line, &r); err != nil || r.ID == 0 {
			f.log.Error("unreadable request", "err", err)
			break
		}
		f.command(c, r)
	}
	f.mu.Lock()
	delete(f.conns, c)
	if f.current == c {
		f.current = nil // PostgreSQL and its deadline are not affected
		notify(f.left)
	}
	f.mu.Unlock()
	c.finish()
}

// emit queues an event for the attached connection. It never blocks.
func (f *frontend) emit(e keeper.Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.current != nil {
		f.current.push(keeper.Message{Event: &e})
	}
}

// attended reports whether an agent is attached.
func (f *frontend) attended() bool { return !f.isAttached(nil) }

// attach makes c the attached connection, and sends it the current status.
func (f *frontend) attach(c *conn, id uint64) {
	f.guard.present(func(st keeper.Status, past []keeper.Event) {
		f.mu.Lock()
		defer f.mu.Unlock()
		if old := f.current; old != nil && old != c {
			old.push(keeper.Message{Event: &keeper.Event{
				Kind: keeper.Superseded, At: mono.Now(), Note: "a newer connection took over",
			}})
			old.finish()
		}
		f.current = c
		c.push(keeper.Message{ID: id, Status: &st})
		for _, e := range past {
			c.push(keeper.Message{Event: &e})
		}
	})
}

// isAttached reports whether c is the attached connection. For nil it reports whether no connection is attached.
func (f *frontend) isAttached(c *conn) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.current == c
}

// command runs one request. Quick requests, which include all that affect fencing, run at once. Requests that touch
// files run in a goroutine, one at a time.
func (f *frontend) command(c *conn, r keeper.Request) {
	f.commanding.Lock()
	defer f.commanding.Unlock()
	switch {
	case r.Op == keeper.OpAttach:
		if _, err := keeper.CheckProtocol(r.Protocol); err != nil {
			f.answer(c, r, refuse("%v", err))
			return
		}
		f.attach(c, r.ID)
		return
	case r.Op == keeper.OpStatus:
		f.answer(c, r, nil)
		return
	case !f.isAttached(c):
		f.answer(c, r, refuse("this connection may not send commands: it has not attached, or a newer one took over"))
		return
	}
	if work := f.slowCommand(r); work != nil {
		if f.slow {
			f.answer(c, r, refuse("busy with another command"))
			return
		}
		f.slow = true
		f.wg.Go(func() {
			err := work()
			f.commanding.Lock()
			f.slow = false
			f.commanding.Unlock()
			f.answer(c, r, err)
		})
		return
	}
	err := f.quickCommand(r)
	f.answer(c, r, err)
	if r.Op == keeper.OpShutdown && err == nil {
		f.quit()
	}
}

// slowCommand returns the function for a command that touches files, and nil for other commands.
func (f *frontend) slowCommand(r keeper.Request) func() error {
	switch {
	case r.Op == keeper.OpStart && r.Start != nil:
		return func() error { return f.guard.start(*r.Start) }
	case r.Op == keeper.OpPromote && r.Grant != nil:
		return func() error { return f.guard.promote(*r.Grant) }
	case r.Op == keeper.OpAdopt:
		return func() error { return f.guard.adopt(r.PID) }
	}
	return nil
}

func (f *frontend) quickCommand(r keeper.Request) error {
	switch {
	case r.Op == keeper.OpExtend && r.Grant != nil:
		return f.guard.extend(*r.Grant)
	case r.Op == keeper.OpPromise:
		return f.guard.setCallback(r.Command)
	case r.Op == keeper.OpDisarm:
		return f.guard.disarm(r.Waiver)
	case r.Op == keeper.OpStop:
		return f.guard.stop(r.Mode)
	case r.Op == keeper.OpShutdown:
		err := f.guard.end()
		if err != nil {
			f.guard.exitWithServer()
		}
		return err
	}
	return refuse("this keeper (%s) doesn't know the request %q, or its argument is missing", f.guard.version, r.Op)
}

func (f *frontend) answer(c *conn, r keeper.Request, err error) {
	st := f.guard.status()
	m := keeper.Message{ID: r.ID, Status: &st}
	if err != nil {
		m.Refused = err.Error()
		f.log.Warn("command refused", "op", string(r.Op), "why", m.Refused)
	}
	c.push(m)
}
