package pgmgr

import (
	"testing"
	"time"
)

func TestWhenAStartingStandbyAwaitsWAL(t *testing.T) {
	const first = "startup recovering 000000010000000000000003"
	for name, c := range map[string]struct {
		title      string
		after      time.Duration
		open, want bool
	}{
		"it finds no more WAL":         {first, walOverdue, false, true},
		"only for a moment":            {first, walOverdue - 1, false, false},
		"it tries another timeline":    {"startup waiting for 000000020000000000000003", walOverdue, false, true},
		"it has reached the next file": {"startup waiting for 000000010000000000000004", walOverdue, false, false},
		"it replays slowly":            {first, walOverdue, true, false},
		"its stream delivers nothing":  {first, recoveryStalls, true, true},
		"its title names no segment":   {"startup", time.Hour, false, false},
	} {
		w := recoveryWatch{work: newActivity("")}
		w.awaitsWAL(first, true, w.work.Moved)
		if got := w.awaitsWAL(c.title, c.open, w.work.Moved.Add(c.after)); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
