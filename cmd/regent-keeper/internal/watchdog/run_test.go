package watchdog

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// troubled is a countdown with the faults of real devices.
type troubled struct {
	countdown
	mu                 sync.Mutex // orders a test's look before a keepalive that only the time causes
	clock              func() events.Instant
	stuck              bool          // it can't be turned off
	delay              time.Duration // of setTimeout's answer
	requests, abandons int
}

func (k *watchdogRig) useTroubled(grain time.Duration) *troubled {
	d := &troubled{now: &k.now, longest: time.Hour, grain: grain, clock: func() events.Instant { return k.clock() }}
	k.open = func(keeper.Watchdog) (watchdogDevice, error) { k.opened++; return d, nil }
	return d
}

func (d *troubled) setTimeout(want time.Duration) (time.Duration, error) {
	d.requests++
	*d.now = d.clock()
	defer func() { *d.now = d.now.Add(d.delay) }()
	return d.countdown.setTimeout(want)
}

func (d *troubled) pet() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	*d.now = d.clock()
	return d.countdown.pet()
}

func (d *troubled) abandon() error { d.abandons++; return nil }

func (d *troubled) stop() error {
	if d.stuck {
		return unix.EBUSY
	}
	return d.countdown.stop()
}

func (d *troubled) reboots(t *testing.T, when string, want events.Instant) {
	t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.reboot != want {
		t.Errorf("%s: the host reboots at %s, want %s", when, time.Duration(d.reboot), time.Duration(want))
	}
}

const lastMoment = events.Instant(20 * time.Millisecond)

func TestTheGoroutineActsOnEachRequestAndKeepsTheHostAlive(t *testing.T) {
	for _, stuck := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			k, began := newWatchdogRig(t), time.Now()
			d, w := k.useTroubled(time.Second), k.request(8*time.Second)
			k.clock = func() events.Instant { return events.Instant(time.Since(began)) }
			after := func(wait time.Duration, when string, want events.Instant) {
				t.Helper()
				time.Sleep(wait)
				synctest.Wait()
				d.reboots(t, when, want)
			}
			d.reboot = 5 * second
			if err := k.note.write(w); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			go k.Run(ctx)
			after(0, "a killed keeper has left it running", 0)
			k.Watch(w, 100*second)
			after(0, "the first grant", 8*second)
			after(50*time.Second, "it keeps the host alive", 58*second)
			after(49*time.Second, "up to the deadline", 100*second-lastMoment)
			k.Watch(w, 200*second)
			after(0, "a renewal", 107*second)
			after(100*time.Second, "the next deadline", 200*second-lastMoment)
			k.NoClients()
			after(0, "a shutdown without clients", 207*second)
			k.Release()
			after(0, "the server is down", 0)
			k.Watch(w, 300*second)
			after(time.Second, "the next server", 207*second)
			d.stuck = stuck
			cancel()
			after(0, "the keeper exits", map[bool]events.Instant{true: 208 * second}[stuck])
		})
	}
}

func TestOnlyARequiredDeviceIsAwaitedAndOnlyUntilTheFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, began := newWatchdogRig(t), time.Now()
		w := k.request(5 * time.Second)
		k.Watch(w, 30*second)
		k.step(second)
		k.Release() // the result so far was for the last server
		k.Watch(w, 30*second)
		if err := k.Await(w, mono.Now().Add(time.Hour)); err == nil || time.Since(began) > time.Hour || time.Since(began) < time.Minute {
			t.Errorf("after %s: %v", time.Since(began), err)
		}
		w.Mode = keeper.WatchdogAutomatic
		if err := k.Await(w, 0); err != nil {
			t.Error(err)
		}
	})
}

func TestAFailureIsRefusedAlsoAfterARenewal(t *testing.T) {
	k := newWatchdogRig(t)
	w := k.request(0)
	k.Watch(w, 30*second)
	k.step(second)
	k.Watch(w, 40*second)
	if k.Refusal(w) == nil || k.State().Device != w.Device {
		t.Errorf("state %+v", k.State())
	}
}

func TestASlowDriverGetsNoKeepaliveAfterTheLastMoment(t *testing.T) {
	k := newWatchdogRig(t)
	d, w := k.useTroubled(time.Second), k.request(25*time.Second)
	d.delay = 5 * time.Second
	k.Watch(w, 30*second)
	k.step(second)
	if d.reboot > 30*second {
		t.Errorf("after its activation the host reboots at %s", time.Duration(d.reboot))
	}
	k.Watch(w, 20*second)
	k.step(12 * second)
	d.reboots(t, "with a shorter lease", 19*second)
}

// Each request for a timeout is a keepalive, and would move the reboot further past the deadline.
func TestATimeoutThatTheDeviceLacksIsNotAskedForAgain(t *testing.T) {
	k := newWatchdogRig(t)
	d, w := k.useTroubled(8*time.Second), k.request(8*time.Second)
	k.Watch(w, 30*second)
	k.step(second)
	k.Watch(w, 10*second)
	k.step(4 * second)
	k.step(5 * second)
	d.reboots(t, "a lease that is too short", 12*second)
	k.Release()
	k.step(6 * second)
	d.grain = time.Second
	k.Watch(w, 30*second)
	k.step(7 * second)
	k.Watch(w, 10*second)
	k.step(8 * second)
	d.reboots(t, "another device", 9*second)
	k.Watch(w, 8*second+second/2)
	asked := k.asked
	k.step(8 * second)
	if k.asked != asked {
		t.Errorf("it has asked for a timeout of %s", k.asked)
	}
}

func TestAfterTheLastKeepaliveTheTimeoutStays(t *testing.T) {
	k := newWatchdogRig(t)
	d := k.useTroubled(time.Second)
	k.Watch(k.request(8*time.Second), 30*second)
	for _, now := range []events.Instant{second, 22*second - lastMoment, 23*second + second/2} {
		k.step(now)
	}
	d.reboots(t, "a keeper that fences", 30*second-lastMoment)
}

func TestTheAutomaticModeShortensItsTimeoutOnlyToPostponeAReboot(t *testing.T) {
	k := newWatchdogRig(t)
	d, w := k.useTroubled(time.Second), k.request(25*time.Second)
	w.Mode = keeper.WatchdogAutomatic
	k.Watch(w, 102*second)
	k.step(100 * second)
	d.reboots(t, "late in a lease", 0)
	k.Watch(w, 130*second)
	k.step(101 * second)
	k.step(110*second + second/2)
	d.reboots(t, "the last keepalive was missed", 129*second+second/2)
}

func TestADeviceThatCannotBeTurnedOffIsKeptAlive(t *testing.T) {
	k := newWatchdogRig(t)
	d, w := k.useTroubled(40*time.Second), k.request(8*time.Second)
	d.stuck = true
	for _, now := range []events.Instant{80 * second, 81 * second} {
		k.Watch(w, 100*second)
		k.step(now)
		if err := k.Refusal(w); err == nil || !strings.Contains(err.Error(), "can't be turned off") {
			t.Errorf("a device whose timeout outlasts the lease: %v", err)
		}
	}
	d.longest = 0
	k.step(82 * second)
	d.reboots(t, "it takes no timeout at all", 122*second)
	d.longest, w.Device = time.Hour, os.DevNull
	k.Watch(w, 200*second)
	k.step(83 * second)
	if k.opened != 2 || d.abandons != 1 || k.Refusal(w) != nil {
		t.Errorf("for another device: %d openings, %d closed, %+v", k.opened, d.abandons, k.State())
	}
	k.Release()
	k.unproven = true // that is only about a device of an earlier keeper
	k.step(300 * second)
	d.reboots(t, "the server is down", 340*second)
	if want := (keeper.WatchdogState{Device: w.Device, Active: true, Timeout: 40 * time.Second,
		Problem: unix.EBUSY.Error()}); *k.State() != want {
		t.Errorf("state %+v", k.State())
	}
}

func TestAKilledKeepersDeviceIsTriedUntilItOpens(t *testing.T) {
	for timeout, every := range map[time.Duration]time.Duration{8 * time.Second: 2 * time.Second, 0: 250 * time.Millisecond} {
		k := newWatchdogRig(t)
		if err := k.note.write(k.request(timeout)); err != nil || k.note.boot != mono.BootID() {
			t.Fatal(err, k.note.boot)
		}
		k.renew(filepath.Dir(k.path))
		k.open = func(keeper.Watchdog) (watchdogDevice, error) { return nil, errors.New("busy") }
		if next := k.step(second); next != time.Second || *k.State() != (keeper.WatchdogState{Device: k.path, Problem: "busy"}) {
			t.Errorf("it tries again after %s: %+v", next, k.State())
		}
		d := k.useTroubled(time.Second)
		d.stuck = true
		if next := k.step(2 * second); next != every {
			t.Errorf("with a timeout of %s, the next keepalive is in %s", timeout, next)
		}
		d.stuck = false
		k.step(3 * second)
		k.step(4 * second)
		if k.opened != 1 {
			t.Errorf("it was opened %d times", k.opened)
		}
	}
}
