package fsm

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// tell plays the calls of a leader to the former ones.
func (n *node) tell() {
	if !n.up || n.frozen || time.Duration(n.w.now)%events.PulseEvery != 0 {
		return
	}
	for _, d := range n.s.Tells() {
		if o := n.w.node(d.Leader.Name); o.up && !o.frozen && o.s.holdsLock() && !n.w.apart(n, o) && !n.w.muted && !o.trusting {
			o.take(events.LeaseLost{Cause: events.LossTaken, By: n.name, Lease: d.Leader.Lease, Version: d.Leader.Version})
		}
	}
}

// suspend pauses a virtual machine. The world has one clock, so for one that stood still, all its instants move on instead.
// What was on its way to the machine is lost, and its watch stays dead.
func (n *node) suspend() (resume func()) {
	began := n.w.now
	n.frozen = true
	return func() {
		postpone(reflect.ValueOf(&n.s).Elem(), n.w.now.Sub(began))
		postpone(reflect.ValueOf(&n.pg.armed).Elem(), n.w.now.Sub(began))
		n.frozen, n.missed, n.looking, n.s.Flight, n.deaf = false, nil, 0, nil, n.w.now.Add(5*time.Second)
		n.pg.rogue = n.w.now // the world gives it 0.7 s beside the new primary
		n.carryOut(Ordered{Action: n.s.Timer})
	}
}

func postpone(v reflect.Value, d time.Duration) {
	switch {
	case v.Type() == reflect.TypeFor[events.Instant]() && v.Int() != 0:
		v.SetInt(v.Int() + int64(d))
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			postpone(field, d)
		}
	}
}

func TestAPrimaryWhoseClockStoodStillStopsWhenItResumes(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"asynchronous", "synchronous", "failsafe"} {
		for seed, meanwhile := range []string{"nothing", "it loses the store", "the successor's agent restarts", "a switchover"} {
			t.Run(fmt.Sprint(mode, ", ", meanwhile), func(t *testing.T) {
				w := worldInMode(t, seed, mode)
				old := w.primary()
				resume := old.suspend()
				w.expect("a successor", func() bool { return w.primary() != nil })
				w.run(3*time.Second, nil)
				successor := w.primary()
				switch meanwhile {
				case "it loses the store":
					w.setOffline(old, true)
				case "the successor's agent restarts":
					successor.kill()
					successor.start()
				case "a switchover":
					third := w.third(old, successor)
					successor.take(events.SwitchoverRequested{ID: "r", From: successor.name, To: third.name})
					w.expect("the switchover", third.pg.writable)
				}
				w.run(2*time.Second, nil)
				next := w.primary()
				resume()
				if !old.s.Serves(w.now) {
					w.fail("its lease does not look valid")
				}
				w.run(400*time.Millisecond, nil)
				if old.pg.writable() {
					w.fail("it still accepts writes")
				}
				w.setOffline(old, false)
				w.expect("the end of the calls", func() bool { return w.healthy() && len(next.s.Tells()) == 0 })
				if w.primary() != next {
					w.fail("the successor was replaced")
				}
			})
		}
	}
}

func TestNewsOfAnotherLeadershipStopsNoPrimary(t *testing.T) {
	t.Parallel()
	w := worldInMode(t, 1, "asynchronous")
	p := w.primary()
	l, pid := p.s.leader(), p.pg.pid
	for _, ev := range []events.LeaseLost{
		{Lease: l.Lease, Version: l.Version - 1}, {Lease: l.Lease, Version: l.Version + 1}, {Lease: "another", Version: l.Version},
	} {
		ev.Cause, ev.By = events.LossTaken, "pg09"
		told := w.now
		p.take(ev)
		w.run(200*time.Millisecond, nil)
		if p.pg.pid != pid || p.s.Store.Read < told {
			w.fail("after %+v, the primary was stopped or the store was not read", ev)
		}
	}
}

// worldInMode is a healthy cluster of three with a ttl of 10 s, and without early failovers.
func worldInMode(t *testing.T, seed int, mode string) *world {
	if mode == "synchronous" {
		return syncWorld(t, seed, 3, modes{}, "10s", 0)
	}
	a := args{"ttl": "10s"}
	if mode == "failsafe" {
		a["failsafe_mode"] = ""
	}
	w := newWorld(t, uint64(seed), 3, a)
	w.calm = true
	w.expect("a healthy cluster", w.healthy)
	w.run(2*time.Second, nil)
	return w
}
