package fsm

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

// Worlds with early takeovers in failsafe mode (ADR 0044).

const (
	ruleTimeline brokenRule = "the data is compared with the timeline of the primary that asks"
	ruleDeposed  brokenRule = "a successor promises the deposed leader nothing"
	ruleInFlight brokenRule = "no promise while a takeover may arrive"
	ruleBound    brokenRule = "a promise rules out a takeover and a vote"
	ruleSilence  brokenRule = "silence alone stops no primary"
	ruleDropped  brokenRule = "the deposed leader leaves the failsafe key at once"
	ruleVoted    brokenRule = "a voter lets the lease end"
)

// asked delivers a request for a promise, and hides from the member what the broken rule needs.
func (n *node) asked(ev events.FailsafeAsked) {
	switch n.w.without {
	case ruleTimeline:
		ev.Timeline = 0
	case ruleDeposed:
		ev.Timeline, n.s.Failsafe.Deposed = 0, ""
	case ruleInFlight:
		n.s.Takeover.Sent = nil
	case ruleVoted:
		n.s.Settings.TakeoverInFailsafe = false
	}
	n.take(ev)
	if n.w.without == ruleBound {
		n.s.Failsafe.EndPromise()
	}
}

func (n *node) allowTakeovers(on bool) {
	n.set.TakeoverInFailsafe = on
	if n.up {
		n.later(0, func() { n.take(events.ConfigChanged{Settings: n.set}) })
	}
}

// bothModes is a healthy cluster in synchronous and failsafe mode, whose members have run for a ttl.
func bothModes(t testing.TB, seed, members int, m modes, ttl string) *world {
	w := syncWorld(t, seed, members, m, ttl, 2*time.Second)
	for _, n := range w.nodes {
		n.set.Failsafe = true
		n.allowTakeovers(true)
	}
	pace := w.pace
	w.pace = 100 * time.Millisecond
	w.run(w.nodes[0].set.TTL, nil)
	w.pace = pace
	if len(w.keys().Failsafe.Members) != members {
		w.fail("the failsafe key does not name all members")
	}
	return w
}

// replace isolates a primary that notices nothing, and returns its successor.
func (w *world) replace(old *node) *node {
	old.trusting = true
	w.unplug(old, true)
	next := w.successor(old, 5*time.Second)
	if next == nil {
		w.fail("no successor")
	}
	return next
}

// backOnPromises is backToAFreeKey with a successor that starts again without the store, and is asked for a promise.
func backOnPromises(meanwhile func(old, next *node)) func(*world, *node) {
	return func(w *world, old *node) {
		next := w.replace(old)
		w.synchronous(false)
		w.run(time.Second, nil)
		next.off = true
		next.take(events.ShutdownRequested{By: "SIGTERM"})
		w.run(16*time.Second, func() bool { return !next.up })
		meanwhile(old, next)
		w.setOffline(next, true)
		next.off = false
		next.start()
		w.isolate(old, false)
		w.run(25*time.Second, func() bool { return old.s.leadsOnPromises() })
		acked, pid := old.pg.acked, old.pg.pid
		w.setOffline(old, false)
		if w.run(5*time.Second, func() bool { return old.pg.pid == pid && old.pg.acked > acked }) {
			w.fail("the deposed leader acknowledges again")
		}
	}
}

// arrivesAfterAPromise delays a takeover while its sender is asked.
func arrivesAfterAPromise(w *world, old *node) {
	sender := w.onItsWay(old)
	w.setOffline(sender, true)
	w.run(5*time.Second, nil)
	sender.s.Failsafe.Landing = 0 // as after a delay of more than a ttl
	w.run(12*time.Second, nil)
	w.store.Deliver()
	if w.keys().Leader.Name != sender.name {
		w.fail("the takeover does not arrive")
	}
	if old.s.leadsOnPromises() {
		w.fail("the deposed leader has promises")
	}
}

// blip isolates the primary for longer than a takeover takes. It must commit again afterwards.
func (w *world) blip(p *node) {
	w.isolate(p, true)
	w.run(5*time.Second, nil)
	if p.s.leadsOnPromises() && p.s.CutOff(w.now) {
		w.fail("balancers drop a primary that has all promises")
	}
	w.isolate(p, false)
	if !w.run(5*time.Second, w.commitsAfterNow()) || !p.pg.writable() || len(w.seized) > 0 {
		w.fail("the primary does not go on")
	}
}

func blipUnderPromises(w *world, p *node) {
	w.setOffline(p, true)
	w.expect("promises", func() bool { return p.s.leadsOnPromises() })
	w.blip(p)
}

func blipInAnOutage(after time.Duration) func(*world, *node) {
	return func(w *world, p *node) {
		w.outage(2 * time.Minute)
		w.run(after, nil)
		p.s.Settings.Failsafe = w.without != ruleSilence
		w.after(5*time.Second, func() { p.s.Settings.Failsafe = true })
		w.blip(p)
	}
}

func outageAfterATakeover(w *world, old *node) {
	if w.without == ruleDropped { // a leader that has promises leaves the key alone
		w.stepped = func(n *node, _, _ State, _ events.Entry, _ Decision) {
			n.s.Failsafe.Until = w.now.Add(time.Millisecond * 500)
		}
	}
	next := w.replace(old)
	w.run(2*time.Second, nil)
	w.stepped = nil
	w.outage(time.Minute)
	if w.run(35*time.Second, func() bool { return !next.pg.writable() }) {
		w.fail("the primary does not go on")
	}
}

// votesInVain has standbys vote that may not take over yet. The primary comes back, but not to the store.
func votesInVain(w *world, p *node) {
	for _, n := range w.named() {
		n.s.Failsafe.Started = w.now
	}
	w.unplug(p, true)
	w.run(4*time.Second, nil)
	w.isolate(p, false)
	if !w.run(40*time.Second, w.commitsAfterNow()) {
		w.fail("commits hang")
	}
}

// Each story ends well, and badly in a world without the rule.
func TestEachRuleOfATakeoverInFailsafeModeIsNeeded(t *testing.T) {
	t.Parallel()
	const two, stops = "acknowledges", "does not go on"
	for name, c := range map[string]struct {
		rule   brokenRule
		quorum bool
		story  func(*world, *node)
		bad    string
	}{
		"the successor restarts": {ruleDeposed, false, backOnPromises(func(_, _ *node) {}), two},
		"it reboots":             {ruleTimeline, false, backOnPromises(func(_, next *node) { next.boots++ }), two},
		"it loses data and journal": {ruleTimeline, false, backOnPromises(func(_, next *node) {
			next.s, next.pg = State{}, &server{node: next}
		}), two},
		"the setting is turned off": {ruleTimeline, false, backOnPromises(func(old, next *node) {
			next.boots++
			old.allowTakeovers(false)
			next.allowTakeovers(false)
		}), two},
		"the key leaves the sender out": {ruleGuard + dcs.KeyFailsafe, false, lateAfter(func(w *world, old *node) {
			w.write(dcs.Put(dcs.KeyFailsafe, dcs.EncodeFailsafe(map[events.NodeName]string{old.name: old.set.APIURL})))
		}), "was taken"},
		"a late takeover":            {ruleInFlight, false, arrivesAfterAPromise, "has promises"},
		"a blip under promises":      {ruleBound, false, blipUnderPromises, "against its promise"},
		"the same with a quorum":     {ruleBound, true, blipUnderPromises, "against its promise"},
		"a blip early in an outage":  {ruleSilence, false, blipInAnOutage(time.Second), stops},
		"a blip late in an outage":   {ruleSilence, true, blipInAnOutage(35 * time.Second), stops},
		"an outage after a takeover": {ruleDropped, false, outageAfterATakeover, stops},
		"votes in vain":              {ruleVoted, true, votesInVain, "commits hang"},
	} {
		if testing.Short() && name != "it reboots" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			m := modes{quorum: c.quorum}
			play := func(t testing.TB) {
				w := bothModes(t, 1, map[bool]int{true: 3, false: 2}[c.quorum], m, "30s")
				c.story(w, w.primary())
			}
			play(t)
			m.without = c.rule
			if got := failureOf(t, play); !strings.Contains(got, c.bad) {
				t.Errorf("without the rule %q the story ends with %q, not with %q", c.rule, got, c.bad)
			}
		})
	}
}

// The leader's lease is ended early, as when its Consul agent leaves, and the leader can't learn of that.
func TestCommitsResumeWhenALeaderWithoutTheStoreLosesItsKeyEarly(t *testing.T) {
	t.Parallel()
	for name, mayRace := range map[string]bool{"the standbys ask the primary": true, "they can't, and vote": false} {
		t.Run(name, func(t *testing.T) {
			w := bothModes(t, 1, 3, modes{count: 1, quorum: true}, "8s")
			p, standbys := w.primary(), w.named()
			if !mayRace {
				for _, n := range standbys {
					n.s.Failsafe.Started = w.now
				}
			}
			w.setOffline(p, true)
			if err := standbys[0].client.Revoke(t.Context(), p.s.Lease.ID); err != nil {
				t.Fatal(err)
			}
			w.run(time.Second, nil)
			if !w.run(20*time.Second, w.commitsAfterNow()) {
				w.fail("commits hang")
			}
			if p.pg.writable() != mayRace {
				w.fail("the primary goes on: %t", p.pg.writable())
			}
		})
	}
}

// A silent primary is replaced when the standby has said that it would be.
func TestWhenALeaderInFailsafeModeIsTakenOverFrom(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		before func(w *world, standby *node)
		after  time.Duration // 0: when its lease ends
	}{
		"all have the setting": {func(*world, *node) {}, 2 * time.Second},
		"the leader lacks it":  {func(w *world, _ *node) { w.primary().allowTakeovers(false) }, 0},
		"the standby lacks it": {func(_ *world, n *node) { n.allowTakeovers(false) }, 0},
		"after a promise":      {func(w *world, n *node) { n.s.Failsafe.Give(w.primary().name, w.now, 7*time.Second) }, 6 * time.Second},
		"after a reboot":       {func(w *world, n *node) { n.s.Failsafe.Started = w.now.Add(-23 * time.Second) }, 6 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			w := bothModes(t, 1, 3, modes{count: 1}, "30s")
			old, standby := w.primary(), w.named()[0]
			c.before(w, standby)
			w.run(time.Second, nil)
			standby.take(events.Tick{})
			if said, _ := standby.s.TakeoverWaits(); said != c.after {
				w.fail("the forecast is %s", said)
			}
			w.unplug(old, true)
			if w.successor(old, cmp.Or(c.after, 10*time.Second)-events.PulseEvery) != nil {
				w.fail("taken over too soon")
			}
			if c.after != 0 && w.successor(old, time.Second) == nil {
				w.fail("not taken over in time")
			}
			w.run(events.PulseLate, nil)
			if c.after != 0 && !old.s.CutOff(w.now) {
				w.fail("balancers still send clients to %s", old.name)
			}
		})
	}
}

func TestNothingAcknowledgedIsLostInTakeoversInFailsafeMode(t *testing.T) {
	t.Parallel()
	for _, seed := range chosenSeeds(map[bool]int{true: 2, false: 8}[testing.Short()]) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := bothModes(t, 44000+seed, 2+seed%3, modes{count: 1 + seed%4/2, quorum: seed%2 == 1}, "8s")
			w.strict = seed%5 == 4
			w.after(w.between(0, 8*time.Second), func() { w.outage(w.between(0, 12*time.Second)) })
			for _, n := range w.nodes[:seed%7%len(w.nodes)] { // these disagree on the setting for a while
				off := w.between(0, 8*time.Second)
				w.after(off, func() { n.allowTakeovers(false) })
				w.after(off+w.between(0, 3*time.Second), func() { n.allowTakeovers(true) })
			}
			w.weather()
			t.Log("takeovers sent:", len(w.seized))
		})
	}
}
