package agent

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/fsm/succession"
)

// Decisions that need an operator are logged as errors. Each rule that severity.go names exists in the state machine.
func TestWhatAHumanMustDoIsAnError(t *testing.T) {
	var stories strings.Builder
	files, err := filepath.Glob("../../fsm/testdata/scripts/*")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range files {
		content, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		stories.Write(content)
	}
	for level, rules := range map[slog.Level][]string{slog.LevelError: needHuman(), slog.LevelWarn: degraded(),
		slog.LevelInfo: {"leading/leading"}} {
		for _, rule := range rules {
			if got := severity(fsm.Decision{Reason: fsm.Reason{Rule: rule}}); got != level {
				t.Errorf("%s is %v, want %v", rule, got, level)
			}
			if !strings.Contains(stories.String(), "\n"+rule+": ") {
				t.Errorf("no script shows the rule %s: was it renamed?", rule)
			}
		}
	}
	for trigger, want := range map[fsm.Trigger]slog.Level{fsm.DataLost: slog.LevelError, fsm.PostgresCrashed: slog.LevelWarn,
		fsm.Promoted: slog.LevelInfo} {
		if got := severity(fsm.Decision{Trigger: trigger}); got != want {
			t.Errorf("%s is %v, want %v", trigger, got, want)
		}
	}
}

func TestTheLevelOfAWaitFollowsFromItsEnding(t *testing.T) {
	for ends, want := range map[succession.End][2]slog.Level{
		"":                    {slog.LevelInfo, slog.LevelInfo},
		succession.ByItself:   {slog.LevelWarn, slog.LevelWarn},
		succession.ByFailover: {slog.LevelWarn, slog.LevelError},
		succession.ByRemedy:   {slog.LevelWarn, slog.LevelError},
	} {
		s := fsm.State{Phase: fsm.Racing, Now: 11}
		s.Memory.Free, s.Settings.TTL, s.Race.Holdup.Ends = 1, 10, ends
		atFirst := holdupSeverity(&s)
		s.Now++
		if got := [2]slog.Level{atFirst, holdupSeverity(&s)}; got != want {
			t.Errorf("%q, within a ttl and after it: %v, want %v", ends, got, want)
		}
	}
}
