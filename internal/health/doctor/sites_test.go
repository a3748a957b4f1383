package doctor

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/health"
)

func TestTheHealthCheckHasAVerdictForEachSite(t *testing.T) {
	e := &exam{facts: &facts{}}
	e.verdict = health.Assessment{Headline: "a is the primary.", Leader: "a", Failover: health.Failover{Successor: "b"}}
	plain := e.health()
	e.verdict.Sites = []health.SiteLoss{{Site: "east", Survives: health.Yes}, {Site: "west", Survives: health.No}}
	want := plain + " Loss of the site east: survives, may lose commits. Loss of the site west: outage."
	if got := e.health(); got != want || strings.Contains(plain, "site") {
		t.Errorf("%q, want %q", got, want)
	}
}
