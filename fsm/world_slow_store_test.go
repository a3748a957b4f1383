package fsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// delayByStore returns how long a slow store holds an action up. A renewal is reported as failed meanwhile, as the agent does.
func (n *node) delayByStore(o Ordered) time.Duration {
	a, renews := o.Action.(RenewLease)
	if n.w.slowStore == 0 || !renews && !Stored(o.Action) {
		return 0
	}
	delay := n.w.between(n.w.slowStore/2, n.w.slowStore)
	if renews && delay > a.Timeout {
		n.later(a.Timeout, func() { n.take(events.RenewalFailed{ID: o.ID, Class: events.Unknown}) })
	}
	return delay
}

func TestASlowStoreStopsNoPrimary(t *testing.T) {
	for seed := range 4 {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newWorld(t, uint64(seed), 3, args{"ttl": "4s"})
			w.calm, w.syncOn = true, true
			for _, n := range w.nodes {
				n.set.Sync, n.set.Failsafe = true, seed%2 == 1
			}
			if !w.run(20*time.Second, w.healthy) {
				w.fail("no healthy cluster")
			}
			primary := w.primary()
			ttl := primary.set.TTL
			w.slowStore = ttl / 2
			if w.run(3*ttl, func() bool { return !primary.s.Serves(w.now) }) {
				w.fail("the primary has stopped serving")
			}
			w.slowStore = 2 * ttl // answers come after the lease has ended, and the world checks that they do no harm
			w.run(4*ttl, nil)
			w.slowStore = 0
			if !w.run(10*ttl, w.healthy) {
				w.fail("the cluster has not recovered")
			}
		})
	}
}
