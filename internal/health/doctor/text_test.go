package doctor

import (
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/health"
)

func TestTheTextMergesWhatTheJSONKeeps(t *testing.T) {
	var c health.Cluster
	for _, r := range []health.Report{{Member: "a"}, {Member: "b"}} {
		r.Unusable = "ttl: abc"
		c.Reports = append(c.Reports, r)
	}
	for _, skipped := range [][]string{nil, {"members"}} {
		e := exam{facts: &facts{Config: &config.Config{}, verdict: health.Assess(c)}, skipped: skipped}
		e.assessed()
		r := Report{Findings: slices.Concat(e.found, []Finding{{"clock", Note, "not checked", "wait"}, {"layout", Note, "not checked", "wait"}})}
		e.group(&r)
		text := r.String()
		if len(r.Findings) != 5 || strings.Count(text, "[config-invalid]") != 1 || !strings.Contains(text, "1 critical, 1 warning, 1 note") ||
			!strings.Contains(text, "not checked (also for layout)") {
			t.Errorf("skipping %v: %d findings:\n%s", skipped, len(r.Findings), text)
		}
	}
}
