package fsm

import (
	"testing"

	"github.com/pgregent/regent/events"
)

func TestWhenAStandbyIsRestartedForARecoverySetting(t *testing.T) {
	same := func(*State) {}
	for name, c := range map[string]struct {
		pending string
		change  func(*State)
		want    bool
	}{
		"another archive":       {"restore_command", same, true},
		"another slot":          {"primary_slot_name", same, true},
		"an ordinary setting":   {"shared_buffers", same, false},
		"the old login works":   {"primary_conninfo", func(s *State) { s.Rejoin.Stalls = 1 }, false},
		"the stream just ended": {"primary_conninfo", func(s *State) { s.Postgres.State.Streaming = false }, false},
		"the old login fails":   {"primary_conninfo", func(s *State) { s.Postgres.State.Streaming, s.Rejoin.Stalls = false, 1 }, true},
		"a standby leader":      {"restore_command", func(s *State) { s.Phase = Relaying }, true},
		"a promotion":           {"restore_command", func(s *State) { s.Phase = Promoting }, false},
		"maintenance mode":      {"restore_command", func(s *State) { s.Settings.Pause = true }, false},
		"paused replay":         {"restore_command", func(s *State) { s.Postgres.State.ReplayPaused = true }, false},
		"no store":              {"restore_command", func(s *State) { s.Store.DownSince = 1 }, false},
		"no leader":             {"restore_command", func(s *State) { s.Store.View.Leader.Name = "" }, false},
		"a switchover": {"restore_command", func(s *State) {
			s.Store.View.Failover = events.FailoverRequest{Candidate: s.Self, Version: 99}
		}, false},
	} {
		s := played(t, "replica").s
		s.Postgres.State.PendingReason = []byte(`{"` + c.pending + `":{"old_value":"?","new_value":"?"}}`)
		c.change(&s)
		if got, why := s.standbyNeedsRestart(); got != c.want {
			t.Errorf("%s: %t: %s", name, got, why)
		}
	}
}
