package slots

import "testing"

func TestWhenAStandbyMayRestartForItsCopies(t *testing.T) {
	starting := func(i int) change { return func(s *Situation) { s.View.Members[i].State = "starting" } }
	for name, c := range map[string]struct {
		change  change
		overdue bool
		may     bool
	}{
		"it streams":                      {func(*Situation) {}, false, true},
		"it is in another phase":          {func(s *Situation) { s.Following = false }, false, false},
		"it is on an older timeline":      {func(s *Situation) { s.View.Members[0].Timeline = 2 }, false, false},
		"it doesn't stream":               {func(s *Situation) { s.Postgres.Streaming = false }, false, false},
		"another standby starts":          {starting(2), false, false},
		"that one has taken too long":     {starting(2), true, true},
		"the leader starts, however long": {starting(0), true, false},
	} {
		s, w := standby(), Progress{Fetched: now}
		s.Following = true
		if c.overdue {
			w.Fetched = now.Add(-copyTimeout)
		}
		c.change(s)
		if (w.restartBlocked(s) == "") != c.may {
			t.Errorf("%s: %q", name, w.restartBlocked(s))
		}
	}
}
