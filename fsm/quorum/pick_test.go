package quorum

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// Of a, b and c, which are 0, 10 and 20 bytes behind, two are to be waited for.
func TestWhomCommitsWaitFor(t *testing.T) {
	for name, c := range map[string]struct {
		change     func(*Situation)
		on, quorum string
	}{
		"the nearest":            {func(*Situation) {}, "2 (a,b)", "ANY 2 (a,b,c)"},
		"who is named":           {func(s *Situation) { s.Key.Standbys = names[1:] }, "2 (b,c)", "ANY 2 (a,b,c)"},
		"sync_priority":          {func(s *Situation) { s.Members[2].Tags.SyncPriority = 2 }, "2 (a,c)", "ANY 2 (a,b,c)"},
		"nosync":                 {func(s *Situation) { s.Members[0].Tags.NoSync = true }, "2 (b,c)", "ANY 2 (b,c)"},
		"nofailover":             {func(s *Situation) { s.Members[0].Tags.NoFailover = true }, "2 (b,c)", "ANY 2 (b,c)"},
		"nofailover, and needed": {func(s *Situation) { s.Members[0].Tags.NoFailover, s.Silent = true, names[2:] }, "2 (a,b)", "ANY 2 (a,b)"},
		"a delayed replica":      {func(s *Situation) { s.Members[0].ApplyDelay = time.Hour }, "2 (a,b)", "ANY 2 (b,c)"},
		"a short delay":          {func(s *Situation) { s.Members[0].ApplyDelay = time.Second }, "2 (a,b)", "ANY 2 (a,b,c)"},
		"delayed, with a priority": {
			func(s *Situation) { s.Members[2].ApplyDelay, s.Members[2].Tags.SyncPriority = time.Hour, 2 }, "2 (a,c)", "ANY 2 (a,b)",
		},
		"delayed, and requested": {
			func(s *Situation) { s.Members[2].ApplyDelay, s.Requested = time.Hour, "c" }, "3 (a,b,c)", "ANY 2 (a,b,c)",
		},
		"delayed, in a site of its own": {
			func(s *Situation) {
				s.CrossSite, s.Site, s.Members[2].Site, s.Members[2].ApplyDelay = events.CrossSiteBalanced, "x", "y", time.Hour
			}, "2 (a,c)", "ANY 2 (a,b)",
		},
		"delayed, or nofailover": {
			func(s *Situation) { s.Members[0].Tags.NoFailover, s.Members[2].ApplyDelay = true, time.Hour }, "2 (b,c)", "ANY 2 (b,c)",
		},
		"maximum_lag_on_syncnode": {func(s *Situation) { s.MaxLag = 5 }, "a", "ANY 1 (a)"},
		"another timeline":        {func(s *Situation) { s.Members[0].Timeline = 1 }, "2 (b,c)", "ANY 2 (b,c)"},
		"nobody":                  {func(s *Situation) { s.Silent = names }, "", ""},
		"nobody, strict":          {func(s *Situation) { s.Silent, s.Strict = names, true }, events.SyncHolder, events.SyncHolder},
	} {
		for any, want := range map[bool]string{false: c.on, true: c.quorum} {
			s := known{}.situation(request{streams: setOf(names), count: 2, any: any})
			for i := range s.Standbys {
				s.Standbys[i].Flushed = events.LSN(100 - 10*i)
			}
			c.change(s)
			if got, _ := s.Pick(); got.Text() != want {
				t.Errorf("%s: %q, not %q", name, got.Text(), want)
			}
		}
	}
}

// The sync key and the setting name a, and no standby can be chosen.
func TestWhenStrictModeWaitsForAStandbyThatIsAway(t *testing.T) {
	stream := events.StandbyState{Name: "a", State: "streaming", Flushed: 5, Replayed: 5}
	for name, c := range map[string]struct {
		change func(*Situation)
		waits  bool
	}{
		"it is down":                      {func(*Situation) {}, true},
		"it has no member key":            {func(s *Situation) { s.Members = nil }, true},
		"it streams without its agent":    {func(s *Situation) { s.Members, s.Standbys = nil, []events.StandbyState{stream} }, true},
		"two stream under its name":       {func(s *Situation) { s.Members, s.Standbys = nil, []events.StandbyState{stream, stream} }, false},
		"an impostor can't be blocked":    {func(s *Situation) { s.Standbys, s.Failed = []events.StandbyState{stream}, true }, false},
		"it streamed before it went down": {func(s *Situation) { s.Standbys, s.Stale = []events.StandbyState{stream}, true }, true},
		"it is tagged nosync":             {func(s *Situation) { s.Members[0].Tags.NoSync = true }, false},
		"it runs, and does not stream":    {func(s *Situation) { s.Members[0].State = "running" }, true},
		"it runs on other data":           {func(s *Situation) { s.Members[0].State, s.Members[0].DataID = "running", "restored" }, false},
		"commits wait for another":        {func(s *Situation) { s.InForce = "b" }, false},
		"the mode is not strict":          {func(s *Situation) { s.Strict = false }, false},
	} {
		s := &Situation{
			Self: "leader", Strict: true, InForce: "a", Members: []events.Member{{Name: "a", State: "stopped", DataID: "A"}},
			Key: events.Sync{Leader: "leader", Standbys: []events.NodeName{"a"}, Data: []events.SyncData{{Member: "a", ID: "A"}}},
		}
		c.change(s)
		if got, _ := s.Pick(); (got.Text() == "a") != c.waits {
			t.Errorf("%s: commits are to wait for %q", name, got.Text())
		}
	}
}
