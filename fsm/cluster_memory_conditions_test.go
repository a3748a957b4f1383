package fsm

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/pgregent/regent/events"
)

func TestWhatANewRunRemembers(t *testing.T) {
	all := Memory{
		Term: 5, Version: 6, Status: 7, Sync: events.Sync{Version: 8, Leader: "a"}, Since: 1, Free: 2, FreeWall: 3, LeftAt: 4,
	}
	released := all
	released.Newest, released.Returned, released.Older = 1, 2, 3
	for name, c := range map[string]struct{ got, want Memory }{
		"all is the same": {released.begun(true, true), all},
		"another boot":    {all.begun(false, true), Memory{Term: 5, Version: 6, Sync: all.Sync}},
		"another store":   {all.begun(true, false), Memory{Sync: events.Sync{Leader: "a"}, Since: 1, Free: 2, FreeWall: 3, LeftAt: 4}},
	} {
		if !reflect.DeepEqual(c.got, c.want) {
			t.Errorf("%s: %+v", name, c.got)
		}
	}
}

// sees has the member remember its view a moment later, after that change.
func sees(s *State, change func(*events.ClusterView)) *Memory {
	s.Now++
	s.Wall++
	change(&s.Store.View)
	s.remember(s.view())
	return &s.Memory
}

func TestSinceWhenTheLeaderKeyIsFree(t *testing.T) {
	s := termFollower()
	leader := s.leader()
	if m := sees(s, func(v *events.ClusterView) { v.Leader, v.Status.Version = events.Leader{}, 7 }); m.Status != 7 {
		t.Errorf("it remembers %+v", m)
	}
	if m := sees(s, func(v *events.ClusterView) { v.Status.Version++ }); m.Free != s.Now || m.FreeWall != s.Wall {
		t.Errorf("after a member has led unseen: %+v", m)
	}
	if m := sees(s, func(v *events.ClusterView) { v.Leader = leader }); m.Free != 0 || m.FreeWall != 0 || m.Status != 0 || s.freeFor() != 0 {
		t.Errorf("under a leader: %+v", m)
	}
}

func TestEachLeadershipIsRememberedOnItsOwn(t *testing.T) {
	for name, c := range map[string]struct {
		next  events.Leader
		fresh bool
	}{
		"the same key":                  {events.Leader{Name: "a", Version: 20}, false},
		"the same member, a later key":  {events.Leader{Name: "a", Version: 21}, true},
		"another member, after a reset": {events.Leader{Name: "c", Version: 20}, true},
	} {
		s := termFollower()
		sees(s, func(v *events.ClusterView) { v.Status.Optime = 500 })
		m := sees(s, func(v *events.ClusterView) { v.Leader, v.Status.Optime = c.next, 400 })
		if m.Leader != c.next.Name || m.Version != c.next.Version || m.Since == s.Now != c.fresh || m.Position == 400 != c.fresh {
			t.Errorf("%s: %+v", name, m)
		}
	}
}

func TestWhichMembersAreRememberedAsDeparted(t *testing.T) {
	s := termFollower()
	with := func(names ...events.NodeName) (gone string, justNow bool) {
		m := sees(s, func(v *events.ClusterView) {
			v.Members = nil
			for _, n := range names {
				v.Members = append(v.Members, raceMember(n))
			}
		})
		for _, x := range m.Departed {
			gone += string(x.Name)
		}
		return gone, m.LeftAt == s.Now
	}
	for _, step := range []struct {
		there   []events.NodeName
		gone    string
		justNow bool
	}{
		{[]events.NodeName{"a", "c", "d"}, "", false},
		{[]events.NodeName{"a", "d"}, "c", true},
		{[]events.NodeName{"a", "d"}, "c", false},
		{[]events.NodeName{"a"}, "dc", true},
		{[]events.NodeName{"a", "c"}, "d", false},
	} {
		if gone, justNow := with(step.there...); gone != step.gone || justNow != step.justNow {
			t.Errorf("with %v: %q have left, just now: %t", step.there, gone, justNow)
		}
	}
	var many []events.Member
	for i := range 2*maxDeparted + 2 {
		many = append(many, raceMember(events.NodeName(fmt.Sprint("m", i/2))))
	}
	if gone := departed(many, nil); len(gone) != maxDeparted || gone[0].Name == gone[1].Name {
		t.Errorf("of many, each known twice: %v", gone)
	}
	s.Memory.Departed[0].APIURL = ""
	if len(s.Peers()) != 2 {
		t.Errorf("a member without an address is asked: %v", s.Peers())
	}
}

func TestWhichViewReplacesTheRememberedCluster(t *testing.T) {
	another := func(s *State, _ *events.Peer) { s.Store.View.Initialize.SystemID = otherSystemID }
	itsData := func(s *State, c *events.Peer) { another(s, c); s.Postgres.State.Data.SystemID = otherSystemID }
	base := func() *State {
		s := termFollower()
		s.Postgres.Known, s.Memory.Kind, s.Store.View.Sync = true, kindStandby, events.Sync{Version: 9, Leader: "a"}
		return s
	}
	remembers := func(what func(*Memory) bool) func(*State) bool {
		return func(s *State) bool { return what(sees(s, func(*events.ClusterView) {})) }
	}
	cases := raceCases{
		"its own cluster":                   {raceUnchanged, true},
		"another one":                       {another, false},
		"another one, whose data it has":    {itsData, true},
		"the same, and it is marked":        {func(s *State, c *events.Peer) { itsData(s, c); termMarked(s, c) }, true},
		"another one, before it has looked": {func(s *State, c *events.Peer) { itsData(s, c); s.Postgres.Known = false }, false},
	}
	cases.check(t, base, "it takes the sync key", remembers(func(m *Memory) bool { return m.Sync.Leader == "a" }))
	cases.check(t, base, "it takes the kind", remembers(func(m *Memory) bool { return m.Kind == kindOwn }))
	raceCases{
		"a store without a cluster, and no data": {func(s *State, _ *events.Peer) {
			s.Store.View.Initialize, s.Postgres.State.Data.SystemID = events.Initialize{}, ""
		}, false},
		"its own claim": {func(s *State, _ *events.Peer) { s.Store.View.Initialize = events.Initialize{Version: 3, By: "b"} }, true},
	}.check(t, base, "it forgets", remembers(func(m *Memory) bool { return m.System == "" && (m.Term == 0 || m.Sync.Leader == "a") }))
}
