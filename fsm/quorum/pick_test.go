package quorum

import (
	"testing"

	"github.com/pgregent/regent/events"
)

// Of a, b and c, which are 0, 10 and 20 bytes behind, two are to be waited for.
func TestWhomCommitsWaitFor(t *testing.T) {
	for name, c := range map[string]struct {
		change     func(*Situation)
		on, quorum string
	}{
		"the nearest":             {func(*Situation) {}, "2 (a,b)", "ANY 2 (a,b,c)"},
		"who is named":            {func(s *Situation) { s.Key.Standbys = names[1:] }, "2 (b,c)", "ANY 2 (a,b,c)"},
		"sync_priority":           {func(s *Situation) { s.Members[2].Tags.SyncPriority = 2 }, "2 (a,c)", "ANY 2 (a,b,c)"},
		"nosync":                  {func(s *Situation) { s.Members[0].Tags.NoSync = true }, "2 (b,c)", "ANY 2 (b,c)"},
		"nofailover":              {func(s *Situation) { s.Members[0].Tags.NoFailover = true }, "2 (b,c)", "ANY 2 (b,c)"},
		"nofailover, and needed":  {func(s *Situation) { s.Members[0].Tags.NoFailover, s.Silent = true, names[2:] }, "2 (a,b)", "ANY 2 (a,b)"},
		"maximum_lag_on_syncnode": {func(s *Situation) { s.MaxLag = 5 }, "a", "ANY 1 (a)"},
		"another timeline":        {func(s *Situation) { s.Members[0].Timeline = 1 }, "2 (b,c)", "ANY 2 (b,c)"},
		"nobody":                  {func(s *Situation) { s.Silent = names }, "", ""},
		"nobody, strict":          {func(s *Situation) { s.Silent, s.Strict = names, true }, events.SyncHolder, events.SyncHolder},
	} {
		for any, want := range map[bool]string{false: c.on, true: c.quorum} {
			s := known{}.situation(wish{streams: setOf(names), count: 2, any: any})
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
