package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// Holder is another process's connection to the agent that holds the lock on a data directory.
type Holder struct {
	PID  int
	conn *net.UnixConn
}

// FindHolder finds the agent of a data directory. The kernel says which process listens
// on the lock's socket, so no pid file can be out of date. The caller closes the Holder.
func FindHolder(ctx context.Context, dataDir string) (*Holder, error) {
	name, real, err := lockName(dataDir)
	if err != nil {
		return nil, err
	}
	conn, err := (&net.Dialer{}).DialContext(ctx, "unix", name)
	if err != nil {
		return nil, fmt.Errorf("find the agent of %s: none runs on this host: %w", real, err)
	}
	c := conn.(*net.UnixConn)
	pid, err := peerPID(c)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("find the agent of %s: %w", real, err), c.Close())
	}
	if pid <= 0 {
		return nil, errors.Join(fmt.Errorf("find the agent of %s: it runs in another container", real), c.Close())
	}
	return &Holder{PID: pid, conn: c}, nil
}

// Wait returns the text that the agent sends with Tell, or "" once the agent has released the data directory. It fails
// if neither happens in time.
func (h *Holder) Wait(ctx context.Context, within time.Duration) (told string, err error) {
	stop := context.AfterFunc(ctx, func() { _ = h.conn.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	if err := h.conn.SetReadDeadline(time.Now().Add(within)); err != nil {
		return "", fmt.Errorf("wait for the agent: %w", err)
	}
	b, err := io.ReadAll(h.conn)
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return "", fmt.Errorf("wait for the agent: %w", err)
	default: // closing a listener resets the connections that it never accepted
		return string(b), nil
	}
}

// Close closes the connection. The agent is not affected.
func (h *Holder) Close() error { return h.conn.Close() }

// Waiting accepts and returns the connections of the processes that wait in Holder.Wait. A process that signals the
// agent connects first, so its connection is pending when the signal arrives.
func (l *Lock) Waiting() (all []net.Conn) {
	for l.connectionWaits() && l.l.SetDeadline(time.Now().Add(tellWithin)) == nil {
		conn, err := l.l.Accept()
		if err != nil {
			break
		}
		all = append(all, conn)
	}
	return all
}

// tellWithin limits calls that should not block at all. On a slow host a short deadline would pass before the call.
const tellWithin = 5 * time.Second

// connectionWaits reports whether a connection waits to be accepted.
func (l *Lock) connectionWaits() (waits bool) {
	if raw, err := l.l.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // it fails only once the listener is closed
			n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
			waits = n > 0
		})
	}
	return waits
}

// Tell sends the text to the waiting processes, and closes their connections.
func Tell(waiting []net.Conn, text string) {
	for _, conn := range waiting {
		_ = conn.SetWriteDeadline(time.Now().Add(tellWithin))
		_, _ = io.WriteString(conn, text) // the process may have exited
		_ = conn.Close()
	}
}
