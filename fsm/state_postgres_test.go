package fsm

import (
	"testing"

	"github.com/pgregent/regent/events"
)

// PostgreSQL says that it streams. Nothing has come for a loop_wait, and the leader has published more.
func TestAConnectionThatBringsNothingIsNoStreamToTheEnd(t *testing.T) {
	silent := func() *State {
		s := raceAsync()
		p := &s.Postgres
		p.State.Streaming, p.State.Received, p.State.Replayed, s.Memory.Position = true, 100, 100, 200
		p.StreamEnd, p.ReplayedAt = 1, s.Now.Add(-s.Settings.LoopWait)
		return s
	}
	raceCases{
		"it is silent":          {raceUnchanged, false},
		"not for that long yet": {func(s *State, _ *events.Peer) { s.Now-- }, true},
		"the leader is idle":    {func(s *State, _ *events.Peer) { s.Memory.Position = 100 }, true},
		"only replay stands":    {func(s *State, _ *events.Peer) { s.Postgres.State.Received++ }, true},
		"it has just begun":     {func(s *State, _ *events.Peer) { s.Postgres.StreamEnd = 0 }, true},
	}.check(t, silent, "it has streamed until now", func(s *State) bool {
		s.noteStreamEnd(silent().pg())
		return s.Postgres.StreamEnd == s.Now
	})
}
