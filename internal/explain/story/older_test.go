package story

import (
	"encoding/json"
	"testing"

	"github.com/pgregent/regent/internal/health"
)

// givesWay reports whether the advice of a brief, given in JSON, is replaced while the cluster has a problem.
func givesWay(t *testing.T, answer string) bool {
	t.Helper()
	var b Brief
	if err := json.Unmarshal([]byte(answer), &b); err != nil {
		t.Fatal(err)
	}
	return b.Within(health.Assessment{Severity: health.Warning}).Do != b.Do
}

func TestBriefsOfOlderReleasesAreUnderstoodByTheirText(t *testing.T) {
	for answer, want := range map[string]bool{
		`{"do": "Nothing."}`: true,
		`{"do": "Nothing urgent. Changed settings wait."}`:                                        true,
		`{"do": "Nothing. PostgreSQL streams again.", "trouble": true, "code": "replay-delayed"}`: true,
		`{"do": "Wait: it continues by itself."}`:                                                 false,
	} {
		if givesWay(t, answer) != want {
			t.Errorf("%s: want %t", answer, want)
		}
	}
}
