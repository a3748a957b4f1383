package fsm

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

// farSide is the remote of a world that is a standby cluster, or becomes one: a server without an agent.
type farSide struct {
	*node
	// on is set if the config key describes a standby cluster, and inFile if bootstrap.dcs does.
	on, inFile bool
	// guarded is set while no member may accept a write. The operator knows that, but the state machines may not.
	guarded bool
	// rivals is set if both sides may lead at once, and so use the same timeline numbers.
	rivals bool
}

// servers are all that can be streamed from.
func (w *world) servers() []*node {
	if w.far == nil {
		return w.nodes
	}
	return append(slices.Clone(w.nodes), w.far.node)
}

func (w *world) withKind(config string) string {
	if w.far == nil || !w.far.on {
		return config
	}
	return "{" + standbySection + "," + config[1:]
}

// takeKind makes the settings those of a configuration; nil: of the file.
func (n *node) takeKind(config []byte) {
	if n.w.far == nil {
		return
	}
	if config == nil {
		n.set.BootstrapConfig = map[bool]string{true: "{" + standbySection + "}", false: "{}"}[n.w.far.inFile]
		n.set.StandbyData, config = n.set.StandbyData && n.pg.data, []byte(n.set.BootstrapConfig)
	} else {
		n.set.StandbyData = events.SaysStandby(config)
	}
	n.set.Standby = nil
	if events.SaysStandby(config) {
		n.set.Standby, n.set.Sync = remoteAt("far"), false
	}
}

// farWorld is a new world with a remote. If it is to be demoted later, it begins as a cluster of its own.
func farWorld(t testing.TB, seed, members int, demoted bool) *world {
	w := newWorld(t, uint64(seed), members, args{})
	far := &farSide{node: &node{w: w, index: members, name: events.RemoteName}, on: !demoted, inFile: !demoted, guarded: !demoted}
	far.pg = &server{node: far.node, system: testSystemID, branch: &branch{number: 1}, lsn: 100, running: !demoted, ready: true}
	w.far = far
	w.stepped = func(n *node, _, _ State, _ events.Entry, d Decision) {
		if far.guarded && slices.ContainsFunc(d.Actions, func(o Ordered) bool { return o.Action.traits().lease == makesWritable }) {
			w.fail("%s is made writable in a standby cluster: %s", n.name, d.Reason.Text)
		}
	}
	var write func()
	write = func() {
		if far.pg.writable() {
			far.pg.lsn += events.LSN(w.pick(50))
		}
		w.after(worldTick, write)
	}
	write()
	return w
}

// standbyWorld is a standby cluster that follows: made as one, or demoted while the remote takes its place.
func standbyWorld(t testing.TB, seed, members int, demoted bool) *world {
	w := farWorld(t, seed, members, demoted)
	far := w.far
	if demoted {
		w.expect("a cluster of its own", w.healthy)
		w.synchronous(seed%4 == 1)
		if w.syncOn && members > 1 {
			w.expect("a synchronous standby", w.inSync)
		}
		old := w.primary()
		w.perform(nil, "b")
		w.turn(true)
		w.expect("a demotion", func() bool { return old.s.Phase == Relaying })
		far.pg.copyFrom(old.pg)
		far.pg.promote()
		far.pg.running, far.guarded, w.safe = true, true, nil
	}
	w.expect("a standby cluster", w.relayed)
	return w
}

func (w *world) expect(what string, until func() bool) {
	w.t.Helper()
	if !w.run(7*time.Minute, until) { // a member may be waited for as long as a start takes
		w.fail("waited in vain for %s", what)
	}
}

func (w *world) turn(standby bool) {
	w.note("standby cluster: %v", standby)
	w.far.on, w.far.guarded = standby, w.far.guarded && standby
	w.maintenance(false)
}

// relayed reports whether one member leads and streams from the remote, and the others stream from it, all on the
// remote's timeline.
func (w *world) relayed() bool {
	leaders := 0
	for _, n := range w.nodes {
		switch {
		case !n.up || !n.pg.streaming || n.pg.upstream == nil || n.pg.branch != w.far.pg.branch:
			return false
		case n.s.Phase == Relaying && n.pg.upstream.Remote && n.s.mayActAsLeader() && n.stored().Leader.Name == n.name:
			leaders++
		case n.s.Phase != Following || n.pg.upstream.Remote:
			return false
		}
	}
	return leaders == 1
}

// farTrouble is the remote's absence, or its failover to a server that lacks what this cluster has.
func (w *world) farTrouble() {
	p := w.far.pg
	if w.pick(2) == 0 {
		w.note("the remote is away")
		p.running = false
		w.after(w.between(0, 8*time.Second), func() { p.running = true })
		return
	}
	w.note("the remote fails over")
	p.lsn = max(p.branch.fork+1, p.lsn-min(p.lsn, events.LSN(w.pick(2)*300)))
	p.promote(events.HistoryLine{Timeline: p.branch.number + 10}) // beyond the numbers that rogues take
}

// With any faults in a standby cluster or at its remote, nothing is made writable. After the faults all members follow
// the remote's history, and a promotion then has all that the remote wrote.
func TestAStandbyClusterSurvives(t *testing.T) {
	t.Parallel()
	for _, seed := range chosenSeeds(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := standbyWorld(t, seed, 1+seed%3, seed%2 == 1)
			for range 6 + w.pick(6) {
				if w.pick(4) == 0 {
					w.farTrouble()
				} else {
					w.trouble()
				}
				w.run(w.between(0, 3*time.Second), nil)
			}
			w.peace()
			w.run(8*time.Second, nil)
			w.expect("a standby cluster in peace", w.relayed)
			far := w.far.pg
			far.recovery = true
			w.run(time.Second, nil)
			w.turn(false)
			w.expect("a cluster of its own", w.healthy)
			if !far.contained(w.primary().pg) {
				w.fail("the promoted cluster lacks what the remote wrote")
			}
		})
	}
}

// The members' files in a demoted cluster don't name a remote. It stays a standby cluster when the store loses the
// config key, with or without the members' journals. It follows the remote again at the latest when the key has been
// rewritten.
func TestAStandbyClusterIsNotPromotedByALoss(t *testing.T) {
	t.Parallel()
	for _, seed := range chosenSeeds(15) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := standbyWorld(t, seed, 3, true)
			w.run(time.Second, nil)
			operator := w.store.Client("operator")
			defer func() { _ = operator.Close() }()
			loss, restart := seed%5, seed/5%3
			if loss == 2 {
				restart %= 2 // without a journal an older copy can't be told from a promotion
			}
			if loss < 3 {
				w.perform(nil, []string{"f", "n", "o"}[loss])
			} else {
				write := []dcs.Write{{Key: dcs.KeyConfig, Delete: true}, dcs.Put(dcs.KeyConfig, []byte("{{"))}[loss-3]
				if _, err := operator.Commit(context.Background(), dcs.Txn{Writes: []dcs.Write{write}}); err != nil {
					t.Fatal(err)
				}
			}
			for _, n := range w.nodes[:3*min(restart, 1)] {
				n.kill()
				if restart == 2 {
					n.s = State{}
				}
				w.after(w.between(0, 4*time.Second), n.start)
			}
			w.run(15*time.Second, nil)
			w.calm = true
			if restart == 2 || restart == 1 && loss >= 3 {
				w.turn(true)
			}
			w.expect("a standby cluster", w.relayed)
		})
	}
}

// The members' files in a promoted cluster still name the remote, which has no effect.
func TestAPromotedClusterStaysOne(t *testing.T) {
	for _, seed := range chosenSeeds(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := standbyWorld(t, seed, 3, false)
			w.turn(false)
			w.expect("a cluster of its own", w.healthy)
			w.run(time.Second, nil)
			w.stepped = func(n *node, _, after State, _ events.Entry, _ Decision) {
				if after.Phase == Relaying {
					w.fail("%s goes by its file", n.name)
				}
			}
			if seed%2 == 1 {
				w.perform(nil, "f")
			}
			for _, n := range w.nodes {
				n.kill()
				w.after(w.between(0, 2*time.Second), n.start)
			}
			w.run(5*time.Second, nil)
			w.expect("a cluster of its own again", w.healthy)
		})
	}
}
