package fsm

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
)

// Worlds whose store is lost while the members remember different versions of the sync key (S29).

// staleStandby kills the synchronous standby, and returns it when commits have gone on without it.
func (w *world) staleStandby() *node {
	stale := w.named()[0]
	stale.powerOff()
	w.expect("another synchronous standby", func() bool { return len(w.named()) == 1 && w.named()[0] != stale })
	w.run(time.Second, nil)
	return stale
}

func TestARememberedSyncKeyMakesNobodyComplete(t *testing.T) {
	for i, loss := range []string{"n", "o"} { // an empty store; a backup from when the key named the stale member
		for j, m := range []modes{{count: 1}, {count: 1, quorum: true}} {
			for k, others := range []string{"up", "down"} {
				if loss == "o" && others == "down" {
					continue // TestABackupOfTheStoreIsBelievedIfNobodyKnowsBetter
				}
				t.Run(fmt.Sprintf("%s/quorum=%v/the others are %s", loss, m.quorum, others), func(t *testing.T) {
					w := syncWorld(t, 100*i+10*j+k, 3, m, "2s", 0)
					w.copy = w.store.Backup()
					stale := w.staleStandby()
					for _, n := range w.nodes {
						n.set.PrimaryStartTimeout = 5 * time.Second
						w.setOffline(n, true)
					}
					w.expect("a demotion", func() bool { return w.primary() == nil })
					w.perform(stale, loss)
					if others == "down" {
						w.nodes[(stale.index+1)%3].powerOff()
						w.nodes[(stale.index+2)%3].powerOff()
					}
					w.setOffline(stale, false)
					stale.start()
					w.run(10*time.Second, nil)
					w.peace()
					for _, n := range w.nodes {
						n.start()
					}
					w.keepsAll()
				})
			}
		}
	}
}

// An exception in docs/guarantees.md: the member that the backup names cannot know that commits went on without it.
func TestABackupOfTheStoreIsBelievedIfNobodyKnowsBetter(t *testing.T) {
	w := syncWorld(t, 1, 3, modes{count: 1}, "2s", 0)
	w.copy = w.store.Backup()
	stale := w.staleStandby()
	for _, n := range w.nodes {
		if n != stale {
			n.powerOff()
		}
	}
	acknowledged := w.safe
	w.safe = nil
	w.perform(stale, "o")
	stale.start()
	w.expect("the promotion of the member that the backup names", stale.pg.writable)
	if !slices.ContainsFunc(acknowledged, func(x written) bool { return !stale.pg.has(x) }) {
		w.fail("%s has everything: this is no test of the exception", stale.name)
	}
}

// Half of the members answer, and none of them has the last commits: they wait for the others without a limit.
func TestAfterTheLossOfTheStoreEveryMemberIsWaitedFor(t *testing.T) {
	w := syncWorld(t, 1, 4, modes{count: 1}, "2s", 0)
	leader, stale := w.primary(), w.staleStandby()
	standby := w.named()[0]
	w.nodes[6-leader.index-stale.index-standby.index].pg.slow = w.now.Add(time.Second)
	w.run(500*time.Millisecond, nil)
	leader.powerOff()
	standby.powerOff()
	w.perform(stale, "n")
	stale.set.PrimaryStartTimeout = 5 * time.Second
	stale.start()
	w.staysLeaderless(15 * time.Second)
	leader.start()
	standby.start()
	w.keepsAll()
}

func TestNothingAcknowledgedIsLostWithTheStore(t *testing.T) {
	t.Parallel()
	for _, seed := range chosenSeeds(map[bool]int{true: 3, false: 12}[testing.Short()]) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := syncWorld(t, 100000+seed, 3+seed%2, modes{count: 1, quorum: seed%4 >= 2}, "2s", 0)
			for range 3 {
				for range 1 + w.pick(2) { // each goes down with another sync key in its memory
					if named := w.named(); len(named) > 0 {
						named[w.pick(len(named))].powerOff()
					}
					w.run(w.between(0, 2*time.Second), nil)
				}
				if p := w.primary(); p != nil && w.pick(2) == 0 {
					p.powerOff()
				}
				w.perform(nil, "n")
				for _, n := range w.nodes {
					w.after(w.between(0, 12*time.Second), n.start)
				}
				w.run(12*time.Second, nil)
				w.keepsAll()
			}
		})
	}
}

// A tool that copies keys leaves their leases behind, and so does an operator who writes one.
func TestALeaderKeyWithoutALeaseIsReplaced(t *testing.T) {
	for name, play := range map[string]func(w *world, primary *node){
		"under the running primary": func(w *world, primary *node) {
			if w.run(5*time.Second, func() bool { return !primary.pg.writable() }) {
				w.fail("the primary was stopped")
			}
		},
		"after a restart of its agent": func(w *world, primary *node) {
			primary.kill()
			primary.start()
			if w.run(5*time.Second, func() bool { return !primary.pg.writable() }) {
				w.fail("the primary was stopped")
			}
		},
		"while all members are down": func(w *world, _ *node) {
			for _, n := range w.nodes {
				n.powerOff()
			}
			w.run(5*time.Second, nil)
			for _, n := range w.nodes {
				n.start()
			}
		},
		"in the name of a standby": func(w *world, _ *node) {
			w.write(dcs.Put(dcs.KeyLeader, []byte(w.named()[0].name)))
			w.run(5*time.Second, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := syncWorld(t, 1, 3, modes{count: 1}, "2s", 0)
			primary := w.primary()
			w.write(dcs.Put(dcs.KeyLeader, []byte(primary.name)))
			play(w, primary)
			w.keepsAll()
		})
	}
}
