package watchdog

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// kernel fakes the ioctls. Writes go to a real file.
type kernel struct {
	options   uint32
	least     int   // the device's minimum timeout in seconds
	stopErr   error // of WDIOS_DISABLECARD
	timeout   int
	requested []int // what was set, in order
	stopped   int
}

func (k *kernel) calls() watchdogCalls {
	return watchdogCalls{
		info: func(int) (*unix.WatchdogInfo, error) { return &unix.WatchdogInfo{Options: k.options}, nil },
		get:  func(int) (int, error) { return k.timeout, nil },
		set: func(_, request, value int) error {
			if request == unix.WDIOC_SETOPTIONS {
				if k.stopErr == nil {
					k.stopped++
				}
				return k.stopErr
			}
			k.requested = append(k.requested, value)
			k.timeout = max(value, k.least)
			return nil
		},
	}
}

// watchdogRig is a watchdog whose device is a file.
type watchdogRig struct {
	*Watchdog
	t        *testing.T
	kernel   *kernel
	path     string
	unproven bool
	opened   int
	now      events.Instant
}

// step runs the watchdog's step at the given time.
func (k *watchdogRig) step(now events.Instant) time.Duration {
	k.now = now
	return k.Watchdog.step()
}

const second = events.Instant(time.Second)

func newWatchdogRig(t *testing.T) *watchdogRig {
	t.Helper()
	dir := t.TempDir()
	k := &watchdogRig{t: t, path: filepath.Join(dir, "watchdog-device"),
		kernel: &kernel{options: unix.WDIOF_SETTIMEOUT | unix.WDIOF_MAGICCLOSE, timeout: 60}}
	if err := os.WriteFile(k.path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	k.renew(dir)
	return k
}

// renew replaces the watchdog with that of the next keeper in the same run directory.
func (k *watchdogRig) renew(dir string) {
	k.Watchdog = New(slog.New(slog.DiscardHandler), dir, func() bool { return k.unproven })
	k.open = func(w keeper.Watchdog) (watchdogDevice, error) {
		k.opened++
		return openWatchdog(w, k.kernel.calls())
	}
	k.clock = func() events.Instant { return k.now }
	k.inherit()
}

// written returns what was written to the device, and empties the file, because each open writes from the start again.
func (k *watchdogRig) written() string {
	k.t.Helper()
	b, err := os.ReadFile(k.path)
	if err == nil {
		err = os.Truncate(k.path, 0)
	}
	if err != nil {
		k.t.Fatal(err)
	}
	return strings.Trim(string(b), "\x00") // zeros fill the file up to the offset of an open descriptor
}

func (k *watchdogRig) request(timeout time.Duration) keeper.Watchdog {
	return keeper.Watchdog{Mode: keeper.WatchdogRequired, Device: k.path, Timeout: timeout}
}

func (k *watchdogRig) want(written string, active bool) {
	k.t.Helper()
	if got := k.written(); got != written {
		k.t.Errorf("the device was told %q, want %q", got, written)
	}
	if st := k.State(); (st != nil && st.Active) != active {
		k.t.Errorf("state %+v, want active: %v", st, active)
	}
}

// A host that freezes after the last keepalive reboots no later than the deadline. While the keeper runs, it does not
// reboot earlier.
func TestSignsOfLifeEndBeforeTheDeadline(t *testing.T) {
	k := newWatchdogRig(t)
	k.Watch(k.request(5*time.Second), 30*second)
	k.step(10 * second)
	k.want("1", true)
	if st := k.State(); st.Timeout != 5*time.Second || st.Mode != keeper.WatchdogRequired || len(k.kernel.requested) != 1 {
		t.Errorf("state %+v, requests %v", st, k.kernel.requested)
	}
	if next := k.step(24 * second); next <= 0 || next > time.Second {
		t.Errorf("the last sign is due at 25 s, and it sleeps for %s", next)
	}
	k.want("1", true)
	k.step(25 * second)
	k.want("1", true)
	if next := k.step(25*second + 1); next != 0 {
		t.Errorf("past the last sign it comes again in %s", next)
	}
	k.want("", true)
	// The next grant changes that.
	k.Watch(k.request(5*time.Second), 40*second)
	k.step(26 * second)
	k.step(35 * second)
	k.want("11", true)
	// A fence that sees no client lets the shutdown continue past the deadline, one scan at a time.
	k.step(38 * second)
	k.want("", true)
	k.NoClients()
	k.step(39 * second)
	k.want("1", true)
	k.NoClients()
	k.step(39*second + 1)
	k.want("", true)
	k.step(45 * second)
	k.want("", true)
	k.NoClients()
	k.step(45 * second)
	k.want("1", true)
	k.Release()
	k.step(46 * second)
	k.want("V", false)
	if k.kernel.stopped != 1 || k.State() != nil {
		t.Errorf("stopped %d times, state %+v", k.kernel.stopped, k.State())
	}
}

// A device whose timeout does not fit is closed again, or not opened at all.
func TestWatchdogThatDoesNotFit(t *testing.T) {
	for _, tt := range []struct {
		name, problem string
		timeout       time.Duration
		change        func(*watchdogRig)
		written       string
	}{
		{"shorter than a second", "raise ttl", 0, func(*watchdogRig) {}, ""},
		{"the device takes longer", "is 40s, which would outlast", 5 * time.Second, func(k *watchdogRig) { k.kernel.least = 40 }, "V"},
		{"a timeout that can't be set", "is 1m0s, which would outlast", 5 * time.Second, func(k *watchdogRig) { k.kernel.options = 0 }, "V"},
		{"no device", "no such file", 5 * time.Second, func(k *watchdogRig) { k.path += "-gone" }, ""},
		{"another driver", "no driver", 5 * time.Second, nil, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			k := newWatchdogRig(t)
			device := k.path
			if tt.change != nil {
				tt.change(k)
			}
			w := k.request(tt.timeout)
			if tt.change == nil {
				w.Driver = "telepathy"
			}
			k.Watch(w, 30*second)
			if err := k.Refusal(w); err != nil {
				t.Errorf("refused before it was tried: %v", err)
			}
			k.step(2 * second)
			k.path = device
			k.want(tt.written, false)
			if err := k.Refusal(w); err == nil || !strings.Contains(err.Error(), tt.problem) {
				t.Errorf("refused with %v, want %q", err, tt.problem)
			}
			w.Mode = keeper.WatchdogAutomatic
			if err := k.Refusal(w); err != nil {
				t.Errorf("in automatic mode: %v", err)
			}
			if _, left := k.note.read(); left {
				t.Error("a note is left of a device that doesn't count")
			}
		})
	}
}

// A device that cannot be turned off (nowayout) must not reboot a host on which PostgreSQL is down. It must stay open,
// so that it keeps getting keepalives.
func TestWatchdogThatCanNotBeSwitchedOff(t *testing.T) {
	k := newWatchdogRig(t)
	k.kernel.stopErr = unix.EBUSY
	k.Watch(k.request(4*time.Second), 30*second)
	k.step(2 * second)
	k.Release()
	k.written()
	for now := 40 * second; now < 50*second; now += second {
		if next := k.step(now); next <= 0 || next > 2*time.Second {
			t.Fatalf("it comes again in %s, and the device resets after 4 s", next)
		}
		k.want("1", true)
	}
	if st := k.State(); st == nil || !strings.Contains(st.Problem, "busy") {
		t.Errorf("state %+v, want the problem", st)
	}
	// The next grant uses it as it is.
	k.Watch(k.request(4*time.Second), 90*second)
	k.step(60 * second)
	k.want("1", true)
	if k.opened != 1 {
		t.Errorf("it was opened %d times", k.opened)
	}
	// A driver that doesn't know the request has only the magic close.
	k.kernel.stopErr = unix.ENOTTY
	k.Release()
	k.step(61 * second)
	k.want("V", false)
}

// A killed keeper leaves the watchdog running. The next keeper turns it off, but only after the old server is proven
// dead, because opening the device is a keepalive.
func TestWatchdogOfAKilledKeeper(t *testing.T) {
	k := newWatchdogRig(t)
	k.Watch(k.request(4*time.Second), 30*second)
	k.step(2 * second)
	if err := errors.Join(k.device.abandon()); err != nil {
		t.Fatal(err)
	}
	k.written()
	k.unproven = true
	k.renew(filepath.Dir(k.path))
	if next := k.step(3 * second); next <= 0 || next > time.Second {
		t.Errorf("it looks again after %s", next)
	}
	k.want("", false)
	if k.opened != 1 {
		t.Error("it was opened while a backend may live")
	}
	k.unproven = false
	k.step(4 * second)
	k.want("V", false)
	// A third keeper has nothing to do, and neither has one after a reboot.
	k.renew(filepath.Dir(k.path))
	k.step(5 * second)
	if err := k.note.write(k.request(time.Second)); err != nil {
		t.Fatal(err)
	}
	k.note.boot = "another"
	k.inherit()
	k.step(6 * second)
	if k.opened != 2 {
		t.Errorf("it was opened %d times", k.opened)
	}
}

// The settings may change while a server runs.
func TestWatchdogSettingsMayChange(t *testing.T) {
	k := newWatchdogRig(t)
	k.Watch(k.request(4*time.Second), 30*second)
	k.step(2 * second)
	k.Watch(k.request(6*time.Second), 40*second)
	k.step(3 * second)
	k.want("11", true)
	if n := k.kernel.requested; len(n) != 2 || n[1] != 6 || k.opened != 1 {
		t.Errorf("timeouts %v on %d openings", n, k.opened)
	}
	first := k.path
	k.path += "2"
	if err := os.WriteFile(k.path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	k.Watch(k.request(6*time.Second), 50*second)
	k.step(4 * second)
	k.want("1", true)
	k.path = first
	k.want("V", true)
	// One that doesn't fit any more is switched off.
	k.Watch(k.request(0), 50*second)
	k.step(5 * second)
	k.want("", false)
	k.Watch(keeper.Watchdog{}, 60*second)
	k.step(6 * second)
	if k.State() != nil {
		t.Errorf("state %+v although none is wanted", k.State())
	}
}

func TestTheWatchdogRunsAlthoughItsNoteCannotBeWritten(t *testing.T) {
	k := newWatchdogRig(t)
	k.renew(filepath.Join(t.TempDir(), "deleted"))
	k.Watch(k.request(5*time.Second), 30*second)
	k.step(10 * second)
	k.want("1", true)
}
