package sandbox

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// watchdog stands in for a host's watchdog device, at the other end of the driver "testing". It resets nothing, but
// remembers that a real one would have.
type watchdog struct {
	pipe *os.File

	mu      sync.Mutex // guards what follows
	timeout time.Duration
	due     time.Time // zero while the device is off
	fired   bool
}

func (n *Node) watchdogDevice() string { return filepath.Join(n.dir, "watchdog") }

func (n *Node) watchdogSection() string {
	if !n.c.opt.Watchdog { // a device that is missing, because the real one would reset this host when a node is killed
		return "watchdog:\n  device: " + n.watchdogDevice() + "\n\n"
	}
	return "watchdog:\n  mode: required\n  driver: testing\n  device: " + n.watchdogDevice() + "\n\n"
}

// plugInWatchdog creates the device, and serves it until the cluster is closed.
func (n *Node) plugInWatchdog() error {
	w := &n.watchdog
	err := unix.Mkfifo(n.watchdogDevice(), 0o600)
	if err == nil {
		w.pipe, err = os.OpenFile(n.watchdogDevice(), os.O_RDWR, 0) // as a writer too, so that a read never finds the end
	}
	if err != nil {
		return fmt.Errorf("create the watchdog device: %w", err)
	}
	context.AfterFunc(n.c.closing, func() { _ = w.pipe.Close() })
	n.c.work.Go(func() { w.serve(w.pipe) })
	return nil
}

// serve reads "V" for off, "T25\n" or Patroni's "Ctimeout=25\n" for a timeout, and any other byte for a keepalive.
func (w *watchdog) serve(pipe io.Reader) {
	for in := bufio.NewReader(pipe); ; {
		order, err := in.ReadByte()
		var argument string
		if order == 'T' || order == 'C' {
			argument, err = in.ReadString('\n')
		}
		if err != nil {
			return
		}
		w.mu.Lock()
		w.fired = w.hasFired()
		if seconds, err := strconv.Atoi(strings.TrimPrefix(strings.TrimSpace(argument), "timeout=")); err == nil {
			w.timeout = time.Duration(seconds) * time.Second
		}
		w.due = time.Now().Add(w.timeout)
		if order == 'V' || w.timeout == 0 {
			w.due = time.Time{}
		}
		w.mu.Unlock()
	}
}

// hasFired needs mu.
func (w *watchdog) hasFired() bool { return w.fired || !w.due.IsZero() && time.Now().After(w.due) }

// powerOff turns the device off, after the keepalives that are still in the pipe.
func (w *watchdog) powerOff() {
	if w.pipe != nil {
		_, _ = w.pipe.WriteString("V") // fails only when the cluster is closed
	}
}

// Watchdog returns the timeout of the node's watchdog, or 0 while that is off. It also reports whether a real device
// would have reset the host at any time.
func (n *Node) Watchdog() (timeout time.Duration, fired bool) {
	w := &n.watchdog
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.due.IsZero() {
		return 0, w.fired
	}
	return w.timeout, w.hasFired()
}
