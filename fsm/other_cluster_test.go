package fsm

import (
	"testing"

	"github.com/pgregent/regent/events"
)

func TestWhichAnswersAreOfACopy(t *testing.T) {
	const system, counts, untilFailover, dropped = "7000000000000000001", "counts", "counts until a failover", "is dropped"
	type change = func(*State, *events.Peer)
	var (
		otherPath change = func(_ *State, p *events.Peer) { p.Path = "/test/demo/" }
		otherName change = func(_ *State, p *events.Peer) { p.OtherName = `"shop"` }
		stayed    change = func(s *State, _ *events.Peer) { s.Memory.Departed = nil }
		wasDown   change = func(s *State, _ *events.Peer) { s.Postgres.StreamEnd = 0 }
		standby   change = func(_ *State, p *events.Peer) { p.Primary = false }
		emptied   change = func(s *State, _ *events.Peer) { s.Store.View.Initialize = events.Initialize{} }
		forgot    change = func(s *State, _ *events.Peer) { s.Memory = Memory{} }
		chosen    change = func(s *State, _ *events.Peer) {
			s.Store.View.Failover = events.FailoverRequest{Version: 1, Candidate: "b"}
		}
		hasKey change = func(s *State, _ *events.Peer) { s.Store.View.Members = s.Memory.Departed }
	)
	for name, c := range map[string]struct {
		changes []change
		want    string
	}{
		"a retired member is a primary": {nil, dropped},
		"it is a standby":               {[]change{standby}, counts},
		"of a later timeline":           {[]change{standby, func(_ *State, p *events.Peer) { p.Timeline = 2 }}, dropped},
		"it has a key":                  {[]change{otherPath, hasKey, chosen}, counts},
		"it never left":                 {[]change{stayed, chosen}, counts},
		"it was the last leader":        {[]change{func(s *State, _ *events.Peer) { s.Memory.Leader = "d" }}, counts},
		"it may have led since":         {[]change{func(s *State, _ *events.Peer) { s.Store.View.Term.Number++ }}, counts},
		"maintenance mode is on":        {[]change{func(s *State, _ *events.Peer) { s.Settings.Pause = true }}, counts},
		"the DCS was emptied":           {[]change{emptied}, counts},
		"this member was down":          {[]change{wasDown}, untilFailover},
		"the same, with another path":   {[]change{wasDown, otherPath}, dropped},
		"another path, and never left":  {[]change{stayed, otherPath}, untilFailover},
		"the same, in a failover":       {[]change{stayed, otherPath, chosen}, dropped},
		"another cluster_name":          {[]change{otherName, emptied, forgot}, untilFailover},
		"the same, in a known cluster":  {[]change{otherName, forgot}, counts},
		"the same, in a remembered one": {[]change{otherName, emptied}, counts},
	} {
		s := State{Self: "b", Path: "/service/demo/", Memory: Memory{System: system, Departed: []events.Member{{Name: "d"}}}}
		s.Store.Known, s.Store.View.Initialize = true, events.Initialize{Version: 1, SystemID: system}
		s.Postgres.State.Data.SystemID, s.Postgres.StreamEnd = system, 1
		p := events.Peer{Name: "d", Reachable: true, Primary: true, Timeline: 1}
		for _, change := range c.changes {
			change(&s, &p)
		}
		got := counts
		if p = s.withoutCopies(p); !p.Reachable {
			got = dropped
		} else if p.Foreign != "" {
			got = untilFailover
		}
		if got != c.want {
			t.Errorf("%s: the answer %s, want: %s", name, got, c.want)
		}
	}
}

func TestACopyForgetsItsPrimaryOnlyWithANewPathAndWithoutTheFile(t *testing.T) {
	kept := events.ConfigCache{File: events.CacheFile{Sum: "sum"}}
	for _, c := range []struct {
		path             string
		found            *events.ConfigCache
		forgets, deposes bool
	}{
		{"/a/", &events.ConfigCache{}, false, true},
		{"/a/", &events.ConfigCache{OtherScope: true}, true, true},
		{"/b/", &events.ConfigCache{}, true, false},
		{"/b/", &kept, false, false},
		{"/b/", nil, false, false},
	} {
		s := State{Path: "/a/", Pause: Pause{Left: &events.Member{Name: "a"}}, Memory: Memory{Version: 1}}
		absorbStart(&s, events.AgentStarted{Path: c.path, Cache: c.found})
		s.Memory.Cache.Deleted = c.forgets
		deposes := s.Memory.Version != 0
		s.heedRemoval(s.view())
		if s.Memory.Copied != c.forgets || (s.Pause.Left == nil) != c.forgets || deposes != c.deposes {
			t.Errorf("%s, %+v: copied %v, suspects %v, deposes %v", c.path, c.found, s.Memory.Copied, s.Pause.Left, deposes)
		}
	}
}

func TestEachMemberIsForgottenADayAfterItLeft(t *testing.T) {
	s := State{Memory: Memory{Members: []events.Member{{Name: "c"}, {Name: "d"}}}}
	v := events.ClusterView{Leader: events.Leader{Name: "a"}, Members: []events.Member{{Name: "d"}}}
	for half, want := range []int{1, 2, 1, 0} {
		s.Wall, s.Memory = int64(half)*int64(departedFor)/2, s.Memory.begun(false, true)
		s.remember(v)
		if len(s.Memory.Departed) != want {
			t.Errorf("after %d hours it remembers %v", 12*half, s.Memory.Departures)
		}
		v.Members = nil
	}
}
