package fsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

// edit commits the write that an operator makes of the authoritative store's content.
func (w *world) edit(write func(events.ClusterView) dcs.Write) {
	operator := w.stores[w.deciding()].Client("operator")
	defer func() { _ = operator.Close() }()
	v, _ := w.view(operator)
	if _, err := operator.Commit(w.t.Context(), dcs.Txn{Writes: []dcs.Write{write(v)}}); err != nil {
		w.fail("edit the store: %v", err)
	}
}

// missMigration migrates the cluster while a standby is down. The old store never answers that member again.
func (w *world) missMigration(withTerm bool) (late *node) {
	term := func(n uint64) {
		w.edit(func(events.ClusterView) dcs.Write {
			return dcs.Put(dcs.KeyTerm, dcs.EncodeTerm(events.Term{Number: n}))
		})
	}
	term(100)
	w.run(time.Second, nil)
	p := w.primary()
	if late = w.nodes[0]; late == p {
		late = w.nodes[1]
	}
	late.powerOff()
	w.run(5*time.Second, nil)
	w.command(late)
	w.run(5*time.Second, nil)
	if p.at == late.at {
		w.fail("the cluster has not arrived")
	}
	if !withTerm {
		for _, n := range w.nodes {
			if n != late {
				n.s.Memory.Term = 0
			}
		}
		term(1)
	}
	late.home().Cut(string(late.name), true)
	late.home().Cut("watch-"+string(late.name), true)
	return late
}

// The member is the first to start after a power failure, and the configuration has changed since the migration.
func TestAMemberThatMissedAMigrationJoinsAndChangesNothing(t *testing.T) {
	for _, migration := range []string{"the first", "the second", "by an earlier release"} {
		for _, file := range []string{"the new store", "dcs_target"} {
			t.Run(fmt.Sprintf("%s, its file has %s", migration, file), func(t *testing.T) {
				w := newWorld(t, 1, 3, args{})
				w.calm, w.twoStores = true, true
				w.run(20*time.Second, w.healthy)
				if migration == "the second" {
					w.command()
					w.expect("the first migration", func() bool { return w.arrivedAt(1) })
				}
				late := w.missMigration(migration != "by an earlier release")
				to, edited := 1-late.at, ""
				w.edit(func(v events.ClusterView) dcs.Write {
					edited = `{"edited":true,` + string(v.Config.Raw[1:])
					return dcs.Put(dcs.KeyConfig, []byte(edited))
				})
				w.run(time.Second, nil)
				for _, n := range w.nodes {
					n.powerOff()
				}
				w.run(5*time.Second, nil)
				if late.set.HasTarget = file == "dcs_target"; !late.set.HasTarget {
					late.at = to
					late.connect()
				}
				late.start()
				w.run(3*time.Second, nil)
				for _, n := range w.nodes {
					n.start()
				}
				w.expect("all members in the new store", func() bool { return w.arrivedAt(to) })
				w.run(time.Second, nil)
				for _, n := range w.nodes {
					if got := string(n.s.view().Config.Raw); got != edited || n.s.StoreEpoch() != fmt.Sprint("e", w.moves) {
						w.fail("%s has the configuration %s, in the store %q", n.name, got, n.s.StoreEpoch())
					}
				}
			})
		}
	}
}

func TestWhenAMemberFollowsTheClusterToItsTarget(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*State, *events.Arrival)
		want   bool
	}{
		"a later migration":          {func(*State, *events.Arrival) {}, true},
		"its store answers":          {func(s *State, _ *events.Arrival) { s.Store.DownSince = 0 }, false},
		"it is the leader":           {func(s *State, _ *events.Arrival) { s.gainLock(20) }, false},
		"another cluster":            {func(_ *State, a *events.Arrival) { a.System = "7000000000000000002" }, false},
		"it remembers no cluster":    {func(s *State, _ *events.Arrival) { s.Memory = Memory{} }, true},
		"a target abandoned by hand": {func(_ *State, a *events.Arrival) { a.Epoch = "e1" }, false},
		"an old backup":              {func(_ *State, a *events.Arrival) { a.Term-- }, false},
		"the same, after an earlier release": {func(s *State, a *events.Arrival) {
			a.Term, s.Memory.Epoch, s.Memory.Config = 4, "", dcs.EncodeMove(nil, &events.StoreMove{Epoch: "e1", Phase: events.MoveSettled})
		}, false},
	} {
		s, a := termFollower(), &events.Arrival{Epoch: "e2", System: testSystemID, Term: 5}
		s.Settings.HasTarget, s.Store.DownSince, s.Memory.Epoch = true, s.Now, "e1"
		c.change(s, a)
		if s.missedMigration(a) != c.want {
			t.Errorf("%s: it follows: %v", name, !c.want)
		}
	}
}
