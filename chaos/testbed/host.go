package testbed

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"runtime"

	"golang.org/x/sys/unix"
)

// Host is a simulated host on a Net: a network namespace with an address. It implements sandbox.Machine. Its methods
// are safe for concurrent use.
type Host struct {
	name string
	net  *Net
	addr netip.Addr
	ns   int // the namespace's descriptor

	// orders are run by a thread in the host's namespace, whose children inherit no capabilities. The thread lives as long
	// as the host, because a child may die with its parent thread.
	orders chan func()
	done   chan struct{}
}

// Name returns the host's name.
func (h *Host) Name() string { return h.name }

// Addr is the host's address.
func (h *Host) Addr() string { return h.addr.String() }

// Clients returns the network that contains all hosts and this process.
func (h *Host) Clients() string { return h.net.clients() }

// open makes the namespace and the thread on it.
func (h *Host) open() error {
	h.orders, h.done = make(chan func()), make(chan struct{})
	ready := make(chan error)
	go func() {
		defer close(h.done)
		onThread(func() {
			if err := h.arrive(); err != nil {
				ready <- err
				return
			}
			close(ready)
			for order := range h.orders {
				order()
			}
		})
	}()
	return <-ready
}

// onThread runs f on a thread that is destroyed afterwards, so it must be the goroutine's last call. The main thread is
// never destroyed, and would stay in whatever namespace f entered. So onThread blocks the main thread while another
// thread runs f.
func onThread(f func()) {
	runtime.LockOSThread()
	if unix.Gettid() != unix.Getpid() {
		f()
		return
	}
	done := make(chan struct{})
	go func() { defer close(done); onThread(f) }()
	<-done
	runtime.UnlockOSThread()
}

// arrive moves the calling thread into the new host's namespace.
func (h *Host) arrive() error {
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("make a network namespace: %w", err)
	}
	for _, right := range caps { // what this thread starts doesn't inherit them
		if h.net.segment != "" && right != unix.CAP_SYS_ADMIN {
			continue
		}
		if err := unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_LOWER, right, 0, 0); err != nil {
			return fmt.Errorf("give up rights: %w", err)
		}
	}
	var err error
	if h.ns, err = unix.Open("/proc/thread-self/ns/net", unix.O_RDONLY|unix.O_CLOEXEC, 0); err != nil {
		return fmt.Errorf("open the network namespace: %w", err)
	}
	return nil
}

// Start starts a command on the host, with the rights of an ordinary user. On a common segment it may also change the
// host's addresses.
func (h *Host) Start(cmd *exec.Cmd) error {
	started := make(chan error, 1)
	select {
	case h.orders <- func() { started <- cmd.Start() }:
		return <-started
	case <-h.done:
		return fmt.Errorf("start %s on %s: %w", cmd.Path, h.name, net.ErrClosed)
	}
}

// Bind mounts the directory from at the path to, for processes that start on this host from now on. That lets hosts
// have different files at one path. Those processes do not see mounts that this process makes later.
func (h *Host) Bind(from, to string) error {
	bound := make(chan error, 1)
	bind := func() {
		err := unix.Unshare(unix.CLONE_NEWNS)
		if err == nil {
			err = unix.Mount(from, to, "", unix.MS_BIND, "")
		}
		bound <- err
	}
	err := net.ErrClosed
	select {
	case h.orders <- bind:
		err = <-bound
	case <-h.done:
	}
	if err != nil {
		return fmt.Errorf("mount %s at %s on %s: %w", from, to, h.name, err)
	}
	return nil
}

// DialContext connects from this host. addr must be an IP address, not a name. It fits pgx's DialFunc and net/http's
// DialContext.
func (h *Host) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if _, err := netip.ParseAddrPort(addr); err != nil {
		return nil, fmt.Errorf("dial from %s: %w", h.name, err)
	}
	var conn net.Conn
	var err error
	// A socket belongs to the namespace in which it was created, so use a dedicated thread for the call.
	done := make(chan struct{})
	go func() {
		defer close(done)
		onThread(func() {
			if err = unix.Setns(h.ns, unix.CLONE_NEWNET); err == nil {
				var d net.Dialer
				conn, err = d.DialContext(ctx, network, addr)
			}
		})
	}()
	<-done
	if err != nil {
		return nil, fmt.Errorf("dial from %s: %w", h.name, err)
	}
	return conn, nil
}

// close ends the host's thread, and the namespace when nothing runs there.
func (h *Host) close() error {
	close(h.orders)
	<-h.done
	return errors.Join(unix.Close(h.ns))
}
