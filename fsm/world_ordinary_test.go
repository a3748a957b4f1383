package fsm

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// These worlds have ordinary operations: operators stop and start members in any order, nodes lose power, and hosts are
// busy. No write is lost, as long as a member that has it returns while the others wait for it.
//
// A story is a list of steps. A is the leader when it begins, and X+Y means both members at once.
//
//	t:X  stop the agent of X           f:A  empty the store
//	k:X  cut the power of X            n:A  replace the store with a new one
//	s:X  start X                       b:A  back the store up
//	r:X  restart PostgreSQL on X       o:A  restore that backup
//	y:A  turn synchronous mode on      m:A  raise max_connections

// play goes through the steps, and remembers after each what was written last.
func (w *world) play(story string, hasty bool) []written {
	w.t.Helper()
	members := w.byRole()
	var rows []written
	for step := range strings.FieldsSeq(story) {
		verb, whom, _ := strings.Cut(step, ":")
		w.note("step %s", step)
		for name := range strings.SplitSeq(whom, "+") {
			w.perform(members[name[0]-'A'], verb)
		}
		if !hasty {
			w.run(4*time.Second, w.settledDown)
		}
		w.run(w.between(0, 600*time.Millisecond), nil)
		if p := w.primary(); p != nil {
			row := written{by: p.name, branch: p.pg.branch, lsn: p.pg.lsn}
			w.run(2*time.Second, func() bool { return !strings.Contains(story, "k:") || w.copied(row) })
			if !strings.Contains(story, "k:") || w.copied(row) {
				w.note("%s wrote %d on timeline %d", row.by, row.lsn, row.branch.number)
				rows = append(rows, row)
			}
		}
	}
	return rows
}

// byRole lists the primary first.
func (w *world) byRole() []*node {
	out := []*node{w.primary()}
	for _, n := range w.nodes {
		if n != out[0] {
			out = append(out, n)
		}
	}
	return out
}

func (w *world) perform(n *node, verb string) {
	switch verb {
	case "t":
		n.off = true
		n.take(events.ShutdownRequested{By: "SIGTERM"})
		if !w.run(25*time.Second, func() bool { return !n.up }) {
			w.fail("%s does not end", n.name)
		}
	case "k":
		n.off = true
		n.kill()
		n.pg.die(false, false)
		n.boots++
	case "f":
		w.note("the store forgets everything")
		w.store.Forget()
	case "n":
		w.note("another store takes its place")
		w.generation++
		w.store.Forget()
	case "m":
		w.connections += 100
	case "r":
		w.restarts++
		id := fmt.Sprint("restart-", w.restarts)
		// A request that comes while it restarts by itself is refused, and an operator repeats it.
		w.run(25*time.Second, func() bool { return n.s.Phase != Restarting })
		n.take(events.RestartRequested{ID: id})
		if !w.run(25*time.Second, func() bool { _, answered := n.said[id]; return answered }) || !n.said[id].OK {
			w.fail("the restart of %s: %+v", n.name, n.said[id])
		}
	case "y":
		w.synchronous(true)
	case "b":
		w.copy = w.store.Backup()
	case "o":
		w.note("an older copy of the store takes its place")
		w.generation++
		w.store.Restore(w.copy)
		w.wentBack = true
	case "s":
		n.off = false
		n.start()
	}
}

// copied reports whether each running member has the row.
func (w *world) copied(row written) bool {
	for _, n := range w.nodes {
		if n.up && !n.pg.has(row) {
			return false
		}
	}
	return true
}

// settledDown reports whether one member leads, and all running members follow it.
func (w *world) settledDown() bool {
	p := w.primary()
	for _, n := range w.nodes {
		if n.up && n != p && !n.pg.streaming {
			return false
		}
	}
	return p != nil
}

// ordinary plays a story in a healthy cluster, starts all members, and checks that no row is lost.
func (w *world) ordinary(story string, hasty bool) {
	w.t.Helper()
	w.calm = true
	if !w.run(20*time.Second, w.healthy) {
		w.fail("no healthy cluster")
	}
	rows := w.play(story, hasty)
	for _, n := range w.nodes {
		n.off = false
		n.start()
	}
	if !w.run(30*time.Second, w.healthy) {
		w.fail("%s: no healthy cluster within 30 s", story)
	}
	for _, row := range rows {
		if p := w.primary(); !p.pg.has(row) {
			w.fail("%s: %s leads without what %s wrote, up to %d of timeline %d", story, p.name, row.by, row.lsn, row.branch.number)
		}
	}
}

// stories are all orders in which members can be stopped and started again, a rolling restart in a
// hurry among them.
func stories(members int) []string {
	names := []string{"A", "B", "C"}[:members]
	out := []string{"t:B s:B t:A s:A", "t:A s:A t:B s:B", "t:B t:A s:B s:A", "t:A t:B s:A t:A s:B s:A"}
	if members == 3 {
		out = []string{"t:B s:B t:C s:C t:A s:A", "t:C k:A+B s:A+B+C", "t:C k:A+B s:C s:A+B", "t:C k:A+B s:B s:A+C", "t:B t:C s:C t:A s:A s:B"}
	}
	orders := permutations(names)
	for _, down := range orders {
		for _, up := range orders {
			story := ""
			for _, n := range down {
				story += "t:" + n + " "
			}
			for _, n := range up {
				story += "s:" + n + " "
			}
			out = append(out, strings.TrimSpace(story))
		}
	}
	return out
}

func permutations(of []string) [][]string {
	if len(of) < 2 {
		return [][]string{of}
	}
	var out [][]string
	for i, first := range of {
		rest := append(append([]string(nil), of[:i]...), of[i+1:]...)
		for _, p := range permutations(rest) {
			out = append(out, append([]string{first}, p...))
		}
	}
	return out
}

func TestOrdinaryLifeCostsNothing(t *testing.T) {
	t.Parallel()
	for _, members := range []int{2, 3} {
		for i, story := range stories(members) {
			if testing.Short() && i%5 != 0 {
				continue
			}
			for _, hasty := range []bool{true, false} {
				t.Run(fmt.Sprintf("%d members %s hasty=%v", members, story, hasty), func(t *testing.T) {
					for seed := range max(1, *seedsAsked/20) {
						w := newWorld(t, uint64(seed*1000+i), members, args{"start_timeout": "60s"})
						w.busy = i%2 == 1
						w.ordinary(story, hasty)
					}
				})
			}
		}
	}
}

// A member that may not lead, or is cut off from the store, is the only one with some WAL. That WAL is not lost, and
// another member leads.
func TestWhatOthersHaveIsGotFromThem(t *testing.T) {
	for i, what := range []string{"nofailover", "cut off from the store"} {
		for seed := range 8 {
			t.Run(fmt.Sprintf("%s/%d", what, seed), func(t *testing.T) {
				w := newWorld(t, uint64(seed), 3, args{})
				w.calm = true
				if !w.run(20*time.Second, w.healthy) {
					w.fail("no healthy cluster")
				}
				members := w.byRole()
				a, b, c := members[0], members[1], members[2]
				if i == 0 {
					b.set.Tags = tags(`{"nofailover":true}`)
					b.later(0, func() { b.take(events.ConfigChanged{Settings: b.set}) })
				}
				w.run(time.Second, nil)
				c.pg.slow = w.now.Add(300 * time.Millisecond) // its stream stands still
				w.run(200*time.Millisecond, nil)
				row := written{by: a.name, branch: a.pg.branch, lsn: a.pg.lsn}
				w.run(100*time.Millisecond, func() bool { return b.pg.has(row) })
				if c.pg.has(row) || !b.pg.has(row) {
					w.fail("the stream that was to be late was not")
				}
				w.perform(a, "k")
				if i == 1 {
					w.setOffline(b, true)
				}
				if !w.run(20*time.Second, func() bool { return c.pg.writable() }) {
					w.fail("%s does not lead", c.name)
				}
				if !c.pg.has(row) {
					w.fail("%s leads without what %s had", c.name, b.name)
				}
			})
		}
	}
}

// Nothing is lost when the store loses all its keys. No member leads that lacks what others have, and the settings are
// restored.
func TestAStoreThatForgetsCostsNothing(t *testing.T) {
	t.Parallel()
	for i, story := range []string{
		"f:A", "t:C f:A s:C", "t:C t:B f:A s:C s:B", "t:C t:B t:A f:A s:C s:B s:A", "t:B t:C f:A k:A s:C s:B s:A", "t:C k:A f:A s:C s:A",
		"n:A", "t:C n:A s:C", "t:C t:B t:A n:A s:C s:B s:A", "t:C k:A n:A s:C s:A",
		"b:A o:A", "b:A t:A s:A o:A", "b:A y:A o:A", "b:A y:A t:A t:B t:C o:A s:C s:B s:A", "b:A t:B y:A k:A o:A s:B s:A",
	} {
		for _, sync := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/sync=%v", story, sync), func(t *testing.T) {
				w := newWorld(t, uint64(i), 3, args{"start_timeout": "60s"})
				w.calm = true
				w.run(20*time.Second, w.healthy)
				w.synchronous(sync)
				if sync {
					w.run(20*time.Second, w.inSync)
				}
				w.ordinary(story, true)
				want := sync || strings.Contains(story, "y:")
				var v events.ClusterView
				if !w.run(20*time.Second, func() bool {
					v, _ = w.view(w.nodes[0].client)
					return v.Config.Version != 0 && strings.Contains(string(v.Config.Raw), `"synchronous_mode":true`) == want && w.healthy()
				}) {
					w.fail("synchronous mode should be on: %v; the config key has %q", want, v.Config.Raw)
				}
			})
		}
	}
}

// Parameters that standbys must match are raised, and some or all members are restarted in any order. Replicas restart
// by themselves, and can take over.
func TestRaisedParametersStopNobody(t *testing.T) {
	t.Parallel()
	var all []string
	for _, order := range permutations([]string{"r:A", "r:B", "r:C"}) {
		all = append(all, "m:A "+strings.Join(order, " "), "m:A "+order[0]+" "+order[1]+" k:A s:A", "m:A "+order[0]+" t:A s:A")
	}
	for i, story := range all {
		t.Run(story, func(t *testing.T) {
			for seed := range 2 {
				w := newWorld(t, uint64(seed*1000+i), 3, args{"start_timeout": "60s"})
				w.connections = 100
				w.busy = i%2 == 1
				w.ordinary(story, seed == 0)
			}
		})
	}
}
