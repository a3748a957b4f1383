package guard

import (
	"net"
	"sync"
	"time"

	"github.com/pgregent/regent/pgmgr/keeper"
)

// maxQueued limits the messages queued for a peer that does not read. An agent that is only slow stays far below it. An
// agent that hangs is disconnected, and receives the current state when it reconnects.
const maxQueued = 4096

// flushTimeout limits how long a closing connection may take to write its last lines.
const flushTimeout = time.Second

// conn is one connection. It queues outgoing messages, so that no sender waits for the peer.
type conn struct {
	nc   *net.UnixConn
	wake chan struct{}

	mu       sync.Mutex // guards what follows
	queue    [][]byte
	finished bool // close when the queue is written
}

func newConn(nc *net.UnixConn) *conn {
	return &conn{nc: nc, wake: make(chan struct{}, 1)}
}

// push queues a message. It never blocks.
func (c *conn) push(m keeper.Message) {
	line, err := keeper.Line(m)
	if err != nil {
		line = nil // encoding cannot fail; if it does, the connection is closed
	}
	c.mu.Lock()
	if line == nil || len(c.queue) >= maxQueued {
		c.queue, c.finished = nil, true
	} else if !c.finished {
		c.queue = append(c.queue, line)
	}
	c.mu.Unlock()
	notify(c.wake)
}

// finish closes the connection once the queued messages are written.
func (c *conn) finish() {
	c.mu.Lock()
	c.finished = true
	c.mu.Unlock()
	_ = c.nc.SetWriteDeadline(time.Now().Add(flushTimeout)) // fails only when closed already
	notify(c.wake)
}

// write is the connection's only writer. When it returns, it closes the connection, which also stops the reader.
func (c *conn) write() {
	defer func() { _ = c.nc.Close() }() // nothing is left to write
	for range c.wake {
		c.mu.Lock()
		batch, finished := c.queue, c.finished
		c.queue = nil
		c.mu.Unlock()
		for _, line := range batch {
			if _, err := c.nc.Write(line); err != nil {
				return
			}
		}
		if finished {
			return
		}
	}
}
