package takeover

import (
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

func TestWhomAStandbyListensTo(t *testing.T) {
	outsider := func(s *Situation) { s.View.Sync.Standbys = nil }
	voter := func(s *Situation) {
		s.Settings.TakeoverAfter, s.View.Sync.Standbys, s.View.Sync.Quorum = 0, []events.NodeName{"b", "c"}, 1
	}
	blind := func(s *Situation) { voter(s); s.StoreDown = true }
	cases[string]{
		"a voter, without takeovers":   {voter, ""},
		"the same, without the store":  {blind, "c"},
		"the same, and c has the lock": {func(s *Situation) { blind(s); s.View.Leader.Name = "c" }, ""},
		"the same, and nobody votes":   {func(s *Situation) { blind(s); s.View.Sync.Quorum = 0 }, ""},
		"in the sync key":              {func(*Situation) {}, "ac"},
		"outside of it":                {outsider, "a"},
		"c takes no part":              {func(s *Situation) { s.View.Members[2].Takeover = false }, "a"},
		"synchronous mode is off":      {func(s *Situation) { s.Settings.Sync = false }, ""},
		"takeovers are off":            {func(s *Situation) { s.Settings.TakeoverAfter = 0 }, ""},
		"it streams from c":            {func(s *Situation) { outsider(s); s.SiteUpstream = "c" }, "ac"},
		"the same, and c is a Patroni": {func(s *Situation) { outsider(s); s.SiteUpstream, s.View.Members[2].Regent = "c", "" }, "a"},
	}.check(t, func() *Situation {
		s := abandonedStandby()
		s.View.Members[1].ConnURL, s.View.Members[2].Regent = "postgres://b:5432/postgres", "test"
		return s
	}, func(s *Situation) (names string) {
		s.Review()
		if len(s.Heard) != len(s.Listens()) {
			t.Errorf("it listens to %v, and remembers %v", s.Listens(), s.Heard)
		}
		for _, h := range s.Heard {
			names += string(h.Last.Member)
		}
		return names
	})
}

func TestWhatAChangeOfHeartbeatsLeaves(t *testing.T) {
	const now = then + 5
	for name, c := range map[string]struct {
		before Heard
		pulse  events.Pulse
		want   Heard
	}{
		"silence has lasted when it is reported": {Heard{}, events.PulseSilent, Heard{Since: now.Add(-events.PulseLate)}},
		"a refusal is new":                       {Heard{}, events.PulseGone, Heard{Since: now}},
		"a refusal after silence is not":         {Heard{Since: then}, events.PulseGone, Heard{Since: then}},
		"a return ends the question":             {Heard{Since: then, Question: Question{Open: true}}, events.PulseBeats, Heard{Once: true}},
		"and shows that the own link works":      {Heard{Since: then, Unsure: true}, events.PulseBeats, Heard{Once: true, Sure: now}},
	} {
		s := Situation{Now: now, Heard: []Heard{c.before}}
		c.want.Last.Pulse = c.pulse
		s.Absorb(c.want.Last)
		if s.Heard[0] != c.want {
			t.Errorf("%s: %+v", name, s.Heard)
		}
	}
}

func TestAFreezeLeavesOnlyWhoWasEverReached(t *testing.T) {
	s := cutOffPrimary()
	s.AfterFreeze()
	if Hears(s.Heard, "b") != (Heard{Last: events.PulseChanged{Member: "b"}, Once: true}) {
		t.Errorf("%+v", s.Heard)
	}
}

func TestAnEarlierStateKeepsWhatItHasHeard(t *testing.T) {
	for name, change := range map[string]func(*Situation){
		"a freeze":      (*Situation).AfterFreeze,
		"an answer":     func(s *Situation) { s.View.Sync.Version++; s.reviewQuestion() },
		"the own link":  func(s *Situation) { s.Leading = true; s.CheckOwnLink() },
		"a flow of WAL": func(s *Situation) { s.NoteFlow(events.PostgresState{Streaming: true, Received: 1}, s.Now) },
	} {
		s := streamingStandby()
		earlier, want := s.Heard, slices.Clone(s.Heard)
		change(s)
		if !slices.Equal(earlier, want) || slices.Equal(s.Heard, want) {
			t.Errorf("%s: from %+v to %+v", name, earlier, s.Heard)
		}
	}
}

// streamingStandby is abandonedStandby with a stream that has not ended.
func streamingStandby() *Situation {
	s := abandonedStandby()
	s.Postgres.Streaming, s.Postgres.Received = true, 100
	return s
}

func TestForHowLongAFlowOfWALStandsInForHeartbeats(t *testing.T) {
	flowed := func(ago time.Duration) func(*Situation) {
		return func(s *Situation) { s.Heard[0].Confirmed = s.Now.Add(-ago) }
	}
	compared := func(with events.Instant) func(*Situation) {
		return func(s *Situation) { s.NoteFlow(events.PostgresState{Streaming: true, Received: 90}, with) }
	}
	cases[events.NodeName]{
		"less than three checks ago":   {flowed(1125*time.Millisecond - 1), ""},
		"three checks ago":             {flowed(1125 * time.Millisecond), "a"},
		"until the silence began":      {func(s *Situation) { flowed(0)(s); s.Heard[0].Since = s.Now }, "a"},
		"from a leader that refuses":   {func(s *Situation) { flowed(0)(s); s.Heard[0].Last.Pulse = events.PulseGone }, "a"},
		"since well into the silence":  {compared(then.Add(events.PulseLate / 2)), ""},
		"perhaps only before it":       {compared(then.Add(events.PulseLate/2 - 1)), "a"},
		"none, from one never reached": {func(s *Situation) { s.Heard[0].Once = false; s.NoteFlow(*s.Postgres, s.Now) }, "a"},
	}.check(t, streamingStandby, (*Situation).Misses)
}

func TestWhenAStreamIsWatched(t *testing.T) {
	cases[events.Instant]{
		"the leader is unreachable": {func(*Situation) {}, then.Add(375 * time.Millisecond)},
		"only c is":                 {func(s *Situation) { s.Heard[0].Since = 0; losesC(s) }, 0},
		"the stream has ended":      {func(s *Situation) { s.Postgres.Streaming = false }, 0},
		"takeovers are off":         {func(s *Situation) { s.Settings.TakeoverAfter = 0 }, 0},
	}.check(t, streamingStandby, func(s *Situation) events.Instant { return s.FlowCheckDue(then) })
}

// Only b is silent.
func TestALeaderReadsTheStoreBeforeItGivesAStandbyUp(t *testing.T) {
	type does struct{ read, giveUp bool }
	after := func(d time.Duration) func(*Situation) {
		return func(s *Situation) {
			s.Settings.TakeoverAfter, s.Now, s.Contact = 2*time.Second, then.Add(d), then.Add(d)
		}
	}
	cases[does]{
		"the store stays silent":           {func(s *Situation) { s.CheckOwnLink(); s.Now = s.Now.Add(time.Minute) }, does{read: true}},
		"the same, with b as the only one": {func(s *Situation) { s.Heard = s.Heard[:1] }, does{read: true}},
		"it has answered":                  {after(1400 * time.Millisecond), does{giveUp: true}},
		"no flow of WAL could be seen yet": {after(1300 * time.Millisecond), does{}},
		"b was never reached":              {func(s *Situation) { s.Contact, s.Heard[0].Once = s.Now, false }, does{}},
	}.check(t, func() *Situation { s := cutOffPrimary(); hearsC(s); return s }, func(s *Situation) does {
		return does{s.CheckOwnLink(), len(s.LostStandbys()) > 0}
	})
}
