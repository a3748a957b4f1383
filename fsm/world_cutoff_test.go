package fsm

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// Worlds in which the primary is cut off, and may have been replaced (S37).

func (w *world) unplug(n *node, cut bool) {
	w.isolate(n, cut)
	w.setOffline(n, cut)
}

// At a ttl of 30 s, the old primary serves for at most a second beside its successor.
func TestAReplacedPrimaryStopsServing(t *testing.T) {
	t.Parallel()
	for _, members := range []int{2, 3, 4} {
		for seed, m := range []modes{{count: 1}, {count: 2}, {count: 1, quorum: true}} {
			t.Run(fmt.Sprintf("%d members/%d/%v", members, m.count, m.quorum), func(t *testing.T) {
				w := syncWorld(t, seed, members, m, "30s", 3*time.Second)
				old := w.primary()
				released := false
				old.set.Callbacks = []string{OnStop}
				old.take(events.ConfigChanged{Settings: old.set})
				w.stepped = func(n *node, _, _ State, _ events.Entry, d Decision) {
					for _, o := range d.Actions {
						c, calls := o.Action.(Call)
						released = released || calls && n == old && c.Role == roleDemoted
					}
				}
				w.unplug(old, true)
				if w.successor(old, 7*time.Second) == nil {
					w.fail("no takeover")
				}
				if !w.run(time.Second, func() bool { return !old.pg.writable() && released }) {
					w.fail("%s still serves, or keeps its address", old.name)
				}
				if w.run(10*time.Second, old.pg.writable) {
					w.fail("%s serves again", old.name)
				}
				w.unplug(old, false)
				w.keepsAll()
			})
		}
	}
}

// All members were cut off, so none took over.
func TestAPrimaryThatNobodyReplacedServesAgain(t *testing.T) {
	w := syncWorld(t, 1, 3, modes{count: 1}, "30s", 3*time.Second)
	old := w.primary()
	for _, n := range w.nodes {
		w.unplug(n, true)
	}
	if !w.run(4*time.Second, func() bool { return !old.pg.writable() }) {
		w.fail("%s goes on serving", old.name)
	}
	w.run(2*time.Second, nil)
	w.setOffline(old, false)
	if !w.run(3*time.Second, old.pg.writable) {
		w.fail("%s does not serve again", old.name)
	}
	w.peace()
	w.keepsAll()
}

// A primary that reaches the store, or the standbys that it needs, is left alone within its lease.
func TestWhatDoesNotCutAPrimaryOff(t *testing.T) {
	firewall := func(w *world, p *node) { // from the start, so that the primary has never heard them
		for _, n := range w.nodes {
			w.refused[[2]int{p.index, n.index}] = true
		}
		p.kill()
		p.start()
		w.expect("the adoption", func() bool { return p.s.Phase == Leading })
	}
	for name, fault := range map[string]func(*world, *node){
		"no store":               func(w *world, p *node) { w.setOffline(p, true) },
		"no standby":             func(w *world, p *node) { w.isolate(p, true) },
		"firewalls":              firewall,
		"firewalls and no store": func(w *world, p *node) { firewall(w, p); w.setOffline(p, true) },
		"nothing for 2 s": func(w *world, p *node) {
			w.unplug(p, true)
			w.after(2*time.Second, func() { w.unplug(p, false) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := syncWorld(t, 1, 3, modes{count: 1}, "30s", 3*time.Second)
			p := w.primary()
			fault(w, p)
			if w.run(12*time.Second, func() bool { return !p.pg.writable() || p.s.CutOff(w.now) }) {
				w.fail("%s is taken from its clients", p.name)
			}
		})
	}
}

// No heartbeat arrives anywhere, but the streams work. The takeover is only put off until they end too.
func TestFlowingWALIsASignOfLife(t *testing.T) {
	for i, after := range []time.Duration{2 * time.Second, 3 * time.Second} {
		t.Run(after.String(), func(t *testing.T) {
			w := syncWorld(t, i, 3, modes{count: 1, quorum: i == 1}, "30s", after)
			p, key := w.primary(), w.keys().Sync.Version
			w.muted = true
			if w.run(4*after, func() bool { return w.primary() != p || w.keys().Sync.Version != key }) {
				w.fail("the primary was replaced, or a standby dropped")
			}
			w.muted = false
			w.unplug(p, true)
			if w.successor(p, after+time.Second) == nil {
				w.fail("no takeover")
			}
		})
	}
}

// After a blackout the store may answer before the heartbeats do. That says nothing against the standbys.
func TestABlackoutCostsNoSynchronousStandby(t *testing.T) {
	for seed, m := range []modes{{count: 1}, {count: 1, quorum: true}} {
		t.Run(fmt.Sprint("quorum ", m.quorum), func(t *testing.T) {
			w := syncWorld(t, seed, 3, m, "30s", 10*time.Second)
			p, before := w.primary(), w.keys().Sync.Standbys
			changed := func() bool { return !p.pg.writable() || !slices.Equal(w.keys().Sync.Standbys, before) }
			stall := func(d time.Duration) { // the connections stay open, and nothing comes through
				w.muted = true
				w.after(d, func() { w.muted = false })
				for _, n := range w.nodes {
					n.pg.slow = w.now.Add(d)
				}
			}
			stall(7500 * time.Millisecond)
			w.setOffline(p, true)
			w.after(6*time.Second, func() { w.setOffline(p, false) })
			if w.run(15*time.Second, changed) {
				w.fail("the primary was stopped, or a standby dropped")
			}
			stall(time.Minute)
			if !w.run(5500*time.Millisecond, changed) || !p.pg.writable() {
				w.fail("the primary still waits for standbys that it alone has lost")
			}
		})
	}
}

// With two members in strict mode, the standby waits for the lease of a silent primary, but not of one that refuses it. The
// primary hears nothing in both cases, so it has to stop in both.
func TestAPrimaryCannotTellWhetherItsOnlyStrictStandbyWaits(t *testing.T) {
	for how, replaced := range map[damage]bool{dropped: false, rejected: true} {
		cut := []cutLink{{to: theStore, how: dropped}, {to: 1, how: dropped, oneWay: true}, {from: 1, how: how, oneWay: true}}
		w := cutCase{members: 2, count: 1, strict: true, links: cut, length: time.Minute}.begin(t)
		p, s := w.primary(), w.named()[0]
		w.run(18*time.Second, nil)
		if p.pg.writable() || s.pg.writable() != replaced {
			w.fail("%s: the old primary serves: %t, and the standby: %t", how, p.pg.writable(), s.pg.writable())
		}
	}
}
