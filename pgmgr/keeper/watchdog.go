package keeper

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
)

// WatchdogMode says how much a grant depends on the kernel's watchdog.
type WatchdogMode string

// The modes; the zero value is off.
const (
	// WatchdogAutomatic uses the device if there is one that works, and the timeout is not Risky.
	WatchdogAutomatic WatchdogMode = "automatic"
	// WatchdogRequired refuses to start, promote or extend without one.
	WatchdogRequired WatchdogMode = "required"
)

// WatchdogDriver selects the interface to the device.
type WatchdogDriver string

// The drivers; the zero value is Linux's.
const (
	// DriverLinux is the kernel's interface (Documentation/watchdog/watchdog-api).
	DriverLinux WatchdogDriver = ""
	// DriverTesting writes the operations to a named pipe: "T5\n" for a timeout of five seconds, "1" for each keepalive,
	// and "V" before a clean close.
	DriverTesting WatchdogDriver = "testing"
)

// Watchdog backs a grant with a device that reboots the host if the keeper sends no keepalive for Timeout (safety rule
// S4). The keeper sends the last keepalive at D−Timeout. So a reboot comes no later than the grant's deadline, and a
// working keeper can fence first. Once no client backend is left, keepalives continue for the rest of the shutdown. The
// keeper turns the device off when PostgreSQL is proven dead or is disarmed.
type Watchdog struct {
	Mode   WatchdogMode   `json:"mode"`
	Device string         `json:"device"`
	Driver WatchdogDriver `json:"driver,omitempty"`
	// Timeout is in whole seconds, see WatchdogTimeout. The keeper shortens it while the deadline is nearer than that.
	Timeout time.Duration `json:"timeout"`
}

// WatchdogTimeout applies Patroni's rule: ttl minus the margin, or half of ttl if the margin is negative, in whole
// seconds. No device supports less than a second, and the keeper reports that as a problem.
func WatchdogTimeout(ttl, margin time.Duration) time.Duration {
	if margin < 0 {
		return (ttl / 2).Truncate(time.Second)
	}
	return (ttl - margin).Truncate(time.Second)
}

// Timeout is WatchdogTimeout, except that a required device has to work at any ttl. A margin leaves it at least 5 s or half of ttl,
// whichever is less.
func (m WatchdogMode) Timeout(ttl, margin time.Duration) time.Duration {
	if m != WatchdogRequired {
		return WatchdogTimeout(ttl, margin)
	}
	return max(WatchdogTimeout(ttl, margin), min(ttl/2, 5*time.Second).Truncate(time.Second))
}

// Risky returns why the mode automatic leaves the device off when that much of the lease is left, or nil. It is the
// default, so nobody has agreed to a reboot after a shorter stall than the configured timeout.
func (w Watchdog) Risky(left time.Duration) error {
	switch {
	case w.Mode != WatchdogAutomatic:
		return nil
	case w.Timeout < time.Second:
		return errors.New("safety_margin leaves no timeout: raise ttl, or set watchdog.mode to required")
	case w.Timeout > left:
		return fmt.Errorf("a timeout of %s would outlast the lease: raise safety_margin, or set watchdog.mode to required", w.Timeout)
	}
	return nil
}

// Unusable returns why the keeper would not use the device for a grant with that ttl, or nil if no reason is
// known. It does not open the device, because that would start it.
func (w Watchdog) Unusable(ttl time.Duration) error {
	switch info, err := os.Stat(w.Device); {
	case w.Timeout < time.Second && w.Mode != WatchdogAutomatic || events.Belief(ttl) <= time.Second:
		return fmt.Errorf("a ttl of %s is too short for a watchdog device: raise it to at least 2 s", ttl)
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("there is no %s", w.Device)
	case err != nil:
		return fmt.Errorf("stat the device: %w", err)
	case w.Driver == DriverLinux && info.Mode()&os.ModeCharDevice == 0:
		return fmt.Errorf("%s is not a device", w.Device)
	}
	if err := unix.Access(w.Device, unix.W_OK); err != nil {
		return fmt.Errorf("%s can't be written by PostgreSQL's user: %w", w.Device, err)
	}
	return w.Risky(events.Belief(ttl))
}

// WatchdogState is the state of the watchdog that a grant asked for.
type WatchdogState struct {
	Mode   WatchdogMode `json:"mode"`
	Device string       `json:"device"`
	// Active is true if the device is running: the host reboots unless the keeper sends keepalives.
	Active bool `json:"active"`
	// Timeout is the device's real timeout, which may differ from the requested one.
	Timeout time.Duration `json:"timeout,omitempty"`
	// Problem says why it isn't active, or can't be switched off.
	Problem string `json:"problem,omitempty"`
}
