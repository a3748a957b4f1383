package fsm

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/mem"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// Each simulated world gets random faults, and then none. Two members must never accept writes at the same time. Within
// a minute after the faults, there must be a primary that all others follow. A failing seed prints its events, and the
// command to repeat it.
func TestTheClusterSurvives(t *testing.T) {
	t.Parallel()
	seeds := 24
	if testing.Short() {
		seeds = 6
	}
	for _, seed := range chosenSeeds(seeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			a := args{}
			if seed%5 == 4 {
				a["start_timeout"] = "0s"
			}
			w := newWorld(t, uint64(seed), 1+seed%4, a)
			switch seed % 3 {
			case 1:
				w.endLate(mem.EtcdLateness)
			case 2:
				w.endLate(mem.ConsulLateness)
			}
			if !w.run(30*time.Second, w.healthy) {
				w.fail("no healthy cluster within 30 s of the start")
			}
			for range 6 + w.pick(6) {
				w.trouble()
				w.run(w.between(0, 3*time.Second), nil)
			}
			w.peace()
			if !w.heals() {
				w.fail("no healthy cluster within a minute of peace")
			}
			since := w.now
			w.run(5*time.Second, nil)
			if !w.healthy() || w.now.Sub(since) != 5*time.Second {
				w.fail("the cluster did not stay healthy")
			}
		})
	}
}

// heals reports whether the cluster is healthy within a minute. If a member is waiting for one that has lost its data
// or is unreachable, that wait is added.
func (w *world) heals() bool {
	if w.run(time.Minute, w.healthy) {
		return true
	}
	waits := slices.ContainsFunc(w.nodes, func(n *node) bool { return n.s.Race.Waits })
	return waits && w.run(w.nodes[0].set.PrimaryStartTimeout+time.Minute, w.healthy)
}

var seedsAsked = flag.Int("seeds", 0, "play that many worlds in each test of worlds")

// chosenSeeds returns that many seeds, or as many as the flag says, and the rare ones, which reach situations that few
// others do. The gate plays half of a long series, and `make test-all` all of it.
func chosenSeeds(seeds int, rare ...int) []int {
	if *seedsAsked > 0 {
		seeds = *seedsAsked
	} else if seeds >= 12 && !testing.Short() && !testset.All() && !testset.Stress() {
		seeds /= 2
	}
	out := make([]int, seeds)
	for i := range out {
		out[i] = i
	}
	for _, seed := range rare {
		if seed >= seeds {
			out = append(out, seed)
		}
	}
	return out
}

// playAgain is the command for the world of a test called Test…/SEED.
func playAgain(test string) string {
	top, sub, _ := strings.Cut(test, "/")
	seed, err := strconv.Atoi(sub)
	if err != nil {
		return fmt.Sprintf("go test ./fsm -run '^%s$'", top)
	}
	return fmt.Sprintf("go test ./fsm -run '^%s$/^%d$' -seeds %d", top, seed, seed+1)
}

// endLate has the stores end leases as late as real ones do.
func (w *world) endLate(by mem.Lateness) {
	for _, s := range w.stores {
		s.EndLate(by, w.between)
	}
}

// situations are states that state machines reach under faults.
func situations(t testing.TB) []State {
	var visited []State
	for seed := range 4 {
		w := newWorld(t, uint64(1000+seed), 3, args{})
		if seed%2 == 1 {
			w.run(time.Second, w.healthy)
			w.synchronous(true)
		}
		for range 15 {
			w.run(w.between(0, 2*time.Second), nil)
			for range 8 {
				w.run(20*time.Millisecond, nil)
				for _, n := range w.nodes {
					if n.up {
						visited = append(visited, n.s)
					}
				}
			}
			w.trouble()
		}
	}
	return representatives(visited)
}

// trouble injects one fault, or an operator's request. It never deletes the leader key by hand: while the leader's
// agent is dead or frozen, that voids the guarantee.
func (w *world) trouble() {
	n := w.nodes[w.pick(len(w.nodes))]
	if p := w.primary(); p != nil && w.pick(2) == 0 {
		n = p
	}
	for w.pick(3) == 0 {
		w.storeTrouble(n)
	}
	switch w.pick(16) {
	case 0:
		n.kill()
		w.after(w.between(0, 4*time.Second), n.start)
	case 1:
		w.note("%s PostgreSQL killed", n.name)
		n.pg.die(false, false)
	case 2:
		w.note("%s node killed", n.name)
		n.kill()
		n.pg.die(false, false)
		n.boots++
		if w.pick(3) == 0 {
			w.note("%s its journal is lost", n.name)
			n.s = State{}
		}
		w.after(w.between(0, 6*time.Second), n.start)
	case 3:
		w.note("%s cut off from the store", n.name)
		w.setOffline(n, true)
		w.after(w.between(0, 5*time.Second), func() { w.setOffline(n, false) })
	case 4:
		o := w.nodes[w.pick(len(w.nodes))]
		key := [2]int{min(n.index, o.index), max(n.index, o.index)}
		w.note("%s and %s can't talk", n.name, o.name)
		w.cut[key] = true
		w.after(w.between(0, 5*time.Second), func() { delete(w.cut, key) })
	case 5:
		if n.up && !n.frozen {
			w.note("%s asked to end", n.name)
			n.take(events.ShutdownRequested{By: "SIGTERM"})
		}
	case 6:
		n.freeze(w.between(200*time.Millisecond, 4*time.Second))
	case 7:
		if n.up && !n.frozen {
			w.note("%s switchover asked for", n.name)
			n.take(events.SwitchoverRequested{ID: "s", From: n.name, To: w.someone()})
		}
	case 8:
		if n.up && !n.frozen {
			w.note("%s restart asked for", n.name)
			n.take(events.RestartRequested{ID: "r"})
		}
	case 9:
		if p := n.pg; p.running && p.recovery && !n.frozen {
			n.promoteByHand()
		}
	case 10:
		ttl := []time.Duration{2 * time.Second, 3 * time.Second, 5 * time.Second}[w.pick(3)]
		w.note("ttl becomes %s", ttl)
		for _, x := range w.nodes {
			x.set.TTL = ttl
			x.later(w.between(0, 100*time.Millisecond), func() { x.take(events.ConfigChanged{Settings: x.set}) })
		}
	case 12:
		if w.syncOn {
			return // nothing is guaranteed in maintenance mode
		}
		w.maintenance(true)
		if w.pick(3) > 0 {
			w.after(w.between(0, 4*time.Second), func() { w.maintenance(false) })
		}
	case 14:
		if n.up && !n.frozen {
			w.note("%s new copy asked for", n.name)
			n.take(events.ReinitRequested{ID: "i", Force: w.pick(2) == 0})
		}
	case 15:
		if n.up && !n.frozen {
			at := n.w.now.Add(w.between(0, 2*time.Second))
			w.note("%s restart scheduled", n.name)
			n.take(events.RestartRequested{ID: "l", Schedule: &events.RestartSchedule{At: "later", Wall: int64(at)}})
		}
	case 13:
		if n.up && !n.frozen && !w.syncOn { // a failover may lose acknowledged commits
			w.note("%s failover asked for", n.name)
			n.take(events.FailoverRequested{ID: "f", To: n.name})
		}
	case 11:
		another := slices.ContainsFunc(w.nodes, func(o *node) bool { return o != n && o.pg.data })
		if another && len(w.nodes) > 2 && !n.pg.writable() && !w.sole(n) {
			n.pg.wipe()
		}
	}
}

// maintenance turns the mode on or off in the config key.
func (w *world) maintenance(on bool) {
	if w.moves > 0 {
		return // the config key has more to say
	}
	w.note("maintenance mode: %v", on)
	raw := w.withKind(w.config(on))
	operator := w.store.Client("operator")
	defer func() { _ = operator.Close() }()
	_, err := operator.Commit(context.Background(), dcs.Txn{Writes: []dcs.Write{dcs.Put(dcs.KeyConfig, []byte(raw))}})
	if err != nil {
		w.fail("write the config key: %v", err)
	}
}

func (w *world) storeTrouble(n *node) {
	kinds := []mem.Kind{mem.Refuse, mem.Lose, mem.LoseReply, mem.Delay}
	ops := []mem.Op{"", mem.OpView, mem.OpCommit, mem.OpGrant, mem.OpRenew, mem.OpRevoke}
	f := mem.Fault{Client: string(n.name), Op: ops[w.pick(len(ops))], Kind: kinds[w.pick(len(kinds))], Times: 1 + w.pick(4)}
	if f.Kind == mem.Refuse && f.Op != mem.OpCommit {
		f.Kind = mem.Lose // a lease that is there is never refused
	}
	w.note("%s store fault %+v", n.name, f)
	store := w.store
	if w.twoStores {
		store = w.stores[w.pick(2)]
	}
	store.Inject(f)
	if !w.holdsUp {
		w.after(w.between(0, 800*time.Millisecond), func() { store.Deliver() })
	}
}

func (w *world) setOffline(n *node, off bool) {
	n.offline = off
	for _, s := range w.stores {
		s.Cut(string(n.name), off)
	}
}

func (w *world) someone() events.NodeName {
	if i := w.pick(len(w.nodes) + 1); i < len(w.nodes) {
		return w.nodes[i].name
	}
	return ""
}

// peace ends all faults. What is under way goes on.
func (w *world) peace() {
	w.note("peace")
	w.calm = true
	for _, s := range w.stores {
		s.ClearFaults()
		s.Deliver()
	}
	clear(w.cut)
	clear(w.refused)
	for _, n := range w.nodes {
		w.setOffline(n, false)
	}
	w.maintenance(false)
}

// Without faults, a switchover and a clean shutdown of the leader's agent lose nothing, and take only the time to stop
// and promote. The death of a node takes a ttl and a race.
func TestChangesOfTheLeader(t *testing.T) {
	t.Parallel()
	seeds := 6
	if testing.Short() {
		seeds = 2
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newWorld(t, uint64(seed), 3, args{})
			w.calm = true
			if !w.run(20*time.Second, w.healthy) {
				w.fail("no healthy cluster")
			}
			for range 3 {
				w.change("switchover", 600*time.Millisecond, true, func(old *node) {
					old.take(events.SwitchoverRequested{ID: "s", From: old.name})
				})
				w.change("end of the agent", 600*time.Millisecond, true, func(old *node) {
					old.take(events.ShutdownRequested{By: "SIGTERM"})
				})
				w.change("death of the node", 3*time.Second, false, func(old *node) {
					old.kill()
					old.pg.die(false, false)
					w.after(5*time.Second, old.start)
				})
				w.change("death of the agent", 3*time.Second, false, func(old *node) {
					old.kill()
					w.after(5*time.Second, old.start)
				})
			}
		})
	}
}

// change changes the leader, and checks the outage and the loss.
func (w *world) change(what string, outage time.Duration, lossless bool, do func(*node)) {
	w.t.Helper()
	w.run(200*time.Millisecond, nil) // the replicas' agents have seen them stream
	old := w.primary()
	w.note("%s of %s", what, old.name)
	do(old)
	last := w.wrote
	moved := func() bool { p := w.primary(); return p != nil && p != old }
	if !w.run(outage+100*time.Millisecond, func() bool {
		if p := w.primary(); p == old {
			last = w.now
		}
		return moved()
	}) {
		w.fail("%s: no other primary", what)
	}
	if gap := w.now.Sub(last); gap > outage {
		w.fail("%s: nobody accepted writes for %s", what, gap)
	}
	w.t.Logf("%s: nobody accepted writes for %s", what, w.now.Sub(last).Round(time.Millisecond))
	if lossless && !old.pg.contained(w.primary().pg) {
		w.fail("%s: the new primary lacks what the old one had", what)
	}
	if !w.run(20*time.Second, w.healthy) {
		w.fail("%s: no healthy cluster afterwards", what)
	}
}
