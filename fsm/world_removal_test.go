package fsm

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// allTries is longer than a standby without a stream, or one that doesn't start, takes to use up its tries.
const allTries = 80 * time.Second

func calmWorld(t testing.TB, seed int, a args) *world {
	w := newWorld(t, uint64(seed), 3, a)
	w.calm = true
	w.expect("a healthy cluster", w.healthy)
	w.run(time.Second, nil)
	return w
}

// diverged has the primary lose power with WAL that no standby has, and come back under another leader.
func (w *world) diverged(before func(*node)) *node {
	old := w.primary()
	for _, n := range w.nodes {
		n.pg.slow = w.now.Add(150 * time.Millisecond)
	}
	w.run(100*time.Millisecond, nil)
	w.perform(old, "k")
	w.expect("a failover", w.settledDown)
	before(old)
	w.perform(old, "s")
	return old
}

// standbyLeaderForked keeps a standby from streaming until the primary has removed the WAL that it needs next.
func (w *world) leftBehind(n *node) *node {
	n.pg.streaming, n.pg.redials = false, w.now.Add(time.Second)
	w.run(900*time.Millisecond, nil)
	w.primary().pg.oldest = n.pg.lsn + 1
	return n
}

// delayed makes a standby a delayed replica.
func (w *world) delayed(n *node, delay time.Duration) *node {
	n.set.Tags = tags(`{"nofailover":true}`)
	n.take(events.ConfigChanged{Settings: n.set})
	n.pg.delay, n.pg.applied = delay, n.pg.lsn
	w.run(time.Second, nil)
	return n
}

// removalStories return the member whose data is at stake. The cluster is healthy again after each.
var removalStories = []struct {
	name string
	args args
	play func(w *world) *node
	want []removal
}{
	{"a former primary has more WAL", nil, func(w *world) *node { return w.diverged(func(*node) {}) }, []removal{rowRewind}},
	{"a delayed replica has more WAL, and is down in the failover", args{"no_rewind": ""}, func(w *world) *node {
		old, next, late := w.byRole()[0], w.byRole()[1], w.delayed(w.byRole()[2], 20*time.Second)
		next.pg.slow = w.now.Add(150 * time.Millisecond)
		w.run(100*time.Millisecond, nil)
		w.perform(late, "k")
		w.perform(old, "k")
		w.expect("a failover", func() bool { return w.primary() == next })
		w.perform(late, "s")
		w.perform(old, "s")
		return late
	}, []removal{rowUnreplayed}},
	{"use_pg_rewind is off", args{"no_rewind": ""}, func(w *world) *node { return w.diverged(func(*node) {}) }, []removal{rowDiverged}},
	{"pg_rewind fails", nil, func(w *world) *node { return w.diverged(func(n *node) { n.rewindFails = true }) }, []removal{rowDiverged}},
	{"pg_rewind breaks off", nil, func(w *world) *node {
		return w.diverged(func(n *node) { n.nextRewind.halfRewound = true })
	}, []removal{rowRewind, rowHalfRewound}},
	{"rewound data does not start", nil, func(w *world) *node {
		return w.diverged(func(n *node) { n.nextRewind.noStart = true })
	}, []removal{rowRewind, rowRewound}},
	{"rewound data gets no stream for a while", nil, func(w *world) *node {
		n := w.diverged(func(n *node) { n.nextRewind.noStream = true })
		w.run(allTries, nil)
		n.pg.noStream = false
		return n
	}, []removal{rowRewind}},
	{"something keeps pg_rewind from running for a while", nil, func(w *world) *node {
		n := w.diverged(func(n *node) { n.rewindBlocked = true })
		w.run(allTries, nil)
		n.rewindBlocked = false
		return n
	}, []removal{rowRewind}},
	{"pg_rewind fails until an operator brings its WAL back", args{"keep_data": ""}, func(w *world) *node {
		n := w.diverged(func(n *node) { n.rewindFails = true })
		w.run(allTries, nil)
		n.rewindFails = false
		return n
	}, []removal{rowRewind}},
	{"the WAL is gone", nil, func(w *world) *node { return w.leftBehind(w.byRole()[1]) }, []removal{rowTooOld}},
	{"a reinit breaks off", args{"keep_data": ""}, func(w *world) *node {
		n := w.byRole()[1]
		n.nextCopy.halfCopied = true
		n.take(events.ReinitRequested{ID: "i"})
		return n
	}, []removal{rowReinit, rowLeftover}},

	{"a standby gets no stream", nil, func(w *world) *node {
		n := w.byRole()[1]
		n.pg.streaming, n.pg.redials = false, w.now.Add(allTries)
		return n
	}, nil},
	{"the WAL is gone, and the next leader has it", nil, func(w *world) *node {
		old, next, n := w.byRole()[0], w.byRole()[1], w.leftBehind(w.byRole()[2])
		w.expect("the last try", func() bool { return n.s.cannotStream() })
		old.take(events.SwitchoverRequested{ID: "s", From: old.name, To: next.name})
		n.pg.redials = w.now.Add(3 * time.Second)
		w.run(2*time.Second, nil)
		n.pg.die(false, false) // it rejoins with its verdict about the former leader
		return n
	}, nil},
	{"the WAL is gone, and an operator restores a backup", nil, func(w *world) *node {
		n := w.leftBehind(w.byRole()[1])
		w.expect("the last try", func() bool { return n.s.cannotStream() })
		w.perform(n, "t")
		n.pg.copyFrom(w.primary().pg)
		w.perform(n, "s")
		return n
	}, nil},
	{"the volume is mounted after the agent has seen it empty", nil, func(w *world) *node {
		n := w.byRole()[1]
		w.perform(n, "t")
		volume := n.snapshot()
		n.pg.wipe()
		w.perform(n, "s")
		w.expect("a copy", func() bool { return n.s.doing(Clone{}) })
		n.putBack(volume, false)
		return n
	}, nil},
}

func TestDataIsRemovedOnlyOnEvidence(t *testing.T) {
	t.Parallel()
	for _, story := range removalStories {
		t.Run(story.name, func(t *testing.T) {
			for _, seed := range chosenSeeds(1) {
				w := calmWorld(t, seed, story.args)
				n := story.play(w)
				w.run(time.Second, nil)
				w.expect("a healthy cluster", w.healthy)
				if !slices.Equal(n.removed, story.want) {
					w.fail("seed %d: %s %q, want %q", seed, n.name, n.removed, story.want)
				}
			}
		})
	}
}

// The table in guarantee-tests.md names the test above for exactly the rows that its stories reach.
func TestEachRowOfTheRemovalTableIsReached(t *testing.T) {
	page, err := os.ReadFile("../docs/dev/guarantee-tests.md")
	if err != nil {
		t.Fatal(err)
	}
	var listed, reached []removal
	for line := range strings.Lines(string(page)) {
		if cells := strings.Split(line, "|"); len(cells) == 5 && strings.Contains(cells[3], "`TestDataIsRemovedOnlyOnEvidence`") {
			listed = append(listed, removal(strings.TrimSpace(cells[1])))
		}
	}
	for _, story := range removalStories {
		reached = append(reached, story.want...)
	}
	slices.Sort(listed)
	slices.Sort(reached)
	if !slices.Equal(listed, slices.Compact(reached)) {
		t.Errorf("the table lists %q, and the worlds reach %q", listed, slices.Compact(reached))
	}
}

// The delay is longer than every timeout, and the settings allow to remove data. Slots keep only the WAL that the replica has not
// received, so after a restart it seems to need WAL that is gone.
func TestADelayedReplicaKeepsItsData(t *testing.T) {
	t.Parallel()
	for _, seed := range chosenSeeds(2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := calmWorld(t, seed, args{"start_timeout": "30s"})
			late := w.delayed(w.byRole()[2], allTries+w.between(0, 20*time.Second))
			data, others := late.pg.id, w.byRole()[:2]
			w.primary().pg.oldest = min(late.pg.lsn, others[1].pg.lsn)
			others[1].pg.oldest = w.primary().pg.oldest
			w.perform(late, []string{"r", "k", "t"}[seed%3])
			w.perform(late, "s")
			w.run(2*time.Second, nil) // one that is down in a failover may have WAL that the new primary lacks: another story
			for i := range 4 {
				old := w.primary()
				if (seed+i)%2 == 0 {
					old.take(events.SwitchoverRequested{ID: "s", From: old.name})
				} else {
					w.perform(old, "k")
					w.after(w.between(4*time.Second, 8*time.Second), func() { w.perform(old, "s") })
				}
				w.expect("another primary", func() bool { p := w.primary(); return p != nil && p != old })
				w.expect("a standby that may lead", func() bool { return old.pg.streaming && old.s.Phase == Following })
				if i == 1 {
					w.expect("the end of the delay", w.healthy)
				}
				w.run(w.between(time.Second, 5*time.Second), nil)
			}
			if late.pg.streaming {
				w.fail("%s streams before its delay has passed", late.name)
			}
			w.expect("the end of the delay", w.healthy)
			if late.pg.id != data || len(late.removed) > 0 {
				w.fail("%s %q", late.name, late.removed)
			}
		})
	}
}
