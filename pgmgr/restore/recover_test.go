package restore

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
)

func TestAResultWarnsIfTheDataEndsFarBeforeTheTarget(t *testing.T) {
	t.Parallel()
	o, backup := events.RestoreOptions{By: "time", Target: "2026-01-01 10:30:00+00"}, parseLogTime("2026-01-01 02:30:00+00")
	for commit, want := range map[string]string{
		"2026-01-01 15:59:30.5+05:30": "the last replayed commit was at 2026-01-01 10:29:30.5+00",
		"2026-01-01 11:00:00+01":      "at 2026-01-01 10:00:00+00; warning: the restored data ends 30m0s before the target",
		"":                            "no commit was replayed after the backup of 2026-01-01 02:30:00+00; warning: the restored data ends 8h",
	} {
		var r recoveryResult
		r.describe(o, backup, parseLogTime(commit))
		if !strings.Contains(r.text, want) || strings.Contains(r.text, "warning") != strings.Contains(want, "warning") {
			t.Errorf("%q: %s", commit, r.text)
		}
	}
}
