package fsm

import (
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/fsm/internal/takeover"
)

func TestWhenAnAbandonedStreamIsEnded(t *testing.T) {
	abandoned := func() *effects {
		e := questionedPrimary()
		e.Store.View.Members[1].DataID, e.Postgres.State.Standbys[0].State = "B", "streaming"
		e.Takeover.Stalls = []takeover.Stall{{Name: "b", Flushed: 90, Since: e.Now.Add(-time.Minute)}}
		return e
	}
	tried := func(ago time.Duration) func(*State) {
		return func(s *State) {
			(&effects{State: s}).endAbandonedStream()
			s.Flight, s.Now = nil, s.Now.Add(ago)
		}
	}
	leasedCases[bool]{
		"at once":                 {func(*State) {}, true},
		"again a second later":    {tried(time.Second), true},
		"not sooner":              {tried(time.Second - 1), false},
		"not in maintenance mode": {func(s *State) { s.Settings.Pause = true }, false},
	}.check(t, abandoned, func(e *effects) bool {
		return slices.Contains(raceOrders[EndStream](e.State, (*effects).endAbandonedStream), EndStream{Name: "b", Flushed: 90})
	})
}
