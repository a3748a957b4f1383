package fsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// In these worlds a reload does not change a standby's upstream, so the state machine has to order a restart.

// withoutReloads makes the servers those of PostgreSQL 12. In every other world, the first is only pinned to its timeline.
func (w *world) withoutReloads(seed int) {
	for i, n := range w.nodes {
		n.pg.pinned = i == 0 && seed%2 == 1
		n.pg.readsUpstreamAtStart = !n.pg.pinned
	}
}

// countRestarts counts each member's orders to restart its standby from now on.
func (w *world) countRestarts() map[*node]int {
	restarts := map[*node]int{}
	w.stepped = func(n *node, _, _ State, _ events.Entry, d Decision) {
		for _, o := range d.Actions {
			if _, is := o.Action.(RestartStandby); is {
				restarts[n]++
			}
		}
	}
	return restarts
}

func TestAClusterThatRestartsToFollowSurvives(t *testing.T) {
	t.Parallel()
	for _, seed := range chosenSeeds(map[bool]int{true: 2, false: 12}[testing.Short()]) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newWorld(t, uint64(70000+seed), 3+seed%2, args{})
			if !w.run(30*time.Second, w.healthy) {
				w.fail("no healthy cluster within 30 s of the start")
			}
			w.withoutReloads(seed / 2)
			for range 6 + w.pick(6) {
				w.trouble()
				w.run(w.between(0, 3*time.Second), nil)
			}
			w.peace()
			if !w.heals() {
				w.fail("no healthy cluster within a minute of peace")
			}
		})
	}
}

func TestNothingAcknowledgedIsLostIfEachVoteTakesARestart(t *testing.T) {
	t.Parallel()
	for _, seed := range chosenSeeds(map[bool]int{true: 2, false: 12}[testing.Short()]) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := syncWorld(t, 71000+seed, 3+seed%2, modes{count: 1, quorum: true}, "4s", time.Duration(seed%3)*time.Second)
			w.withoutReloads(seed / 2)
			w.weather()
		})
	}
}

func TestAFailoverRestartsStandbysPromptlyAndNoMoreThanItMust(t *testing.T) {
	for name, c := range map[string]struct {
		world func(t *testing.T, seed int) *world
		// winner and other are how often the new primary and the other standby are restarted.
		winner, other int
	}{
		"to follow": {func(t *testing.T, seed int) *world { return syncWorld(t, seed, 3, modes{count: 2}, "2s", 0) }, 0, 1},
		"to vote and to follow": {
			func(t *testing.T, seed int) *world {
				return syncWorld(t, seed, 3, modes{count: 1, quorum: true}, "2s", 0)
			}, 1, 2,
		},
	} {
		for _, seed := range chosenSeeds(2) {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				w := c.world(t, seed)
				w.withoutReloads(0)
				members, restarts := w.byRole(), w.countRestarts()
				members[0].powerOff()
				winner, other := w.successor(members[0], 5*time.Second), members[1]
				if winner == other {
					other = members[2]
				}
				if winner == nil || !w.run(2*time.Second, func() bool { return other.pg.streamsFrom(winner.pg) }) {
					w.fail("no standby streams from a new primary")
				}
				w.run(3*time.Second, nil)
				if restarts[winner] != c.winner || restarts[other] != c.other {
					w.fail("the winner was restarted %d times, and the other standby %d times", restarts[winner], restarts[other])
				}
			})
		}
	}
}

func TestWhenARefusedReloadLeadsToARestart(t *testing.T) {
	up := &events.Upstream{Name: "c", NoSlot: true}
	trioCases[bool]{
		"a standby":                {func(*State) {}, true},
		"in a leader race":         {trioRacing, true},
		"it has become a primary":  {func(s *State) { s.Postgres.State.InRecovery = false }, false},
		"it has been stopped":      {(*State).serverGone, false},
		"the agent is about to go": {func(s *State) { s.Shutdown = "SIGTERM" }, false},
	}.check(t, trioReplica, func(s *State) bool {
		got := raceOrders[RestartStandby](s, func(e *effects) {
			e.outcomeFollow(events.ActionFinished{Class: events.Refused, Result: events.Result{NeedsRestart: true, Upstream: up}})
		})
		return len(got) == 1 && got[0].Upstream == up
	})
}
