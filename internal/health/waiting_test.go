package health

import (
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

func TestWaitIsTheAdviceOnlyWhileSomethingMakesProgress(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*fsm.State)
		want   string
	}{
		"nothing happens": {func(*fsm.State) {}, "no progress for 1h0m0s. Check what it waits for"},
		"no answer":       {func(s *fsm.State) { s.Postgres.State.Running, s.Postgres.State.Why = true, "not listening" }, "(not listening)"},
		"just begun":      {func(s *fsm.State) { s.Since = s.Now - 1 }, "Wait"},
		"a step ended":    {func(s *fsm.State) { s.Postgres.After = s.Now - 1 }, "Wait"},
		"replay":          {func(s *fsm.State) { s.Postgres.ReplayedAt = s.Now - 1 }, "Wait"},
		"crash recovery":  {func(s *fsm.State) { s.Postgres.State.Advancing = true }, "Wait"},
		"a rewind":        {func(s *fsm.State) { s.Op = &fsm.Flight{Kind: fsm.Rewind{}.Kind()} }, "Wait"},
	} {
		s := &fsm.State{Self: "a", Phase: fsm.Rejoining, Now: events.Instant(time.Hour)}
		tc.change(s)
		if got := waitRemedy(ReportOf(s, false)); !strings.Contains(got, tc.want) {
			t.Errorf("%s: %s", name, got)
		}
	}
}
