package takeover

import (
	"fmt"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

func flushed(b, c events.LSN) []events.StandbyState {
	return []events.StandbyState{{Name: "b", State: "streaming", Flushed: b, Replayed: 1}, {Name: "c", Flushed: c, Replayed: 1}}
}

// At the last observation the primary was at 100, and b and c had flushed 80 and 90. Only b was stalled then. Two more observations follow.
func TestSinceWhenAStandbyIsStalled(t *testing.T) {
	var before events.PostgresState
	start := func() *Situation {
		s := cutOffPrimary()
		before = events.PostgresState{Position: 100, Standbys: flushed(80, 90)}
		s.Postgres.Standbys, s.Stalls = flushed(80, 90), []Stall{{"b", 80, then}}
		return s
	}
	cases[string]{
		"neither has moved":      {func(*Situation) {}, "b:4s c:1s "},
		"b has flushed more":     {func(s *Situation) { s.Postgres.Standbys[0].Flushed++ }, "c:1s "},
		"c had nothing to flush": {func(*Situation) { before.Position = 90 }, "b:4s "},
		"c is no standby":        {func(s *Situation) { s.Postgres.Standbys[1].Replayed = 0 }, "b:4s "},
		"c is at b's position":   {func(s *Situation) { before.Standbys, s.Postgres.Standbys = flushed(80, 80), flushed(80, 80) }, "b:4s c:1s "},
		"both have b's name":     {func(s *Situation) { before.Standbys[1].Name, s.Postgres.Standbys[1].Name = "b", "b" }, "b:4s b:1s "},
	}.check(t, start, func(s *Situation) (out string) {
		s.NoteStalls(before)
		s.Now = s.Now.Add(time.Second)
		s.NoteStalls(before)
		for _, st := range s.Stalls {
			out += fmt.Sprintf("%s:%s ", st.Name, s.Now.Sub(st.Since))
		}
		return out
	})
}

// The agents of b and c answer, but neither confirms WAL. Commits wait for b.
func TestWhenAStalledStandbyIsLost(t *testing.T) {
	start := func() *Situation {
		s := cutOffPrimary()
		s.Heard[0].Since, s.Heard[1].Since = 0, 0
		s.Now, s.Postgres.SyncNames, s.Stalls = then.Add(stallLimit), "b", []Stall{{"b", 80, then}, {"c", 90, then}}
		return s
	}
	cases[string]{
		"at the limit":                  {func(*Situation) {}, "b,c"},
		"just before":                   {func(s *Situation) { s.Now-- }, "c"},
		"when it is noticed":            {func(s *Situation) { s.Now = then.Add(stallNoticed) }, "c"},
		"before that":                   {func(s *Situation) { s.Now = then.Add(stallNoticed - 1) }, ""},
		"retry_timeout is longer":       {func(s *Situation) { s.Settings.RetryTimeout = time.Minute }, "c"},
		"the leader's link may be down": {func(s *Situation) { s.Heard[0].Unsure = true }, "c"},
		"it was down meanwhile":         {func(s *Situation) { s.Heard[0].Sure = then + 1 }, "c"},
		"the leader was frozen":         {(*Situation).AfterFreeze, ""},
	}.check(t, start, func(s *Situation) string { return quorum.Join(s.LostStandbys(), ",") })
}

// The connection under b's name has confirmed nothing for stallLimit, and b publishes that it doesn't stream.
func TestWhichConnectionIsAbandoned(t *testing.T) {
	start := func() *Situation {
		s := cutOffPrimary()
		s.Now, s.Stalls, s.Postgres.Standbys, s.View.Members[1].DataID = then.Add(stallLimit), []Stall{{"b", 80, then}}, flushed(80, 90), "B"
		return s
	}
	streams := func(beside string) func(*Situation) {
		return func(s *Situation) {
			s.View.Members[1].ReplicationState, s.Postgres.Standbys[1] = "streaming", events.StandbyState{Name: "b", State: beside}
		}
	}
	cases[bool]{
		"that one":                {func(*Situation) {}, true},
		"not sooner":              {func(s *Situation) { s.Now-- }, false},
		"not while b can't tell":  {func(s *Situation) { s.View.Members[1].State = "starting" }, false},
		"one beside a new stream": {streams("catchup"), true},
		"not one beside a login":  {streams("startup"), false},
	}.check(t, start, func(s *Situation) bool { _, found := s.Abandoned(); return found })
}
