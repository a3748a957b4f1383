package fsm

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

// written is a place in the history of writes.
type written struct {
	by     events.NodeName
	branch *branch
	lsn    events.LSN
}

// has reports whether the server's history contains it.
func (p *server) has(w written) bool {
	limit := p.lsn
	for b := p.branch; b != nil; b = b.parent {
		if b == w.branch {
			return w.lsn <= limit
		}
		limit = b.fork
	}
	return false
}

func (p *server) streamsFrom(up *server) bool {
	return p.streaming && p.upstream != nil && p.upstream.Name == up.node.name
}

// stalls makes streams pause now and then in synchronous mode. Otherwise a replica would have all WAL by chance.
func (p *server) stalls() bool {
	w := p.node.w
	if w.syncOn && !w.calm && w.now >= p.slow && w.pick(60) == 0 {
		p.slow = w.now.Add(w.between(50*time.Millisecond, 1500*time.Millisecond))
	}
	return w.now < p.slow
}

// acknowledge acknowledges commits by the current setting: all of them, or those that enough standbys have flushed.
// Once there is a sync key, these must never be lost.
func (p *server) acknowledge() {
	flushed := make([]events.LSN, len(p.names.Names))
	for i, name := range p.names.Names {
		if n := p.node.w.node(name); n.pg.streamsFrom(p) && n.pg.branch == p.branch {
			flushed[i] = n.pg.lsn
		}
		if name == p.node.w.impostor {
			flushed[i] = p.lsn
		}
	}
	slices.Sort(flushed)
	switch {
	case len(flushed) > 0:
		p.tell(flushed[len(flushed)-cmp.Or(p.names.Any, len(flushed))])
	case !p.names.Hold:
		p.tell(p.lsn)
	}
}

// tell acknowledges all up to there.
func (p *server) tell(upTo events.LSN) {
	w := p.node.w
	if p.acked = max(p.acked, upTo); p.acked == 0 || p.rogue != 0 {
		return
	}
	ack := written{by: p.node.name, branch: p.branch, lsn: p.acked}
	if successor := (server{branch: w.lastPromoted, lsn: math.MaxUint64}); p.node.deposed() && w.lastPromoted != nil && !successor.has(ack) {
		w.fail("%s was deposed, and acknowledges what its successor lacks", ack.by)
	}
	if !w.syncOn {
		return
	}
	key := w.keys().Sync
	if key.Leader != "" {
		w.safe = append(slices.DeleteFunc(w.safe, func(x written) bool { return x.branch == p.branch }), ack)
	}
	if key.Leader == p.node.name && !w.wentBack { // a backup of the store brings an outdated key back (S29)
		w.checkClaim(key, ack)
	}
}

// checkPromotion checks the guarantee of synchronous mode: a server that its agent promotes has all acknowledged
// commits.
func (w *world) checkPromotion(p *server) {
	w.t.Helper()
	for _, safe := range w.safe {
		if p.armed.Revision != 0 && !p.has(safe) {
			w.fail("%s is promoted without what %s acknowledged, up to %d of timeline %d", p.node.name, safe.by, safe.lsn, safe.branch.number)
		}
	}
}

// synchronous turns the mode on or off in the config key.
func (w *world) synchronous(on bool) {
	w.note("synchronous mode: %v", on)
	w.syncOn = on
	w.safe = nil
	operator := w.store.Client("operator")
	defer func() { _ = operator.Close() }()
	_, err := operator.Commit(context.Background(), dcs.Txn{Writes: []dcs.Write{dcs.Put(dcs.KeyConfig, []byte(w.config(false)))}})
	if err != nil {
		w.fail("write the config key: %v", err)
	}
}

// powerCut takes the primary away, and perhaps another member with it.
func (w *world) powerCut() {
	p := w.primary()
	if p == nil {
		return
	}
	for i, n := range w.nodes {
		if n != p && w.pick(3) > 0 {
			continue
		}
		w.note("%s node killed", n.name)
		n.kill()
		n.pg.die(false, false)
		n.boots++
		w.after(w.between(0, time.Duration(1+2*(i%2))*time.Second), n.start)
	}
}

// sole reports whether only that member, and perhaps one other, has all acknowledged commits.
func (w *world) sole(n *node) bool {
	v, ok := w.view(n.watch)
	return !ok || w.syncOn && (v.Sync.Leader == n.name || slices.Contains(v.Sync.Standbys, n.name))
}

// config is the config key's content.
func (w *world) config(pause bool) string {
	return fmt.Sprintf(`{"ttl":2,"pause":%v,"synchronous_mode":%v,"synchronous_mode_strict":%v,"count":%d,"quorum":%v,"invalid":%v}`,
		pause, w.syncOn, w.strict, w.count, w.quorum, w.invalid)
}

// inSyncKey reports whether the sync key is as the mode requires, and all standbys stream from the primary.
func (w *world) inSync() bool {
	if !w.healthy() {
		return false
	}
	key, all, p := w.keys().Sync, 0, w.primary()
	for _, n := range w.nodes {
		switch {
		case n == p:
		case p.set.CrossSite.Allows(p.set.Site, n.set.Site):
			all++
		case slices.Contains(key.Standbys, n.name):
			return false
		}
	}
	need := min(max(w.count, 1), all)
	return needed(key) == need && len(key.Standbys) == map[bool]int{true: all, false: need}[w.quorum]
}

// In synchronous mode no acknowledged commit is lost, except by an operator's failover. Members, servers and the store
// fail at every step of enabling the mode, of replacing and losing standbys, and of taking over. In the end there is a
// synchronous standby again.
func TestNothingAcknowledgedIsLostInSynchronousMode(t *testing.T) {
	t.Parallel()
	seeds := 16
	if testing.Short() {
		seeds = 6
	}
	for _, seed := range chosenSeeds(seeds, 1800) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newWorld(t, uint64(seed), 2+seed%3, args{})
			w.strict = seed%4 == 3
			if !w.run(30*time.Second, w.healthy) {
				w.fail("no healthy cluster within 30 s of the start")
			}
			w.synchronous(true)
			w.run(w.between(0, 2*time.Second), nil)
			for range 10 + w.pick(10) {
				w.trouble()
				if w.pick(2) == 0 {
					w.run(w.between(0, 100*time.Millisecond), nil)
					w.powerCut()
				}
				w.run(w.between(0, 2*time.Second), nil)
			}
			w.peace()
			if !w.heals() || !w.run(time.Minute, w.inSync) {
				w.fail("no synchronous standby within a minute of peace")
			}
			w.synchronous(false)
			if !w.run(10*time.Second, func() bool {
				v, ok := w.view(w.nodes[0].watch)
				p := w.primary()
				return ok && v.Sync.Version == 0 && p != nil && p.pg.names.Own
			}) {
				w.fail("synchronous mode does not end")
			}
		})
	}
}

// A switchover to a member that can't be promoted: the old primary leads again, since nothing was
// acknowledged without it.
func TestAFailedPromotionLeavesTheLeadToTheOldPrimary(t *testing.T) {
	for seed := range 8 {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newWorld(t, uint64(seed), 2+seed%2, args{})
			w.calm = true
			w.run(20*time.Second, w.healthy)
			w.synchronous(true)
			if !w.run(20*time.Second, w.inSync) {
				w.fail("no synchronous standby")
			}
			old := w.primary()
			var to events.NodeName
			v, _ := w.view(old.watch)
			if seed < 4 {
				to = v.Sync.Standbys[0]
			}
			for _, n := range w.nodes {
				n.broken = n != old
			}
			old.take(events.SwitchoverRequested{ID: "s", From: old.name, To: to})
			if !w.run(5*time.Second, func() bool { return w.primary() == nil }) {
				w.fail("no switchover")
			}
			if !w.run(20*time.Second, func() bool { return w.primary() == old }) {
				w.fail("the old primary does not lead again")
			}
		})
	}
}
