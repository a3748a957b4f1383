package procs

import (
	"fmt"
	"math/rand/v2"
	"net"

	"golang.org/x/sys/unix"
)

// Several tests and sandboxes may need TCP ports for their servers at once. So a port is
// reserved by binding a socket in Linux's abstract namespace, which disappears with its process. So two processes never
// pick the same port, even while no server listens on it.

const tries = 2000

// Port is a reserved port of this host.
type Port struct {
	Number int
	fd     int
}

// TakePort reserves a port between low and high on which nothing listens on 127.0.0.1. The reservation lasts until Release
// or the end of the process.
func TakePort(low, high int) (Port, error) {
	for range tries {
		p := Port{Number: low + rand.IntN(high-low+1)}
		if !p.reserve() {
			continue // another process has reserved it
		}
		if l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", p.Number)); err == nil && l.Close() == nil {
			return p, nil
		}
		_ = p.Release() // the reservation has no connections
	}
	return Port{}, fmt.Errorf("reserve a port: none of %d to %d is free in %d tries", low, high, tries)
}

// reserve binds the abstract socket. It uses a raw descriptor, because the garbage collector would close a
// net.Listener.
func (p *Port) reserve() bool {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return false
	}
	if err := unix.Bind(fd, &unix.SockaddrUnix{Name: fmt.Sprintf("@regent-port/%d", p.Number)}); err != nil {
		_ = unix.Close(fd) // it was never used
		return false
	}
	p.fd = fd
	return true
}

// Release lets others take the port.
func (p Port) Release() error { return unix.Close(p.fd) }
