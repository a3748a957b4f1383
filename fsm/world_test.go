package fsm

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs/mem"
	"github.com/pgregent/regent/events"
)

// world is a small cluster in virtual time. It has state machines, the model store, and servers that know timelines,
// positions and streaming. Every action takes a while, and faults can be injected. Only the state machines are real
// code. One seed gives one sequence of events.
type world struct {
	muted bool // no heartbeat arrives, although the members reach each other

	t     testing.TB
	now   events.Instant
	rand  uint64
	items []item
	order int
	store *mem.Cluster
	// stores are that one and another, which the cluster may be moved to.
	stores    [2]*mem.Cluster
	twoStores bool // trouble comes from both
	moves     int
	// generation counts how often the store was replaced. A member that opened an earlier one accepts no answer from the
	// current one.
	generation int
	copy       mem.Backup
	wentBack   bool // the store was restored from a backup
	// connections is max_connections as it is set for the cluster; a server has it from its next start on.
	connections int
	restarts    int
	nodes       []*node
	pids        int
	calm        bool      // faults are over
	busy        bool      // probes and answers exceed their timeouts
	gradual     bool      // promotions and new streams take time
	large       bool      // operations take minutes
	lastWrites  []written // of each large primary that was shut down
	holdsUp     bool      // delayed requests arrive when the test says
	log         []string
	wrote       events.Instant // when a row was last accepted
	cut         map[[2]int]bool
	// refused are the links on which the first can open no connection to the second; the other way works.
	refused map[[2]int]bool
	links   links
	// slowStore is how much longer each call to the store takes.
	slowStore time.Duration
	// pace is the time between two ticks.
	pace time.Duration
	// impostor is a name under which another program streams from the current primary.
	impostor events.NodeName
	// impostorReplayed is how far it has replayed, if it is a standby too.
	impostorReplayed events.LSN
	// stranger answers at the address of the member with its name. restClosed keeps all members from each other's REST API.
	stranger   events.Peer
	restClosed bool
	// invalid makes the operator's configuration one that no member can apply.
	invalid bool
	// backup is what a member restores when there is no leader to copy; nil: there is none.
	backup *server
	// safe are the last acknowledged writes of each timeline. In synchronous mode every promoted server must have them.
	// lastPromoted is the timeline of the last promotion.
	safe         []written
	lastPromoted *branch
	modes
	syncOn  bool
	strict  bool
	decoded map[events.Revision]decoded
	// far is nil in a world without a remote.
	far *farSide
	// stepped, if set, sees every step of every machine.
	stepped func(n *node, before, after State, entry events.Entry, d Decision)
}

// item is something that will happen.
type item struct {
	at    events.Instant
	order int
	do    func()
}

const worldTick = 10 * time.Millisecond

func newWorld(t testing.TB, seed uint64, members int, a args) *world {
	w := &world{
		t: t, now: events.Instant(100 * time.Second), rand: seed, cut: map[[2]int]bool{}, refused: map[[2]int]bool{},
		decoded: map[events.Revision]decoded{}, pace: worldTick,
	}
	for i := range w.stores {
		w.stores[i] = mem.New(func() events.Instant { return w.now })
	}
	w.store = w.stores[0]
	for i := range members {
		n := &node{w: w, index: i, said: map[string]Respond{}, name: events.NodeName(fmt.Sprintf("pg%02d", i+1)), m: New()}
		n.pg = &server{node: n}
		n.connect()
		n.set = a.settings(n.name)
		w.nodes = append(w.nodes, n)
	}
	for _, n := range w.nodes {
		w.after(w.between(0, 50*time.Millisecond), n.start)
	}
	w.after(worldTick, w.tick)
	return w
}

// pick returns 0 ≤ n < limit (splitmix64).
func (w *world) pick(limit int) int {
	w.rand += 0x9e3779b97f4a7c15
	z := w.rand
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return int((z ^ z>>31) >> 1 % uint64(limit))
}

func (w *world) between(least, most time.Duration) time.Duration {
	return least + time.Duration(w.pick(int((most-least)/time.Microsecond)+1))*time.Microsecond
}

func (w *world) after(d time.Duration, do func()) {
	w.order++
	w.items = append(w.items, item{w.now.Add(d), w.order, do})
}

// run lets everything happen that happens within d, and stops early when until holds.
func (w *world) run(d time.Duration, until func() bool) bool {
	w.t.Helper()
	for end := w.now.Add(d); ; {
		best := -1
		for i, x := range w.items {
			if best < 0 || x.at < w.items[best].at || (x.at == w.items[best].at && x.order < w.items[best].order) {
				best = i
			}
		}
		if best < 0 || w.items[best].at > end {
			w.now = end
			return until != nil && until()
		}
		x := w.items[best]
		w.items = slices.Delete(w.items, best, best+1)
		w.now = x.at
		x.do()
		w.checkOnePrimary()
		if until != nil && until() {
			return true
		}
	}
}

// tick is what goes on by itself: leases end, WAL flows, keepers watch their clocks,
// views reach their readers.
func (w *world) tick() {
	for _, s := range w.stores {
		s.Expire()
	}
	for _, n := range w.nodes {
		n.pg.fence()
	}
	for _, n := range w.nodes {
		n.pg.flow()
	}
	for _, n := range w.nodes {
		n.notePosition()
		n.see()
		n.listen()
		n.tell()
	}
	w.after(w.pace, w.tick)
}

// checkOnePrimary checks the main guarantee: at most one member accepts writes at any time.
func (w *world) checkOnePrimary() {
	var writable []string
	for _, n := range w.nodes {
		switch p := n.pg; {
		case !p.writable():
		case n.deposed(): // its acknowledgements are checked instead
		case p.waived != nil || n.s.Settings.Pause:
			// Nothing is guaranteed in maintenance mode, nor afterwards until its agent has heard of the end.
			w.wrote = w.now
		case p.rogue == 0:
			writable = append(writable, string(n.name))
		case n.up && w.now.Sub(max(p.rogue, n.awake)) > n.waitLimit():
			w.fail("%s was promoted behind its agent's back, and is still writable", n.name)
		}
	}
	if len(writable) > 1 {
		w.fail("two members accept writes: %v", writable)
	}
	if len(writable) == 1 {
		w.wrote = w.now
	}
}

// healthy reports whether one member leads, and the others stream from it.
func (w *world) healthy() bool {
	var leads int
	for _, n := range w.nodes {
		switch {
		case !n.up:
			return false
		case n.s.Phase == Leading && n.pg.writable():
			leads++
		case n.s.Phase != Following || !n.pg.streaming:
			return false
		}
	}
	return leads == 1
}

func (w *world) primary() *node {
	for _, n := range w.nodes {
		if n.pg.writable() {
			return n
		}
	}
	return nil
}

// apart reports whether a can't open a connection to b.
func (w *world) apart(a, b *node) bool {
	return w.cut[[2]int{min(a.index, b.index), max(a.index, b.index)}] || w.refused[[2]int{a.index, b.index}]
}

func (w *world) note(format string, a ...any) {
	w.log = append(w.log, fmt.Sprintf("%8.3f ", time.Duration(w.now).Seconds())+fmt.Sprintf(format, a...))
}

func (w *world) fail(format string, a ...any) {
	w.t.Helper()
	text := fmt.Sprintf(format, a...)
	for _, n := range w.nodes {
		text += fmt.Sprintf("\n%s up=%v phase=%s %s | %s | %s", n.name, n.up, n.s.Phase, n.s.Last.Reason.Rule, n.s.Last.Reason.Text, n.pg)
	}
	for _, line := range w.log[max(0, len(w.log)-120):] {
		text += "\n" + line
	}
	w.t.Fatalf("%s\nplay it again: %s", text, playAgain(w.t.Name()))
}
