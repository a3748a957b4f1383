package fsm

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// These worlds stop standbys on purpose, and then lose the primary. Every promotion is checked against what was acknowledged.

func strictWorld(t *testing.T, seed, members int, m modes) *world {
	w := syncWorld(t, seed, members, m, "2s", 0)
	w.strict = true
	w.maintenance(false)
	w.run(w.between(time.Second, 2*time.Second), nil)
	return w
}

func TestInStrictModeStandbysThatWereShutDownTakeOver(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		members int
		modes   modes
		atOnce  bool
	}{
		"two members":                 {2, modes{count: 1}, false},
		"two members in quorum mode":  {2, modes{count: 1, quorum: true}, false},
		"three members":               {3, modes{count: 1}, false},
		"both are waited for":         {3, modes{count: 2}, false},
		"both are waited for, and go": {3, modes{count: 2}, true},
		"a quorum":                    {3, modes{count: 1, quorum: true}, false},
		"a quorum that goes at once":  {3, modes{count: 1, quorum: true}, true},
	} {
		for _, seed := range chosenSeeds(map[bool]int{true: 1, false: 4}[testing.Short()]) {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				w := strictWorld(t, seed, c.members, c.modes)
				old, standbys := w.primary(), w.byRole()[1:]
				for _, n := range standbys {
					n.off = true
					n.take(events.ShutdownRequested{By: "SIGTERM"})
					if !c.atOnce {
						w.run(2*time.Second, nil)
					}
				}
				w.run(5*time.Second, nil)
				old.powerOff()
				for _, n := range standbys {
					if n.up {
						w.fail("%s does not end", n.name)
					}
					w.perform(n, "s")
				}
				if w.successor(old, 10*time.Second) == nil {
					w.fail("no standby takes over")
				}
			})
		}
	}
}

// The primary dies before the standby streams again.
func TestInStrictModeAStandbyThatIsRestartedTakesOver(t *testing.T) {
	for _, seed := range chosenSeeds(map[bool]int{true: 2, false: 8}[testing.Short()]) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := strictWorld(t, seed, 2, modes{count: 1})
			old, standby := w.primary(), w.named()[0]
			standby.take(events.RestartRequested{ID: "r"})
			w.expect("the stop", func() bool { return !standby.pg.running })
			w.expect("the start", func() bool { return standby.pg.running })
			old.powerOff()
			if w.successor(old, 10*time.Second) == nil {
				w.fail("the standby does not take over")
			}
		})
	}
}

func TestInStrictModeWhoIsNotToBeWaitedForLeavesTheSyncKey(t *testing.T) {
	for name, change := range map[string]func(*node){
		"it is reinitialized": func(n *node) { n.take(events.ReinitRequested{ID: "i"}) },
		"it is tagged nosync": func(n *node) {
			n.set.Tags = tags(`{"nosync":true}`)
			n.take(events.ConfigChanged{Settings: n.set})
			n.take(events.ShutdownRequested{By: "SIGTERM"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := strictWorld(t, 1, 2, modes{count: 1})
			standby := w.named()[0]
			change(standby)
			w.expect("the stop", func() bool { return !standby.pg.running })
			if slices.Contains(w.keys().Sync.Standbys, standby.name) {
				w.fail("the sync key still names %s", standby.name)
			}
		})
	}
}

func TestInStrictModeAnotherStandbyReplacesOneThatIsShutDown(t *testing.T) {
	for _, inQuorum := range []bool{false, true} {
		t.Run(fmt.Sprint("quorum ", inQuorum), func(t *testing.T) {
			w := strictWorld(t, 1, 3, modes{count: 1, quorum: inQuorum})
			p, leaving := w.primary().pg, w.named()[0]
			w.perform(leaving, "t")
			written := p.lsn
			if !w.run(fastPoll, func() bool { return p.acked > written }) {
				w.fail("commits wait for a standby that was shut down")
			}
		})
	}
}

// stopCluster stops the standbys and then the primary of a cluster on the embedded store, whose majority goes with the second
// member. It returns the members, the primary first, and the last write.
func (w *world) stopCluster(majorityLost bool) ([]*node, written) {
	w.calm = true
	w.expect("a healthy cluster", w.healthy)
	members := w.byRole()
	p := members[0]
	w.perform(members[1], "t")
	w.perform(members[2], "t")
	w.setOffline(p, majorityLost)
	w.run(3*time.Second, nil)
	last := written{by: p.name, branch: p.pg.branch, lsn: p.pg.lsn}
	p.off = true
	p.take(events.ShutdownRequested{By: "SIGTERM"})
	w.expect("the end of the primary's agent", func() bool { return !p.up })
	w.setOffline(p, false)
	return members, last
}

// A leader that can't reach the store can't publish its final LSN. The standbys then can't tell its stop from its death.
func TestAPlannedStopWithoutTheStoreCountsAsAFailure(t *testing.T) {
	for _, majorityLost := range []bool{false, true} {
		t.Run(fmt.Sprint("majority lost ", majorityLost), func(t *testing.T) {
			w := newWorld(t, 1, 3, args{"ttl": "10s"})
			members, last := w.stopCluster(majorityLost)
			w.perform(members[1], "s")
			w.perform(members[2], "s")
			next := w.successor(members[0], time.Minute)
			if (next != nil) != majorityLost || next != nil && next.pg.has(last) {
				w.fail("a standby has taken over: %v", next != nil)
			}
		})
	}
}

// This is the order of the manual.
func TestAClusterWhosePrimaryIsStartedFirstLosesNothing(t *testing.T) {
	for _, pause := range []time.Duration{0, time.Minute} {
		t.Run(fmt.Sprint("after ", pause), func(t *testing.T) {
			w := newWorld(t, 1, 3, args{"ttl": "10s"})
			members, last := w.stopCluster(true)
			w.setOffline(members[0], true)
			w.perform(members[0], "s")
			w.run(pause, nil)
			w.setOffline(members[0], false)
			w.perform(members[1], "s")
			w.perform(members[2], "s")
			if !w.run(time.Minute, w.healthy) || !w.primary().pg.has(last) {
				w.fail("no healthy cluster with the last write")
			}
		})
	}
}
