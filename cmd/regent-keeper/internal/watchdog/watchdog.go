// Package watchdog makes the kernel reboot the host if the keeper freezes while its server may accept writes.
package watchdog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// Watchdog owns the watchdog device (S4). The guard sets the wanted state without ever waiting. The watchdog's
// goroutine makes the driver calls, which may block.
//
// A keepalive at time t means that the host reboots at t+timeout if everything freezes from then on. So a keepalive is
// sent only while t+timeout is not after the deadline: a frozen host then reboots before another member may promote.
// The last possible keepalive is sent too, so that a working keeper can fence before the reboot. Once no client backend
// is left, keepalives continue past the deadline, so that the shutdown can finish.
//
// The timeout that a grant asks for is an upper limit. The device gets a shorter one while the deadline is nearer than
// that: late in a lease, after a slow renewal, or on a store that grants less than the ttl. A shorter timeout lets
// a shorter stall reboot the host, so in the mode automatic it is used only to postpone a reboot.
type Watchdog struct {
	log      *slog.Logger
	open     func(keeper.Watchdog) (watchdogDevice, error)
	unproven func() bool
	note     *watchdogNote
	clock    func() events.Instant
	wake     chan struct{}

	mu         sync.Mutex // guards what follows; nothing that can block is done under it
	want       keeper.Watchdog
	until      events.Instant // the deadline
	calm       bool           // a scan since the last step found no client backend
	outcome    keeper.WatchdogState
	outcomeFor keeper.Watchdog // the request that outcome belongs to
	changed    chan struct{}   // closed and replaced whenever outcome is set

	// Owned by Run.
	device   watchdogDevice
	opened   keeper.Watchdog
	asked    time.Duration // the limit from which actual resulted; 0 until the device backs opened
	actual   time.Duration
	shortest time.Duration // the device has shown that it supports no timeout below this
	petted   events.Instant
}

// early is how long before its last possible moment a keepalive is sent.
const early = 20 * time.Millisecond

// New returns a watchdog that is off. unproven reports whether a server of an earlier keeper may still be running.
func New(log *slog.Logger, runDir string, unproven func() bool) *Watchdog {
	return &Watchdog{
		log: log, note: newWatchdogNote(runDir), unproven: unproven, clock: mono.Now,
		open:    func(w keeper.Watchdog) (watchdogDevice, error) { return openWatchdog(w, kernelCalls()) },
		wake:    make(chan struct{}, 1),
		changed: make(chan struct{}),
	}
}

// Watch sets the watchdog and the deadline that a grant asks for. A zero w means no watchdog.
func (d *Watchdog) Watch(w keeper.Watchdog, until events.Instant) {
	if w.Mode == "" {
		w = keeper.Watchdog{}
	}
	d.mu.Lock()
	wasIdle := w.Mode == "" && d.want == w
	if d.want != w {
		d.outcomeFor = keeper.Watchdog{}
	}
	d.want, d.until = w, until
	d.mu.Unlock()
	if !wasIdle {
		d.poke()
	}
}

// Release turns the watchdog off. It is called when PostgreSQL is proven dead or is disarmed.
func (d *Watchdog) Release() { d.Watch(keeper.Watchdog{}, 0) }

// NoClients records that a scan has just found no client backend.
func (d *Watchdog) NoClients() {
	d.mu.Lock()
	d.calm = true
	d.mu.Unlock()
	d.poke()
}

func (d *Watchdog) poke() {
	select {
	case d.wake <- struct{}{}:
	default:
	}
}

// State returns the watchdog's part of the status, or nil if no watchdog was requested.
func (d *Watchdog) State() *keeper.WatchdogState {
	d.mu.Lock()
	defer d.mu.Unlock()
	st := d.outcome
	if st == (keeper.WatchdogState{}) {
		return nil
	}
	return &st
}

// Refusal returns why a required watchdog does not work. It returns nil if it works, is not required, or has not been
// tried yet.
func (d *Watchdog) Refusal(w keeper.Watchdog) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if w.Mode != keeper.WatchdogRequired || d.outcomeFor != w || d.outcome.Active {
		return nil
	}
	return fmt.Errorf("the watchdog is required but doesn't work: %s", d.outcome.Problem)
}

// Await is like Refusal, but first waits until the device has been tried, at most until the given time. Fencing code
// must not call it.
func (d *Watchdog) Await(w keeper.Watchdog, until events.Instant) error {
	if w.Mode != keeper.WatchdogRequired {
		return nil
	}
	late := time.NewTimer(until.Sub(mono.Now()))
	defer late.Stop()
	for {
		d.mu.Lock()
		known, changed := d.outcomeFor == w, d.changed
		d.mu.Unlock()
		if known {
			return d.Refusal(w)
		}
		select {
		case <-changed:
		case <-late.C:
			return fmt.Errorf("the watchdog is required, and %s didn't answer in time", w.Device)
		}
	}
}

// Run is the watchdog's goroutine. When ctx ends, PostgreSQL is down.
func (d *Watchdog) Run(ctx context.Context) {
	d.inherit()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for ctx.Err() == nil {
		if next := d.step(); next > 0 {
			timer.Reset(next)
		} else {
			timer.Stop()
		}
		select {
		case <-ctx.Done():
		case <-d.wake:
		case <-timer.C:
		}
	}
	if d.device == nil {
		return
	}
	if err := d.device.stop(); err != nil {
		d.log.Error("the host will reboot unless another process keeps the watchdog alive", "within", d.actual, "err", err)
		_ = d.device.pet() // delay the reboot as long as possible
	}
}

// inherit takes over a device that a killed keeper left running.
func (d *Watchdog) inherit() {
	w, left := d.note.read()
	if !left {
		return
	}
	d.log.Warn("an earlier keeper left the watchdog running", "device", w.Device)
	d.opened = w
}

// step does what is due and returns the delay until the next step. 0 means to wait for a wake-up.
func (d *Watchdog) step() time.Duration {
	now := d.clock()
	d.mu.Lock()
	want, until, calm := d.want, d.until, d.calm
	d.calm = false
	d.mu.Unlock()
	if want.Mode == "" {
		return d.idle(now)
	}
	if d.opened.Device != "" && d.opened.Device != want.Device {
		if err := d.turnOff(); err != nil {
			d.log.Error("the watchdog could not be turned off; the host may reboot", "err", err)
			if d.device != nil {
				_ = d.device.abandon() // the device keeps running either way
			}
			d.device, d.opened = nil, keeper.Watchdog{}
		}
	}
	if d.device == nil || d.opened != want || d.asked == 0 {
		err := d.activate(want, until, now)
		if err != nil && d.device != nil {
			if stopErr := d.turnOff(); stopErr != nil {
				err = fmt.Errorf("%w; also, it can't be turned off: %w", err, stopErr)
				d.petNow(now)
			}
		}
		if err != nil {
			d.report(want, keeper.WatchdogState{Problem: err.Error()})
			return 0 // the next grant tries again
		}
		now = d.clock() // the driver call may have been slow
	}
	next := d.keepAlive(now, until, calm)
	d.report(want, keeper.WatchdogState{Active: true, Timeout: d.actual})
	return next
}

// keepAlive sends a keepalive if one is allowed, and returns the delay until the next one.
func (d *Watchdog) keepAlive(now, until events.Instant, calm bool) time.Duration {
	limit, left := fitting(d.opened, until.Sub(now)), until.Sub(now)
	if calm {
		limit, left = d.opened.Timeout, math.MaxInt64
	}
	// The timeout is changed in two cases. A renewal allows a longer one again. Or the last keepalive was missed, and the current
	// timeout no longer fits before the deadline: without a shorter one, the host would reboot before the keeper can fence.
	reboot := d.petted.Add(d.actual)
	lastSent := until.Add(-early) <= reboot && reboot <= until
	retime := (limit > d.asked || d.actual > left && !lastSent) && limit >= max(d.shortest, time.Second)
	if d.opened.Mode == keeper.WatchdogAutomatic && now.Add(limit) < reboot {
		retime = false // the new timeout would bring the reboot forward, which only the mode required may do
	}
	if retime {
		if err := d.setTimeout(limit, left); err != nil {
			d.log.Warn("the watchdog's timeout cannot follow the lease", "err", err)
		}
		now = d.clock()
	}
	// A keepalive after last would let a frozen host outlive its deadline. That is safe only if no client backend is left.
	last := until.Add(-d.actual)
	if now <= last || calm && (retime || now.Sub(d.petted) > d.actual/4) {
		d.petNow(now)
	}
	next := min(d.actual/4, last.Add(-early).Sub(now))
	return max(next, 0)
}

// fitting returns the longest timeout that w allows and that ends within left. Devices count whole seconds.
func fitting(w keeper.Watchdog, left time.Duration) time.Duration {
	return min(w.Timeout, (left - early).Truncate(time.Second))
}

// setTimeout asks for a timeout of limit, and then for shorter ones until the result ends within left. A device refuses
// what is above its maximum, and may round up. Each request that it accepts counts as a keepalive.
func (d *Watchdog) setTimeout(limit, left time.Duration) (err error) {
	d.asked = limit
	for ask := limit; ask >= time.Second; ask = (ask * 3 / 4).Truncate(time.Second) {
		now := d.clock()
		var actual time.Duration
		if actual, err = d.device.setTimeout(ask); err != nil {
			if d.opened.Mode == keeper.WatchdogAutomatic {
				return err
			}
			continue
		}
		d.actual, d.petted = actual, now
		if actual <= left {
			return nil
		}
		err = fmt.Errorf("the shortest timeout of %s is %s, which would outlast the lease: raise ttl", d.opened.Device, actual)
	}
	if d.actual > left {
		d.shortest = limit + time.Second
	}
	return err
}

// activate opens the device if it isn't open and sets its timeout. After an error it
// may be open.
func (d *Watchdog) activate(want keeper.Watchdog, until, now events.Instant) error {
	if _, err := os.Stat(want.Device); d.device == nil && errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("open the device: %w", err)
	}
	if err := want.Risky(until.Sub(now) - early); err != nil {
		return err
	}
	limit := fitting(want, until.Sub(now))
	if limit < time.Second {
		return errors.New("the lease is too short for a watchdog device, which needs at least a second: raise ttl")
	}
	if d.device == nil {
		// Write the note first: a keeper that is killed after the open leaves the device running.
		if err := d.note.write(want); err != nil {
			d.log.Warn("if this keeper is killed, the watchdog will reboot the host", "err", err)
		}
		device, err := d.open(want)
		if err != nil {
			d.note.remove(d.log)
			return err
		}
		d.device = device
	}
	d.opened, d.actual, d.shortest = want, limit, 0
	if err := d.setTimeout(limit, until.Sub(now)); err != nil {
		d.asked = 0
		return err
	}
	d.log.Info("watchdog activated", "device", want.Device, "timeout", d.actual)
	return nil
}

// idle is the step when no grant asks for a watchdog. PostgreSQL is then proven dead or may run without a deadline, so
// the device is turned off. A device that cannot be turned off gets keepalives, so that it does not reboot the host.
func (d *Watchdog) idle(now events.Instant) time.Duration {
	const again = 200 * time.Millisecond
	if d.device == nil && d.opened.Device == "" {
		d.report(keeper.Watchdog{}, keeper.WatchdogState{})
		return 0
	}
	if d.device == nil && d.unproven() {
		return again
	}
	err := d.turnOff()
	switch {
	case err == nil:
	case d.device == nil:
		d.log.Error("cannot open the watchdog that an earlier keeper left running; the host may reboot", "err", err)
		d.report(keeper.Watchdog{}, keeper.WatchdogState{Device: d.opened.Device, Problem: err.Error()})
		return time.Second
	default:
		d.petNow(now)
		d.report(keeper.Watchdog{}, keeper.WatchdogState{
			Device: d.opened.Device, Active: true, Timeout: d.actual, Problem: err.Error(),
		})
		return d.actual / 4
	}
	d.report(keeper.Watchdog{}, keeper.WatchdogState{})
	return 0
}

// petNow sends a keepalive.
func (d *Watchdog) petNow(now events.Instant) {
	if err := d.device.pet(); err != nil {
		d.log.Error("watchdog keepalive failed; the host will reboot", "err", err)
	}
	d.petted = now
}

// turnOff turns the device off. If an earlier keeper left it running, it opens it first. After an error the device
// stays open, if it could be opened.
func (d *Watchdog) turnOff() error {
	if d.device == nil {
		device, err := d.open(d.opened)
		if err != nil {
			return err
		}
		d.device, d.actual = device, max(d.opened.Timeout, time.Second)
	}
	if err := d.device.stop(); err != nil {
		return err
	}
	d.log.Info("watchdog switched off", "device", d.opened.Device)
	d.note.remove(d.log)
	d.device, d.opened = nil, keeper.Watchdog{}
	return nil
}

// report publishes the outcome of a request.
func (d *Watchdog) report(of keeper.Watchdog, st keeper.WatchdogState) {
	if of.Mode != "" {
		st.Mode, st.Device = of.Mode, of.Device
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if st.Problem != "" && st.Problem != d.outcome.Problem {
		level := slog.LevelWarn
		if _, err := os.Stat(st.Device); errors.Is(err, os.ErrNotExist) && st.Mode != keeper.WatchdogRequired {
			level = slog.LevelInfo // most hosts have none, and it is not required
		}
		d.log.Log(context.Background(), level, "watchdog", "device", st.Device, "active", st.Active, "problem", st.Problem)
	}
	d.outcome, d.outcomeFor = st, of
	close(d.changed)
	d.changed = make(chan struct{})
}
