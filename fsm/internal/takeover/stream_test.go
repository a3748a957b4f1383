package takeover

import (
	"fmt"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

func flushed(b, c events.LSN) []events.StandbyState {
	return []events.StandbyState{{Name: "b", Flushed: b}, {Name: "c", Flushed: c}}
}

// At the last observation the primary was at 100, and b and c had flushed 80 and 90. Only b was stalled then.
func TestSinceWhenAStandbyIsStalled(t *testing.T) {
	var before events.PostgresState
	start := func() *Situation {
		s := cutOffPrimary()
		before = events.PostgresState{Position: 100, Standbys: flushed(80, 90)}
		s.Postgres.Standbys, s.Stalls = flushed(80, 90), []Stall{{"b", then}}
		return s
	}
	cases[string]{
		"neither has moved":       {func(*Situation) {}, "b:3s c:0s "},
		"b has flushed more":      {func(s *Situation) { s.Postgres.Standbys[0].Flushed++ }, "c:0s "},
		"c had nothing to flush":  {func(*Situation) { before.Position = 90 }, "b:3s "},
		"synchronous mode is off": {func(s *Situation) { s.Settings.Sync = false }, ""},
	}.check(t, start, func(s *Situation) (out string) {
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
		s.Now, s.Postgres.SyncNames, s.Stalls = then.Add(stallLimit), "b", []Stall{{"b", then}, {"c", then}}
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
