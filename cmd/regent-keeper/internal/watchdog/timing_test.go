package watchdog

import (
	"fmt"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// countdown is a device that knows when it would reboot the host.
type countdown struct {
	now            *events.Instant
	longest, grain time.Duration // it refuses a longer timeout, and rounds up to a multiple of grain
	timeout        time.Duration
	reboot         events.Instant
}

func (c *countdown) setTimeout(want time.Duration) (time.Duration, error) {
	if want > c.longest {
		return 0, unix.EINVAL
	}
	c.timeout = (want + c.grain - 1).Truncate(c.grain)
	return c.timeout, c.pet()
}

func (c *countdown) pet() error     { c.reboot = c.now.Add(c.timeout); return nil }
func (c *countdown) stop() error    { c.reboot = 0; return nil }
func (c *countdown) abandon() error { return nil }

func (k *watchdogRig) use(c countdown) *countdown {
	c.now = &k.now
	k.open = func(keeper.Watchdog) (watchdogDevice, error) { return &c, nil }
	return &c
}

// Grants arrive at once or late in their lease, and then no more. The device is active from the first one on. It never
// reboots the host after the deadline, nor before the keeper has had its turn to fence.
func TestAWorkingDeviceFitsEveryLease(t *testing.T) {
	const s = time.Second
	k := newWatchdogRig(t)
	for _, store := range [][2]time.Duration{{5 * s, 5 * s}, {10 * s, 10 * s}, {30 * s, 30 * s}, {30 * s, 15 * s}, {120 * s, 60 * s}} {
		ttl, lease := store[0], store[1]
		for _, margin := range []time.Duration{-s, 0, s, 5 * s, 1000 * s} {
			for _, age := range []time.Duration{0, lease / 5, lease / 2} {
				for _, device := range []countdown{{longest: time.Hour, grain: s}, {longest: 16 * s, grain: 2 * s}} {
					if err := k.lead(k.use(device), k.request(keeper.WatchdogRequired.Timeout(ttl, margin)), lease, age); err != nil {
						t.Errorf("ttl %s, lease %s, margin %s, grants of age %s, grain %s: %v", ttl, lease, margin, age, device.grain, err)
					}
					k.Release()
					k.step(k.now)
				}
			}
		}
	}
}

// lead plays ten grants, and the time until the last stage of the fence.
func (k *watchdogRig) lead(c *countdown, w keeper.Watchdog, lease, age time.Duration) error {
	for grant := range 10 {
		until, end := k.now.Add(events.Belief(lease)-age), k.now.Add(lease/4)
		if grant == 9 {
			end = until.Add(-events.StopBudget(lease) / 8)
		}
		k.Watch(w, until)
		for k.now < end {
			if next := k.step(k.now); next > 0 {
				k.now = min(end, k.now.Add(next))
			} else {
				k.now = end
			}
			if err := k.Refusal(w); err != nil {
				return err
			}
			if c.reboot > until || c.reboot <= k.now {
				return fmt.Errorf("grant %d: the host reboots %s after the deadline", grant, c.reboot.Sub(until))
			}
		}
	}
	return nil
}

func TestTheTimeoutFollowsTheDeadline(t *testing.T) {
	k := newWatchdogRig(t)
	c, w := k.use(countdown{longest: time.Hour, grain: time.Second}), k.request(25*time.Second)
	reboots := func(what string, now, want events.Instant) {
		t.Helper()
		k.step(now)
		if c.reboot != want {
			t.Errorf("%s: the host reboots at %s, want %s", what, time.Duration(c.reboot), time.Duration(want))
		}
	}
	k.Watch(w, 30*second)
	reboots("at first", second, 26*second)
	reboots("the last keepalive was missed", 5*second+second/2, 29*second+second/2)
	k.Watch(w, 40*second)
	reboots("a renewal restores the timeout", 11*second, 36*second)
	k.Watch(w, 15*second+second/2)
	reboots("a shorter lease", 12*second, 15*second)
	k.NoClients()
	reboots("a shutdown without clients", 14*second, 39*second)
}

func TestTheAutomaticModeNeverRebootsSoonerThanItsTimeout(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct{ timeout, left, longest, want time.Duration }{
		"the defaults":    {25 * s, 29 * s, time.Hour, 25 * s},
		"a ttl of 10 s":   {5 * s, 9 * s, time.Hour, 5 * s},
		"a ttl of 9 s":    {4 * s, 8 * s, time.Hour, 4 * s},
		"a ttl of 5 s":    {keeper.WatchdogAutomatic.Timeout(5*s, 5*s), 4 * s, time.Hour, 0},
		"late in a lease": {25 * s, 2 * s, time.Hour, 0},
		"Consul":          {25 * s, 14 * s, time.Hour, 0},
		"a small device":  {25 * s, 29 * s, 2 * s, 0},
	} {
		k := newWatchdogRig(t)
		device, w := k.use(countdown{longest: c.longest, grain: s}), k.request(c.timeout)
		w.Mode = keeper.WatchdogAutomatic
		k.Watch(w, second.Add(c.left))
		k.step(second)
		if k.State().Timeout != c.want || (device.reboot == 0) != (c.want == 0) {
			t.Errorf("%s: %+v, want a timeout of %s", name, k.State(), c.want)
		}
		for now := second; now < second.Add(c.left); now = now.Add(s * 7 / 10) { // a starved keeper misses its last keepalive
			before := device.reboot
			k.step(now)
			if device.reboot < before || device.reboot > second.Add(c.left) {
				t.Errorf("%s: the reboot moved from %s to %s", name, time.Duration(before), time.Duration(device.reboot))
			}
		}
	}
}

// A restart may release the device and ask for it again before the watchdog's goroutine runs.
func TestAQuickRestartFindsTheDeviceActive(t *testing.T) {
	k := newWatchdogRig(t)
	w := k.request(5 * time.Second)
	k.Watch(w, 30*second)
	k.step(second)
	k.Release()
	k.Watch(w, 30*second)
	k.step(2 * second)
	if err := k.Await(w, 0); err != nil {
		t.Error(err)
	}
}
