package fsm

import (
	"testing"

	"github.com/pgregent/regent/events"
)

// The sync key goes from a to b, and then a rewinds. Each case changes one thing.
func TestRowsAreSavedUnlessTheFailoverWasAnOrdinaryOne(t *testing.T) {
	type names = []events.NodeName
	type world struct {
		*State
		next *events.ClusterView
	}
	inQuorum := func(self events.NodeName) func(world) {
		return func(w world) { w.Self, w.Memory.Sync.Standbys, w.Memory.Sync.Quorum = self, names{"b", "c"}, 1 }
	}
	for name, c := range map[string]struct {
		change       func(world)
		acknowledged bool
	}{
		"ordinary":                {func(world) {}, false},
		"the key names no data":   {func(w world) { w.Memory.Sync.Data = nil }, false},
		"one of two that had all": {func(w world) { w.Self, w.Memory.Sync.Standbys = "c", names{"b", "c"} }, false},
		"the primary of a quorum": {inQuorum("a"), false},
		"a standby of a quorum":   {inQuorum("c"), true},
		"b was not synchronous":   {func(w world) { w.Memory.Sync.Standbys = names{"c"} }, true},
		"b has other data":        {func(w world) { w.next.Members[0].DataID = "restored" }, true},
		"no key is remembered":    {func(w world) { w.Memory.Sync = events.Sync{} }, true},
		"a promotion was missed":  {func(w world) { w.Rejoin.Verdict.UpstreamTimeline = 3 }, true},
		"the mode is off":         {func(w world) { w.Settings.Sync, w.Memory.Sync = false, events.Sync{} }, false},
	} {
		s := &State{Self: "a", Settings: events.Settings{Sync: true}}
		s.Memory.Sync = events.Sync{Leader: "a", Standbys: names{"b"}, Data: []events.SyncData{{Member: "b", ID: "B"}}}
		s.Rejoin.Verdict = &events.Divergence{LocalTimeline: 1, UpstreamTimeline: 2}
		v := events.ClusterView{
			Initialize: events.Initialize{SystemID: testSystemID}, Leader: events.Leader{Name: "b"}, Sync: events.Sync{Leader: "b"},
			Members: []events.Member{{Name: "b", DataID: "B", Role: "primary", State: "running", ConnURL: "postgres://b:5432/postgres"}},
		}
		c.change(world{s, &v})
		s.Store.View, s.Store.Known = v, true
		for range 2 { // later views change nothing
			s.rememberLeadership(v)
		}
		if got := s.rewind(); got.Acknowledged != c.acknowledged || got.Upstream.Name != "b" {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
