package agent

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/fsm"
)

// Decisions that need an operator are logged as errors. Each rule that severity.go names exists in the state machine.
func TestWhatAHumanMustDoIsAnError(t *testing.T) {
	var stories strings.Builder
	files, err := filepath.Glob("../../../fsm/testdata/scripts/*")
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
