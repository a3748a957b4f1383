package daemon

import (
	"fmt"
	"os"
	"strings"
	"time"

	sd "github.com/coreos/go-systemd/v22/daemon"
	"golang.org/x/sys/unix"
)

// The agent reports its status to systemd with the datagrams of sd_notify(3). If the environment names no socket, nothing is
// sent, so callers need not check whether they run under systemd.

// systemdNotifier sends the service manager's notifications. The zero value sends none.
type systemdNotifier struct {
	socket string // a path, or an abstract name that begins with @
	// Watchdog is the longest time that the service manager allows between keepalives. Zero means that it expects none.
	Watchdog time.Duration
}

// newNotifier reads NOTIFY_SOCKET, WATCHDOG_USEC and WATCHDOG_PID from the environment. The notifier can be used after an error too.
func newNotifier() (n *systemdNotifier, err error) {
	n = &systemdNotifier{socket: os.Getenv("NOTIFY_SOCKET")}
	if n.Listening() {
		n.Watchdog, err = sd.SdWatchdogEnabled(false)
	}
	return n, err
}

// Listening reports whether there is a service manager to tell.
func (n *systemdNotifier) Listening() bool { return n.socket != "" }

// Send sends assignments such as "READY=1" in one datagram. Line breaks in a value become spaces, because a line break
// ends an assignment. Send waits at most a few milliseconds, so a service manager that doesn't read can't hold up the
// agent.
func (n *systemdNotifier) Send(assignments ...string) error {
	if !n.Listening() || len(assignments) == 0 {
		return nil
	}
	lines := make([]string, len(assignments))
	for i, a := range assignments {
		lines[i] = oneLine(a)
	}
	// The caller is the agent's loop, which must not wait for a full queue. sd.SdNotify would wait, and a deadline could
	// expire before the attempt.
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return fmt.Errorf("notify the service manager: %w", err)
	}
	defer func() { _ = unix.Close(fd) }()
	if err := unix.Sendto(fd, []byte(strings.Join(lines, "\n")+"\n"), 0, &unix.SockaddrUnix{Name: n.socket}); err != nil {
		return fmt.Errorf("notify the service manager at %s: %w", n.socket, err)
	}
	return nil
}

// Reloaded acknowledges a SIGHUP. With Type=notify-reload, systemctl reload waits for both of these datagrams.
func (n *systemdNotifier) Reloaded() error {
	if err := n.Send("RELOADING=1", strings.TrimSpace(sd.SdNotifyMonotonicUsec())); err != nil {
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
