package fsm

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

// modes are what worlds with quorums and takeovers have beyond the others.
type modes struct {
	count  int
	quorum bool
	// old is set if PostgreSQL's first commits after a start wait for no standby.
	old bool
	// without is a rule that this world breaks.
	without brokenRule
	// seized are the leaderships against which a takeover was sent.
	seized []events.Leader
}

// hearing is a member's sensor of heartbeats.
type hearing struct {
	heardAt map[events.NodeName]events.Instant
	// slandered makes all other members consider this one dead, whatever it does. Safety must not depend on heartbeats.
	slandered bool
	// trusting makes this member hear all others, whatever happens to them. It never considers itself cut off.
	trusting bool
}

func (w *world) node(name events.NodeName) *node {
	return w.nodes[slices.IndexFunc(w.nodes, func(n *node) bool { return n.name == name })]
}

func (w *world) keys() events.ClusterView {
	oneStore := (w.quorum || w.links.broken != nil) && w.generation == 0 // which has forgotten nothing
	if known, ok := w.decoded[w.store.Revision()]; ok && oneStore {
		return known.view
	}
	v, _ := w.view(w.nodes[0].watch)
	return v
}

func (w *world) version() int {
	if w.old && w.without != ruleVersion {
		return 150012
	}
	return 150013
}

// firstCommits are those right after a start as a primary.
func (p *server) firstCommits() {
	if w := p.node.w; w.old || w.without == ruleUnread {
		p.lsn++
		p.tell(p.lsn)
	}
}

func (n *node) configureModes(raw json.RawMessage) {
	var c struct {
		Count  int
		Quorum bool
	}
	if err := json.Unmarshal(raw, &c); err != nil {
		n.w.fail("read the config key: %v", err)
	}
	n.set.SyncCount, n.set.SyncQuorum = c.Count, c.Quorum
}

// deposed reports whether its server is a primary under a leadership that has been taken over.
func (n *node) deposed() bool {
	return slices.ContainsFunc(n.w.seized, func(l events.Leader) bool {
		return l.Name == n.name && n.pg.branch != n.w.lastPromoted && n.pg.armed.Revision != 0 && n.pg.armed.Revision <= n.base+l.Version
	})
}

// listen sends the state machine the changes in the heartbeats that it listens to.
func (n *node) listen() {
	hearsNobody := n.set.TakeoverAfter == 0 && !n.set.SiteCascade && len(n.s.Listens()) == 0
	if !n.up || n.frozen || hearsNobody || n.w.pace == worldTick && n.w.pick(3) > 0 {
		return
	}
	before := n.heardAt
	n.heardAt = map[events.NodeName]events.Instant{}
	for _, p := range n.s.Listens() {
		o, ev := n.w.node(p.Name), events.PulseChanged{Member: p.Name, Pulse: events.PulseGone}
		n.heardAt[p.Name] = n.w.now
		last := before[p.Name]
		switch {
		case o.slandered, n.w.damage(n, o.index) == rejected:
		case n.trusting:
			ev.Pulse = events.PulseBeats
		case o.frozen || n.w.apart(n, o) || n.w.muted:
			if last != 0 {
				n.heardAt[p.Name] = last
			}
			if n.w.now.Sub(n.heardAt[p.Name]) < events.PulseLate {
				continue
			}
			ev.Pulse = events.PulseSilent
		case o.up:
			ev.Pulse, ev.Misses, ev.Refused, ev.Elects = events.PulseBeats, o.s.Misses(), o.s.Refused(), o.s.Elects()
		case o.pg.running:
			ev.Pulse = events.PulseServes
		}
		if n.s.Hears(p.Name).Last != ev {
			n.take(ev)
		}
	}
}

func (n *node) seizure(a SeizeLeader) (dcs.Txn, error) {
	n.w.note("%s sends a takeover from %s", n.name, a.From.Name)
	n.w.seized = append(n.w.seized, a.From)
	if n.w.without == ruleWayBack {
		a.Sync.Standbys, a.Sync.Quorum = nil, 0
	}
	t, err := Shipped.Transaction(&n.s, n.status, a)
	t.Guards = slices.DeleteFunc(t.Guards, func(g dcs.Guard) bool { return n.w.without == ruleGuard+brokenRule(g.Key) })
	return t, err
}

// isolate cuts a member off from all others, or fixes that.
func (w *world) isolate(n *node, cut bool) {
	w.note("%s cut off from the others: %v", n.name, cut)
	for _, o := range w.nodes {
		w.cut[[2]int{min(n.index, o.index), max(n.index, o.index)}] = cut
	}
}

// powerOff kills a whole node.
func (n *node) powerOff() {
	n.kill()
	n.pg.die(false, false)
	n.boots++
}

// syncWorld is a healthy cluster in the mode, with that ttl and takeover_after.
func syncWorld(t testing.TB, seed, members int, m modes, ttl string, after time.Duration) *world {
	w := newWorld(t, uint64(seed), members, args{"ttl": ttl})
	w.calm = true
	for _, n := range w.nodes {
		n.set.TakeoverAfter = after
	}
	w.run(30*time.Second, w.healthy)
	w.modes, w.lastPromoted = m, w.primary().pg.branch
	w.synchronous(true)
	if !w.run(20*time.Second, w.inSync) {
		w.fail("the sync key is not as the mode asks")
	}
	w.run(300*time.Millisecond, nil)
	return w
}

// modeTrouble is what only matters with quorums and takeovers.
func (w *world) modeTrouble() {
	p := w.primary()
	if p == nil {
		return
	}
	if w.gradual {
		for _, n := range w.nodes {
			n.pg.busyCheckpointer = w.pick(8) == 0
		}
		if w.pick(2) == 0 && p.up && !p.frozen {
			p.take(events.SwitchoverRequested{ID: fmt.Sprint(w.now), From: p.name})
			w.after(w.between(200*time.Millisecond, 1200*time.Millisecond), w.powerCut)
			return
		}
	}
	switch kind := w.pick(6); kind {
	case 0:
		w.count, w.quorum = 1+w.pick(3), w.pick(3) > 0
		w.note("commits are to wait for %d, any: %v", w.count, w.quorum)
		w.maintenance(false)
	case 1:
		w.powerCut()
	default:
		if p.slandered = kind < 4; !p.slandered {
			w.isolate(p, true)
		}
		p.trusting = w.pick(2) == 0
		w.note("%s taken for gone: %v, without the store: %v", p.name, p.slandered, kind%2 == 0)
		w.setOffline(p, kind%2 == 0)
		w.after(w.between(0, 5*time.Second), func() {
			p.slandered, p.trusting = false, false
			w.isolate(p, false)
			w.setOffline(p, false)
		})
	}
}

// weather gives a world faults of all kinds, and then ends them.
func (w *world) weather() {
	w.calm = false
	for range 6 + w.pick(6) {
		w.modeTrouble()
		for w.pick(3) > 0 {
			w.run(w.between(0, 150*time.Millisecond), nil)
			w.trouble()
		}
		w.run(w.between(0, 3*time.Second), nil)
	}
	w.peace()
	if !w.heals() || !w.run(time.Minute, w.inSync) {
		w.fail("the sync key is not as the mode asks within a minute of peace: %+v", w.keys().Sync)
	}
}

func TestNothingAcknowledgedIsLostWithAQuorum(t *testing.T) {
	t.Parallel()
	for _, seed := range chosenSeeds(map[bool]int{true: 3, false: 12}[testing.Short()], 985) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := syncWorld(t, 20000+seed, 3+seed%2, modes{count: 1 + seed%4/3, quorum: true}, "2s", 0)
			w.strict = seed%5 == 4
			w.weather()
		})
	}
}

// Promotions and new streams take time here, so the members of the sync key are often on different timelines.
func TestNothingAcknowledgedIsLostWithAnInheritedQuorum(t *testing.T) {
	t.Parallel()
	for _, seed := range chosenSeeds(map[bool]int{true: 2, false: 12}[testing.Short()], 191) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := syncWorld(t, 60000+seed, 3+seed%2, modes{count: 1 + seed%4/3, quorum: true}, "4s", time.Duration(seed%3)*time.Second)
			w.strict, w.gradual = seed%5 == 4, true
			w.weather()
		})
	}
}

func TestNothingAcknowledgedIsLostInTakeovers(t *testing.T) {
	t.Parallel()
	for _, seed := range chosenSeeds(map[bool]int{true: 3, false: 12}[testing.Short()]) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := syncWorld(t, 40000+seed, 2+seed%3, modes{count: 1 + seed%4/2, quorum: seed%2 == 1}, "8s", 2*time.Second)
			w.strict = seed%5 == 4
			w.weather()
		})
	}
}

// successor waits for another primary than the old one.
func (w *world) successor(old *node, within time.Duration) (next *node) {
	w.run(within, func() bool {
		if i := slices.IndexFunc(w.nodes, func(n *node) bool { return n != old && n.pg.writable() }); i >= 0 {
			next = w.nodes[i]
		}
		return next != nil
	})
	return next
}

// With a ttl of 30 s, this checks which leaders are replaced, and how soon.
func TestWhenALeaderIsTakenOverFrom(t *testing.T) {
	t.Parallel()
	const never = 12 * time.Second
	cutOff := func(w *world, p *node) { w.isolate(p, true); w.setOffline(p, true) }
	isolateStrict := func(w *world, p *node) {
		w.strict = true
		w.maintenance(false)
		w.run(2*time.Second, nil)
		w.isolate(p, true)
	}
	for _, c := range []struct {
		name    string
		members int
		fault   func(w *world, p *node)
		after   time.Duration
	}{
		{"killed", 3, func(_ *world, p *node) { p.powerOff() }, 0},
		{"frozen", 3, func(_ *world, p *node) { p.freeze(time.Minute) }, 3 * time.Second},
		{"cut off", 3, cutOff, 3 * time.Second},
		{"cut off from its only standby and the store", 2, cutOff, 5 * time.Second},
		{"frozen for 2 s", 3, func(_ *world, p *node) { p.freeze(2 * time.Second) }, never},
		{"without its agent", 3, func(_ *world, p *node) { p.kill() }, never},
		{"restarted in place", 3, func(_ *world, p *node) { p.pg.die(false, false) }, never},
		{"cut off from the standbys", 3, func(w *world, p *node) { w.isolate(p, true) }, never},
		{"cut off from its only standby in strict mode", 2, isolateStrict, never},
		{"cut off from both standbys in strict mode", 3, isolateStrict, 3 * time.Second},
		{"killed beside its only standby", 2, func(_ *world, p *node) { p.powerOff() }, 1200 * time.Millisecond},
		{"heard by one", 3, func(w *world, p *node) {
			s := w.node(w.keys().Sync.Standbys[0])
			w.setOffline(p, true)
			w.cut[[2]int{min(p.index, s.index), max(p.index, s.index)}] = true
		}, never},
		{"killed in maintenance mode", 3, func(w *world, p *node) { w.maintenance(true); p.powerOff() }, never},
	} {
		for seed, m := range []modes{{count: 1}, {count: 2}, {count: 1, quorum: true}} {
			t.Run(fmt.Sprintf("%s/%d/%v", c.name, m.count, m.quorum), func(t *testing.T) {
				w := syncWorld(t, seed, c.members, m, "30s", 3*time.Second)
				old := w.primary()
				c.fault(w, old)
				if w.successor(old, max(c.after-events.PulseEvery, 0)) != nil {
					w.fail("taken over too soon")
				}
				if c.after != never && w.successor(old, 800*time.Millisecond) == nil {
					w.fail("not taken over in time")
				}
				w.run(events.PulseEvery, nil)
				if c.after != never && old.pg.writable() && !old.s.CutOff(w.now) {
					w.fail("balancers still send clients to %s", old.name)
				}
			})
		}
	}
}

// The leader records positions that a standby has reached after it last observed its own server. A stream that falls
// silent, and does not end, is no occasion for a new observation.
func TestATakeoverDoesNotWaitForTheNextObservation(t *testing.T) {
	for seed := range 4 {
		w := syncWorld(t, seed, 3, modes{count: 1}, "30s", 3*time.Second)
		old, standby := w.primary(), w.named()[0]
		standby.set.LoopWait = 10 * time.Second
		standby.take(events.ConfigChanged{Settings: standby.set})
		w.run(2*time.Second, nil)
		w.expect("a record beyond the observed position", func() bool {
			replaced, _ := standby.s.situation().Replaced()
			return replaced && standby.s.Postgres.Look == 0 && standby.s.NextTick.Sub(w.now) > 5*time.Second
		})
		old.slandered = true
		w.setOffline(old, true)
		if w.successor(old, 800*time.Millisecond) == nil {
			w.fail("not taken over in time")
		}
	}
}

func TestARaceBacksOffWhileWALArrives(t *testing.T) {
	w := newWorld(t, 1, 2, args{"ttl": "30s"})
	w.calm = true
	for _, n := range w.nodes {
		n.set.RaceBackoff = 5 * time.Second
	}
	w.run(30*time.Second, w.healthy)
	w.run(time.Second, nil)
	old := w.primary()
	races := func() bool { return w.nodes[1-old.index].s.Phase == Racing }
	w.setOffline(old, true)
	w.write(dcs.Write{Key: dcs.KeyLeader, Delete: true})
	if w.run(4900*time.Millisecond, races) || !w.run(200*time.Millisecond, races) {
		w.fail("the race does not begin at the end of the backoff")
	}
	w.setOffline(old, false)
	w.run(10*time.Second, w.healthy)
	old.powerOff()
	w.write(dcs.Write{Key: dcs.KeyLeader, Delete: true})
	if !w.run(200*time.Millisecond, races) {
		w.fail("a stream that has ended is waited for")
	}
}

func TestAStandbyBehindAFirewallIsWaitedFor(t *testing.T) {
	w := syncWorld(t, 1, 2, modes{}, "30s", 3*time.Second)
	leader := w.primary()
	w.nodes[1-leader.index].slandered = true
	if w.run(5*time.Second, func() bool { return !w.inSync() }) {
		w.fail("a standby that confirms WAL is let go")
	}
	leader.kill()
	leader.start()
	w.run(10*time.Second, nil)
	if !w.inSync() {
		w.fail("commits don't wait for a standby that streams, and was never heard")
	}
}
