// Package systemd reports an agent's status to the service manager, with the datagrams of sd_notify(3).
//
// If the environment names no socket, everything here does nothing, so callers need not check whether they run under
// systemd.
package systemd

import (
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Notifier sends the service manager's notifications. The zero value sends none.
type Notifier struct {
	addr *net.UnixAddr
	// Watchdog is the longest time that the service manager allows between keepalives. Zero means that it expects none.
	Watchdog time.Duration
}

// New reads NOTIFY_SOCKET, WATCHDOG_USEC and WATCHDOG_PID from the environment. A socket
// whose name begins with @ is in the abstract namespace.
func New(environ []string) (*Notifier, error) {
	n := &Notifier{}
	switch path := lookup(environ, "NOTIFY_SOCKET"); {
	case path == "":
		return n, nil
	case path[0] == '@', path[0] == '/':
		n.addr = &net.UnixAddr{Name: path, Net: "unixgram"}
	default:
		return n, fmt.Errorf("read NOTIFY_SOCKET: %q is neither a path nor an abstract name", path)
	}
	usec := lookup(environ, "WATCHDOG_USEC")
	if pid := lookup(environ, "WATCHDOG_PID"); usec == "" || pid != "" && pid != strconv.Itoa(os.Getpid()) {
		return n, nil
	}
	us, err := strconv.ParseInt(usec, 10, 64)
	if err != nil || us <= 0 || us > int64(1<<62)/1000 {
		return n, fmt.Errorf("read WATCHDOG_USEC: %q is not a valid time", usec)
	}
	n.Watchdog = time.Duration(us) * time.Microsecond
	return n, nil
}

func lookup(environ []string, name string) string {
	for _, e := range slices.Backward(environ) {
		if v, ok := strings.CutPrefix(e, name+"="); ok {
			return v
		}
	}
	return ""
}

// Listening reports whether there is a service manager to tell.
func (n *Notifier) Listening() bool { return n.addr != nil }

// Send sends assignments such as "READY=1" in one datagram. Line breaks in a value become spaces, because a line break
// ends an assignment. Send waits at most a few milliseconds, so a service manager that doesn't read can't hold up the
// agent.
func (n *Notifier) Send(assignments ...string) error {
	if n.addr == nil || len(assignments) == 0 {
		return nil
	}
	lines := make([]string, len(assignments))
	for i, a := range assignments {
		lines[i] = oneLine(a)
	}
	// The caller is the agent's loop, which must not wait for a full queue. A deadline could expire before the attempt.
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return fmt.Errorf("notify the service manager: %w", err)
	}
	defer func() { _ = unix.Close(fd) }()
	if err := unix.Sendto(fd, []byte(strings.Join(lines, "\n")+"\n"), 0, &unix.SockaddrUnix{Name: n.addr.Name}); err != nil {
		return fmt.Errorf("notify the service manager at %s: %w", n.addr.Name, err)
	}
	return nil
}

// Reloaded acknowledges a SIGHUP. With Type=notify-reload, systemctl reload waits for both of these datagrams.
func (n *Notifier) Reloaded() error {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) // this clock always exists
	if err := n.Send("RELOADING=1", fmt.Sprint("MONOTONIC_USEC=", now.Nano()/1000)); err != nil {
		return err
	}
	return n.Send("READY=1")
}

func oneLine(s string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(s, "?"))
}
