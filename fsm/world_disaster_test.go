package fsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// falseFork reports whether the two histories have different timelines of one number, which pg_rewind takes for one.
func (p *server) falseFork(up *server) bool {
	for a := p.branch; a != nil && p.node.w.far != nil && p.node.w.far.rivals; a = a.parent {
		for b := up.branch; b != nil; b = b.parent {
			if a != b && a.number == b.number && (a.fork == b.fork || a == p.branch && b == up.branch) {
				return true
			}
		}
	}
	return false
}

// firstSite is a cluster of its own, with a remote that is not running yet.
func firstSite(t *testing.T, seed int) *world {
	w := farWorld(t, seed, 1+seed%3, true)
	w.calm, w.far.rivals = true, true
	w.expect("a cluster of its own", w.healthy)
	w.run(time.Second, nil)
	return w
}

// demoted demotes the cluster, and returns the leader as soon as demote-cluster would end.
func (w *world) demoted() *node {
	old := w.primary()
	w.turn(true)
	w.expect("the end of demote-cluster", func() bool {
		m := old.s.Member()
		if old.s.RelaysSoundly() && old.pg.forkedFrom(w.far.pg) {
			w.fail("%s may archive WAL that the remote's history lacks", old.name)
		}
		return m.State == "running" && m.Role == events.RoleStandbyLeader && m.Relay != events.RelayPending
	})
	w.far.guarded, w.safe = true, nil
	if fails := old.s.Member().Relay == events.RelayImpossible; fails != old.pg.forkedFrom(w.far.pg) {
		w.fail("demote-cluster fails: %t, and %s is %s", fails, old.name, old.pg)
	}
	return old
}

// The first site loses power, and the second is promoted. The first returns and leads, is demoted, and gets its role back.
func TestTheFirstSiteReturnsFromADisaster(t *testing.T) {
	t.Parallel()
	for _, seed := range chosenSeeds(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := firstSite(t, seed)
			far, sameNumber, lag := w.far.pg, seed%2 == 0, events.LSN(seed/2%2*20)
			far.copyFrom(w.primary().pg)
			for _, n := range w.nodes {
				w.perform(n, "k")
			}
			far.lsn -= lag
			far.promote()
			if !sameNumber {
				far.branch.number += 10
			}
			far.running = true
			w.run(time.Minute, nil)
			for _, n := range w.nodes {
				w.perform(n, "s")
			}
			w.expect("the first site leads again", w.healthy)
			w.run(time.Duration(seed/4%2)*5*time.Second, nil)
			leader := w.demoted()
			if leader.pg.forkedFrom(far) != sameNumber {
				w.fail("%s is %s, and the remote %s", leader.name, leader.pg, far)
			}
			if sameNumber {
				w.keepsItsData()
				leader.take(events.ReinitRequested{ID: "i"})
			}
			w.expect("a standby cluster", w.relayed)
			far.recovery = true
			w.run(time.Second, nil)
			w.turn(false)
			w.expect("a cluster of its own", w.healthy)
			if !far.contained(w.primary().pg) {
				w.fail("the first site lacks what the second wrote")
			}
		})
	}
}

func (w *world) keepsItsData() {
	for _, n := range w.nodes {
		n.removed = nil
	}
	w.run(time.Minute, nil)
	for _, n := range w.nodes {
		if !n.pg.running || !n.pg.forkedFrom(w.far.pg) || len(n.removed) > 0 {
			w.fail("%s does not serve its own data: %s, %v", n.name, n.pg, n.removed)
		}
	}
}

// In a planned swap with a standby cluster that has diverged, only the demoted cluster has the acknowledged commits.
func TestADemotedClusterIsNotRewoundToAStandby(t *testing.T) {
	w := firstSite(t, 1)
	far := w.far.pg
	far.copyFrom(w.primary().pg)
	far.promote()
	far.running, far.recovery = true, true
	w.run(time.Second, nil)
	leader := w.demoted()
	w.keepsItsData()
	if leader.rewindsTried > 0 {
		w.fail("%s has tried pg_rewind", leader.name)
	}
}
