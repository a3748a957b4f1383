package bench

import (
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/internal/sandbox"
)

func TestStaleReadsAreAResultOnlyWithTwoPrimariesOfPatroni(t *testing.T) {
	stale := judge.Violation{Kind: judge.NotLinear, Text: "list 1"}.String()
	for name, c := range map[string]struct {
		program sandbox.Program
		two     time.Duration
		why     []string
		fails   bool
	}{
		"Patroni":         {sandbox.Patroni, time.Second, []string{stale, stale}, false},
		"Regent":          {sandbox.Regent, time.Second, []string{stale}, true},
		"one primary":     {sandbox.Patroni, 0, []string{stale}, true},
		"another failure": {sandbox.Patroni, time.Second, []string{stale, "no member streams"}, true},
	} {
		trial := measurement{Outcome: live.Broken, Program: c.program, Two: c.two, Why: c.why}
		if why := trial.Failure(); (why != "") != c.fails {
			t.Errorf("%s: the failure is %q", name, why)
		}
	}
}
