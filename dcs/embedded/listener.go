package embedded

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
)

// listener is the one port of a node: it greets each connection and gives it to
// raft or to the RPC server.
type listener struct {
	inner     net.Listener
	tlsHolder *tlsHolder
	log       *throttle
	// check and serve are set before run and fixed from then on.
	check func(kind, target string) string
	serve func(ctx context.Context, conn net.Conn)
	raft  *streamLayer

	wg    sync.WaitGroup
	conns connSet
}

// run accepts until close. It returns after every connection's handler has ended,
// except raft's, which raft owns.
func (l *listener) run(ctx context.Context) {
	defer l.wg.Wait()
	for {
		conn, err := l.inner.Accept()
		if err != nil {
			if ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return
			}
			l.log.warn("accept a connection", "", "err", err)
			routines.Pause(ctx, 50*time.Millisecond) // out of file descriptors, perhaps
			continue
		}
		l.wg.Go(func() { l.handle(ctx, conn) })
	}
}

func (l *listener) handle(ctx context.Context, conn net.Conn) {
	if !l.conns.add(conn) {
		return
	}
	greetCtx, cancel := context.WithTimeout(ctx, greetingTime)
	stop := context.AfterFunc(greetCtx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	greeted, kind, err := greetAsServer(greetCtx, conn, l.tlsHolder.Load(), l.check)
	cancelled := !stop()
	cancel()
	if err != nil || cancelled {
		l.conns.remove(conn)
		_ = conn.Close()
		if ctx.Err() == nil && err != nil && !errors.Is(err, io.EOF) {
			l.log.warn("refused a connection to the raft port", hostOf(conn.RemoteAddr()),
				"peer", hostOf(conn.RemoteAddr()), "err", err)
		}
		return
	}
	if kind == greetingRaft {
		l.conns.remove(conn) // raft's layer tracks its own
		l.raft.offer(ctx, greeted)
		return
	}
	l.serve(ctx, greeted)
	l.conns.remove(conn)
	_ = conn.Close()
}

func hostOf(addr net.Addr) string {
	host, _, err := net.SplitHostPort(addr.String())
	if err != nil {
		return addr.String()
	}
	return host
}

// close ends the listener and its connections; run then returns.
func (l *listener) close() {
	_ = l.inner.Close()
	l.conns.close()
}

// connSet holds open connections, so that all can be closed at the end.
type connSet struct {
	mu   sync.Mutex // guards the rest
	open map[net.Conn]struct{}
	done bool
}

// add closes the connection and returns false if the set is closed.
func (s *connSet) add(conn net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.done {
		_ = conn.Close()
		return false
	}
	s.open[conn] = struct{}{}
	return true
}

func (s *connSet) remove(conn net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, conn)
}

func (s *connSet) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.done = true
	for conn := range s.open {
		_ = conn.Close()
	}
	clear(s.open)
}
