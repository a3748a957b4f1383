package remote

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"time"
)

// ErrLost means that the connection has ended. A request that was under way may have had its effect.
var ErrLost = errors.New("the connection was lost")

// Conn is a connection to one host. It takes one call at a time.
type Conn struct {
	cmd *exec.Cmd
	// in, out and errs are this process's ends of ssh's streams.
	in, out, errs *os.File
	lines         *bufio.Reader
	sender        sender
	// received is closed when the host has stopped sending.
	received chan message
	closing  chan struct{}
	running  sync.WaitGroup
	once     sync.Once
}

// listen begins to exchange heartbeats, also between calls.
func (c *Conn) listen() {
	c.sender.to, c.received = c.in, make(chan message)
	c.running.Go(func() { c.sender.beat(c.closing) })
	c.running.Go(func() {
		defer close(c.received)
		defer c.in.Close() // a write to a host that has gone silent may block
		for c.out.SetReadDeadline(time.Now().Add(Silence)) == nil {
			line, err := c.lines.ReadBytes('\n')
			if err != nil {
				return
			}
			var m message
			if json.Unmarshal(line, &m) != nil || m.Out+m.Err+m.Error == "" && m.Reply == nil {
				continue
			}
			select {
			case c.received <- m:
			case <-c.closing:
				return
			}
		}
	})
}

// Call sends a request, copies what the host prints, and decodes the reply. If ctx ends, so does the connection.
func (c *Conn) Call(ctx context.Context, request, reply any, out, errs io.Writer) error {
	text, err := json.Marshal(request)
	if err != nil {
		return fmt.Errorf("encode a request: %w", err)
	}
	if c.sender.send(message{Request: text}) != nil {
		return ErrLost
	}
	for {
		select {
		case <-ctx.Done():
			c.Close()
			return ctx.Err()
		case m, open := <-c.received:
			switch {
			case !open:
				return ErrLost
			case m.Error != "":
				return errors.New(m.Error)
			case m.Reply != nil:
				return json.Unmarshal(m.Reply, reply)
			}
			_, _ = io.WriteString(out, m.Out)  // the work goes on without its output
			_, _ = io.WriteString(errs, m.Err) // likewise
		}
	}
}

// Stream is a connection whose command has a protocol of its own, in which the host sends something every HeartbeatEvery.
type Stream struct{ c *Conn }

func (s Stream) Read(p []byte) (n int, err error) {
	for _, wait := range []time.Duration{Silence, time.Second} { // this process may have been suspended
		_ = s.c.out.SetReadDeadline(time.Now().Add(wait)) // the read reports a closed pipe
		if n, err = s.c.lines.Read(p); !errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
	}
	return n, err
}

func (s Stream) Write(p []byte) (int, error) { return s.c.in.Write(p) }

// Close is like that of Conn.
func (s Stream) Close() { s.c.Close() }

// Close ends the connection, and with it the work on the host. It can be repeated.
func (c *Conn) Close() {
	c.once.Do(func() {
		close(c.closing)
		_ = c.in.Close()                                                           // the host ends when its input does
		kill := time.AfterFunc(2*time.Second, func() { _ = c.cmd.Process.Kill() }) // it may have ended just then
		_ = c.cmd.Wait()                                                           // Dial reads the exit code
		kill.Stop()
		_ = c.out.Close()                                                  // it was only read
		_ = c.errs.SetReadDeadline(time.Now().Add(100 * time.Millisecond)) // ssh's ControlMaster may keep it open
		c.running.Wait()
		_ = c.errs.Close() // it was only read
	})
}
