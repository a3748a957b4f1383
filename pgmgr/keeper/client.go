package keeper

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/pgregent/regent/internal/base/dirsocket"
)

// Client is one connection to a keeper. The keeper accepts commands only from the connection that attached last. An
// older connection is notified and closed.
//
// All methods may be called concurrently and honor their context. They return errors of three classes:
//
//   - ErrRefused, with the keeper's reason;
//   - ErrUnavailable, if nothing can have happened;
//   - ErrUnknown, if a command was sent and no answer came.
//
// A Client never reconnects by itself. Done is closed when the connection ends, and the owner decides what to do. The
// leader fences or restarts the keeper before its next renewal (S4).
type Client struct {
	conn   net.Conn
	events *eventQueue
	done   chan struct{} // closed by read when the connection has ended
	wg     sync.WaitGroup
	// protocol is the version that both ends speak. It is set before Connect returns the client.
	protocol int

	// writing is a lock that is held while a line is written. It is a channel, so that a context can cancel the wait.
	writing chan struct{}

	mu      sync.Mutex // guards what follows
	nextID  uint64
	waiting map[uint64]pendingRequest
	heard   time.Time     // when the newest answered request was sent (taken just before sending)
	down    chan struct{} // closed and replaced at each ServerDown
	ended   error         // why the connection ended; nil while it is open
}

// pendingRequest is a request that has no answer yet.
type pendingRequest struct {
	asked  time.Time
	answer chan Message
}

// Connect connects to the keeper of runDir and attaches, replacing any earlier connection. It returns ErrUnavailable if
// no keeper listens there.
func Connect(ctx context.Context, runDir string) (*Client, error) {
	c, err := dial(ctx, runDir)
	if err != nil {
		return nil, err
	}
	st, err := c.call(ctx, Request{Op: OpAttach, Protocol: Protocol})
	if err == nil {
		if c.protocol, err = CheckProtocol(st.Protocol); err != nil {
			err = fmt.Errorf("connect to the keeper (pid %d, version %s): %w: %w", st.KeeperPID, st.Version, ErrRefused, err)
		}
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// needs refuses a request for which the keeper's protocol is too old. The check comes before sending, because an older
// keeper would silently ignore the new field.
func (c *Client) needs(protocol int, what string) error {
	if c.protocol >= protocol {
		return nil
	}
	return fmt.Errorf(
		"%w: the running keeper is older than this agent and doesn't know %s; it is replaced when PostgreSQL is down and the agent is restarted",
		ErrRefused, what)
}

// Peek returns the status of the keeper of runDir without attaching, so a tool does not disconnect the agent.
func Peek(ctx context.Context, runDir string) (Status, error) {
	c, err := dial(ctx, runDir)
	if err != nil {
		return Status{}, err
	}
	st, err := c.Status(ctx)
	return st, errors.Join(err, c.Close())
}

func dial(ctx context.Context, runDir string) (*Client, error) {
	path, err := SocketPath(runDir)
	if err != nil {
		return nil, fmt.Errorf("connect to the keeper: %w: %w", ErrUnavailable, err)
	}
	conn, err := dirsocket.Dial(ctx, path)
	if err != nil {
		return nil, fmt.Errorf("connect to the keeper: %w: %w", ErrUnavailable, err)
	}
	c := &Client{
		conn:    conn,
		events:  newEventQueue(),
		done:    make(chan struct{}),
		writing: make(chan struct{}, 1),
		waiting: map[uint64]pendingRequest{},
		down:    make(chan struct{}),
	}
	c.wg.Go(c.read)
	c.wg.Go(c.events.run)
	return c, nil
}

// needsWatchdog refuses a grant that requires a watchdog if the keeper is too old to provide one.
func (c *Client) needsWatchdog(g *Grant) error {
	if g == nil || g.Watchdog.Mode != WatchdogRequired {
		return nil
	}
	return c.needs(2, "the watchdog")
}

// Close closes the connection and waits for the client's goroutines. The keeper and its PostgreSQL keep running, and
// the deadline stays in effect. Unread events are dropped.
func (c *Client) Close() error {
	err := c.conn.Close()
	c.events.abandon()
	c.wg.Wait()
	if err != nil && !errors.Is(err, net.ErrClosed) {
		return fmt.Errorf("close the keeper's connection: %w", err)
	}
	return nil
}

// Done is closed when either side has ended the connection.
func (c *Client) Done() <-chan struct{} { return c.done }

// Err returns why the connection ended, or nil while it is open.
func (c *Client) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ended
}

// Events delivers the keeper's events in order and without loss, however slowly they are read. The first events repeat
// the current state. The channel is closed after the last event of an ended connection.
func (c *Client) Events() <-chan Event { return c.events.out }

// Silence returns how long ago the newest answered request was sent. The keeper may have been frozen at any time since
// then. An answer does not count if it arrived after its caller had stopped waiting.
func (c *Client) Silence() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.heard)
}

// Status asks what the keeper knows. It changes nothing, so a lost answer is
// ErrUnavailable, never ErrUnknown.
func (c *Client) Status(ctx context.Context) (Status, error) {
	st, err := c.call(ctx, Request{Op: OpStatus})
	if errors.Is(err, ErrUnknown) {
		err = fmt.Errorf("keeper status: %w: no answer", ErrUnavailable)
	}
	return st, err
}

// Start starts a postmaster and returns once it was executed, long before it accepts connections. It is refused if a
// server is running, if the grant has expired, or if there is no grant and the data directory is not a standby's (S3).
func (c *Client) Start(ctx context.Context, r StartRequest) (Status, error) {
	if err := c.needsWatchdog(r.Grant); err != nil {
		return Status{}, fmt.Errorf("keeper %s: %w", OpStart, err)
	}
	return c.call(ctx, Request{Op: OpStart, Start: &r})
}

// Extend moves the fencing deadline of the running server forward, and arms the server if it was not armed. Within one
// revision the deadline never moves back: an earlier one is accepted and has no effect. A grant with a newer revision
// replaces the old one entirely.
//
// Extend is refused if the grant has expired or has an older revision, if fencing has begun, if no server runs, or if a
// waiver is in effect and the grant is not newer than it (Grant.Config).
func (c *Client) Extend(ctx context.Context, g Grant) error {
	if err := c.needsWatchdog(&g); err != nil {
		return fmt.Errorf("keeper %s: %w", OpExtend, err)
	}
	_, err := c.call(ctx, Request{Op: OpExtend, Grant: &g})
	return err
}

// Promote arms the server and then makes PostgreSQL leave recovery; it returns when
// the signal was sent, not when recovery has ended. Refused like Extend, and when
// the server isn't a standby or is being stopped. A server that was armed and then
// could not be promoted stays armed.
func (c *Client) Promote(ctx context.Context, g Grant) error {
	if err := c.needsWatchdog(&g); err != nil {
		return fmt.Errorf("keeper %s: %w", OpPromote, err)
	}
	_, err := c.call(ctx, Request{Op: OpPromote, Grant: &g})
	return err
}

// Disarm removes the deadline (S11) and records why, so that a restarted agent finds the reason in Status.Waived. An
// Extend with a newer Grant.Config arms the server again. Disarm is refused once fencing has begun, or if the keeper
// knows a newer revision of /config. Disarming a server that is down succeeds and has no effect: the next server needs
// its own grant or waiver.
func (c *Client) Disarm(ctx context.Context, w Waiver) error {
	if err := c.needs(2, "why it is disarmed"); err != nil {
		return fmt.Errorf("keeper %s: %w", OpDisarm, err)
	}
	_, err := c.call(ctx, Request{Op: OpDisarm, Waiver: &w})
	return err
}

// Promise sets the stop callback: the command that the agent would run after a stop. The keeper runs it if it fences
// the server while the agent is absent. nil means no command.
func (c *Client) Promise(ctx context.Context, command *Command) error {
	if err := c.needs(3, "callbacks"); err != nil {
		return fmt.Errorf("keeper %s: %w", OpPromise, err)
	}
	_, err := c.call(ctx, Request{Op: OpPromise, Command: command})
	return err
}

// Stop asks the server to stop and returns without waiting. WaitDown waits for the stop. Stopping a server that is down
// succeeds. The server stays armed while it stops.
func (c *Client) Stop(ctx context.Context, mode StopMode) error {
	_, err := c.call(ctx, Request{Op: OpStop, Mode: mode})
	return err
}

// Adopt takes charge of a running postmaster that the keeper didn't start (S5); pid
// 0 means the one that postmaster.pid names. Adopting the server that is already in
// its charge succeeds. It doesn't arm.
func (c *Client) Adopt(ctx context.Context, pid int) (Status, error) {
	return c.call(ctx, Request{Op: OpAdopt, PID: pid})
}

// Shutdown makes the keeper exit. It is refused while PostgreSQL runs (S4). The keeper then exits when PostgreSQL
// stops, provided that the server has no deadline and no other client has attached by then.
func (c *Client) Shutdown(ctx context.Context) error {
	_, err := c.call(ctx, Request{Op: OpShutdown})
	return err
}

// WaitDown blocks until no process of the data directory is left (S1).
func (c *Client) WaitDown(ctx context.Context) error {
	c.mu.Lock()
	down := c.down
	c.mu.Unlock()
	st, err := c.Status(ctx)
	if err != nil {
		return fmt.Errorf("wait for the server to stop: %w", err)
	}
	if !st.Alive {
		return nil
	}
	select {
	case <-down:
		return nil
	case <-c.done:
		select {
		case <-down:
			return nil
		default:
			return fmt.Errorf("wait for the server to stop: %w: %w", ErrUnavailable, c.Err())
		}
	case <-ctx.Done():
		return fmt.Errorf("wait for the server to stop: %w: %w", ErrUnavailable, ctx.Err())
	}
}

// call sends one request and waits for its answer.
func (c *Client) call(ctx context.Context, r Request) (Status, error) {
	answer := make(chan Message, 1)
	c.mu.Lock()
	if c.ended != nil {
		err := c.ended
		c.mu.Unlock()
		return Status{}, fmt.Errorf("keeper %s: %w: %w", r.Op, ErrUnavailable, err)
	}
	c.nextID++
	r.ID = c.nextID
	c.waiting[r.ID] = pendingRequest{time.Now(), answer}
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		delete(c.waiting, r.ID)
		c.mu.Unlock()
	}()
	if err := c.send(ctx, r); err != nil {
		return Status{}, fmt.Errorf("keeper %s: %w", r.Op, err)
	}
	select {
	case m := <-answer:
		return c.outcome(r, m)
	case <-ctx.Done():
		return Status{}, fmt.Errorf("keeper %s: %w: %w", r.Op, ErrUnknown, ctx.Err())
	case <-c.done:
	}
	select { // the answer may have been the last thing read
	case m := <-answer:
		return c.outcome(r, m)
	default:
		return Status{}, fmt.Errorf("keeper %s: %w: %w", r.Op, ErrUnknown, c.Err())
	}
}

func (c *Client) outcome(r Request, m Message) (Status, error) {
	var st Status
	if m.Status != nil {
		st = *m.Status
	}
	if m.Refused != "" {
		return st, fmt.Errorf("keeper %s: %w: %s", r.Op, ErrRefused, m.Refused)
	}
	return st, nil
}

// send writes the request as one line. A line cut off in the middle makes the
// stream useless, so the connection is closed then.
func (c *Client) send(ctx context.Context, r Request) error {
	line, err := Line(r)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	select {
	case c.writing <- struct{}{}:
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrUnavailable, ctx.Err())
	case <-c.done:
		return fmt.Errorf("%w: %w", ErrUnavailable, c.Err())
	}
	defer func() { <-c.writing }()
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	interrupted := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(interrupted)
		_ = c.conn.SetWriteDeadline(time.Unix(1, 0)) // fails only when closed, as the write will
	})
	n, err := c.conn.Write(line)
	if !stop() {
		<-interrupted
		if resetErr := c.conn.SetWriteDeadline(time.Time{}); resetErr != nil && err == nil {
			err = resetErr
		}
	}
	if n > 0 && n < len(line) {
		_ = c.conn.Close() // read reports the end of the connection
	}
	switch {
	case err == nil:
		return nil
	case n == 0:
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	default:
		return fmt.Errorf("%w: %w", ErrUnknown, err)
	}
}

// read owns the receiving side until the connection ends.
func (c *Client) read() {
	err := c.readLines()
	_ = c.conn.Close() // the connection is unusable once reading has failed
	c.mu.Lock()
	c.ended = err
	c.mu.Unlock()
	c.events.finish()
	close(c.done)
}

var errConnectionEnded = errors.New("the keeper's connection ended")

func (c *Client) readLines() error {
	lines := bufio.NewReader(c.conn)
	for {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			return fmt.Errorf("%w: %w", errConnectionEnded, err)
		}
		var m Message
		if err := json.Unmarshal(line, &m); err != nil {
			return fmt.Errorf("%w: unreadable line: %w", errConnectionEnded, err)
		}
		switch {
		case m.Event != nil:
			c.events.push(*m.Event)
			if m.Event.Kind == ServerDown && !m.Event.Repeated {
				c.mu.Lock()
				close(c.down)
				c.down = make(chan struct{})
				c.mu.Unlock()
			}
			if m.Event.Kind == Superseded {
				return fmt.Errorf("%w: %s", errConnectionEnded, m.Event.Note)
			}
		case m.ID != 0:
			c.mu.Lock()
			q, open := c.waiting[m.ID]
			delete(c.waiting, m.ID) // a second answer must not block
			if q.asked.After(c.heard) {
				c.heard = q.asked
			}
			c.mu.Unlock()
			if open {
				q.answer <- m
			}
		}
	}
}
