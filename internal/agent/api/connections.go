package api

import (
	"context"
	"net"
	"sync"
	"time"
)

// connections limits the number of clients. When all places are taken, clients that have sent nothing for evictAfter
// are evicted, oldest first. Idle connections therefore can't lock out real requests, which include the other members'
// probes (safety rule S16). A client that has only just connected is never evicted, so a burst of normal clients simply
// queues.
type connections struct {
	places chan struct{}

	mu       sync.Mutex // guards the rest
	open     map[*connection]struct{}
	stopping bool
}

// connection is one client.
type connection struct {
	conn  net.Conn
	since time.Time
	// asked is set while its request has been read and is being handled.
	asked bool
	// evicted is set if it was closed to make room.
	evicted bool
	once    sync.Once
	closed  chan struct{}
}

func newConnections(limit int) *connections {
	return &connections{places: make(chan struct{}, limit), open: map[*connection]struct{}{}}
}

// evictAfter is how long a client may take to send its request while others are waiting.
const evictAfter = 300 * time.Millisecond

// admit gives the client a place, and waits for one if necessary. If the server is stopping, it closes conn and returns
// nil.
func (cs *connections) admit(ctx context.Context, conn net.Conn) *connection {
	for !cs.take(ctx) {
		if ctx.Err() != nil {
			_ = conn.Close() // nothing was written to it
			return nil
		}
	}
	c := &connection{conn: conn, since: time.Now(), closed: make(chan struct{})}
	cs.mu.Lock()
	cs.open[c] = struct{}{}
	cs.mu.Unlock()
	return c
}

// take takes a place. If none is free, it evicts a client and waits. It returns false when it is time to try evicting
// again.
func (cs *connections) take(ctx context.Context) bool {
	select {
	case cs.places <- struct{}{}:
		return true
	default:
	}
	select {
	case cs.places <- struct{}{}:
		return true
	case <-time.After(cs.evict()):
	case <-ctx.Done():
	}
	return false
}

// evict closes the client that has been idle longest, if that is at least evictAfter. It returns how long to wait
// before the next attempt.
func (cs *connections) evict() (again time.Duration) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	var oldest *connection
	for c := range cs.open {
		if !c.asked && !c.evicted && (oldest == nil || c.since.Before(oldest.since)) {
			oldest = c
		}
	}
	if oldest == nil {
		return evictAfter
	}
	if left := evictAfter - time.Since(oldest.since); left > 0 {
		return left
	}
	oldest.evicted = true
	oldest.close()
	return evictAfter
}

// busy records that the client's request has been read. It returns false if the server is stopping, and the request
// must not be handled.
func (cs *connections) busy(c *connection) bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	c.asked = true
	return !cs.stopping
}

// listen records that the server is waiting for the rest of the client's request, or for its next one. The client can
// be evicted until busy is called. listen returns false if the server is stopping.
func (cs *connections) listen(c *connection) bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	c.asked, c.since = false, time.Now()
	return !cs.stopping
}

// crowded reports whether so many places are taken that no connection is kept alive. Clients that send requests without
// a pause are never idle, and would hold their places forever.
func (cs *connections) crowded() bool { return 4*len(cs.places) > 3*cap(cs.places) }

// leave ends the connection and frees its place.
func (cs *connections) leave(c *connection) {
	c.close()
	cs.mu.Lock()
	delete(cs.open, c)
	cs.mu.Unlock()
	<-cs.places
}

// closeIdle starts the shutdown by closing the connections that have no request in progress.
func (cs *connections) closeIdle() {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.stopping = true
	for c := range cs.open {
		if !c.asked {
			c.close()
		}
	}
}

// closeAll closes the remaining connections.
func (cs *connections) closeAll() {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for c := range cs.open {
		c.close()
	}
}

func (c *connection) close() {
	c.once.Do(func() {
		_ = c.conn.Close() // the answer is out; there is nothing to do about an error
		close(c.closed)
	})
}
