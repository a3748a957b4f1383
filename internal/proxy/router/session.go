package router

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"
)

const (
	// firstWithin is how long a client may take for its first message. It is PostgreSQL's default authentication_timeout.
	firstWithin = time.Minute
	// dialWithin ends an attempt before TCP's pauses between retransmissions grow long.
	dialWithin = 2500 * time.Millisecond
	// A server that fails is tried again after a pause that grows from the first to the second. News ends the pause.
	firstRetry, lastRetry = 20 * time.Millisecond, 500 * time.Millisecond
	cancelWithin          = 10 * time.Second
)

// serve handles one client, and closes its connection. A client beyond the limit may only cancel a statement.
func (r *Router) serve(ctx context.Context, client net.Conn, k kind, beyondLimit bool) {
	ctx, end := context.WithCancel(ctx)
	var sending sync.WaitGroup
	defer sending.Wait()
	defer end()
	context.AfterFunc(ctx, func() { _ = client.Close() }) // nothing can be done about an error
	within := firstWithin
	if beyondLimit {
		within = time.Second
	}
	mute := time.AfterFunc(within, end)
	first, err := readFirst(client)
	mute.Stop()
	switch {
	case err != nil:
		r.log.Debug("a client has not begun a session", "client", client.RemoteAddr().String(), "err", err)
		return
	case isCancel(first):
		r.cancel(ctx, first, k)
		return
	case beyondLimit:
		r.refuseAtLimit(client)
		return
	}
	var up upstream
	connected := make(chan struct{})
	sending.Go(func() { // also while the client waits, to notice that it gives up
		defer end()
		pump(client, func(data []byte) bool {
			<-connected
			if up.Conn != nil {
				_, _ = up.Write(data) // the other direction ends the session, after it has passed on the server's last error
			}
			return true
		})
	})
	up, err = r.connect(ctx, first, k)
	close(connected)
	if err != nil {
		if ctx.Err() == nil {
			r.timedOut.note(r.log, "a connection has waited for a server in vain", "for", string(k), "err", err)
			sendError(client, cannotConnectNow, err.Error())
		}
		return
	}
	defer r.routes.release(up.route)
	context.AfterFunc(up.open, end)
	send := func(data []byte) bool { _, err := client.Write(data); return err == nil }
	if send(up.answer) {
		pump(up.Conn, send)
	}
}

// upstream is a connection on which a server has begun to answer.
type upstream struct {
	net.Conn
	answer []byte
	route  *route
	open   context.Context // ends with the route, and closes the connection
}

// connect sends a client's first message to a server, until one answers or the client has waited too long.
func (r *Router) connect(ctx context.Context, first []byte, k kind) (upstream, error) {
	r.waiting.Add(1)
	defer r.waiting.Add(-1)
	wait := r.settings.Load().Wait
	waiting, stop := context.WithTimeout(ctx, wait)
	defer stop()
	var failed []server
	for pause := firstRetry; ; {
		changed := r.routes.changed.Next()
		up, err := r.attempt(ctx, waiting, first, k, failed)
		if err == nil {
			return up, nil
		}
		var again <-chan time.Time
		if up.route != nil || len(failed) > 0 {
			again, pause = time.After(pause), min(2*pause, lastRetry)
		}
		if up.route == nil || slices.Contains(failed, up.route.to) {
			failed = nil // all have had their turn
		} else {
			failed = append(failed, up.route.to)
		}
		select {
		case <-changed:
		case <-again:
		case <-waiting.Done():
		}
		if waiting.Err() != nil {
			return upstream{}, fmt.Errorf("no server within %s: %w", wait.Round(100*time.Millisecond), err)
		}
	}
}

// attempt tries one server. After an error, the result has only the route that was tried, if there was one.
func (r *Router) attempt(ctx, waiting context.Context, first []byte, k kind, avoid []server) (upstream, error) {
	open, end := context.WithCancel(ctx)
	way, err := r.routes.choose(k, r.settings.Load().OneStandby, avoid, end)
	if err != nil {
		end()
		return upstream{}, err
	}
	inTime := context.AfterFunc(waiting, end)
	answer, n := make([]byte, 256), 0
	conn, err := r.begin(open, way.to, first)
	if err == nil {
		n, err = conn.Read(answer)
	}
	if inTime() && err == nil && r.routes.confirm(way) {
		return upstream{asSocket(conn), answer[:n], way, open}, nil
	}
	if err == nil || open.Err() != nil {
		err = errors.New("it does not answer")
	}
	r.routes.release(way)
	return upstream{route: way}, fmt.Errorf("connect to %s: %w", way.to.member, err)
}

// begin connects to a server, and sends it a first message. The connection is closed when ctx ends.
func (r *Router) begin(ctx context.Context, to server, first []byte) (net.Conn, error) {
	conn, err := r.dial(ctx, "tcp", to.address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() }) // nothing can be done about an error
	_, err = conn.Write(first)
	return conn, err
}

// cancel passes a cancel request to each server that has sessions of that kind, because TLS hides which one has the
// key. The others ignore it. It never waits for a primary: a planned stop may be waiting for that very statement.
func (r *Router) cancel(ctx context.Context, request []byte, k kind) {
	ctx, end := context.WithTimeout(ctx, cancelWithin)
	defer end()
	var asking sync.WaitGroup
	defer asking.Wait()
	for to := range r.routes.sessions(k) {
		asking.Go(func() {
			conn, err := r.begin(ctx, to, request)
			if err == nil {
				_, err = io.Copy(io.Discard, conn) // a client sends its next statement when the server has hung up
			}
			if err != nil {
				r.log.Warn("a cancel request may not have reached a member", "member", string(to.member), "err", err)
			}
		})
	}
}
