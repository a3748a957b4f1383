package live

import (
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/pgregent/regent/internal/sandbox"
)

func TestTheFailureTableIsEnglishAndCountsNoWaitingOfTheScripts(t *testing.T) {
	var r Report
	for _, s := range scripts(t) {
		x := (&lab{key: s.labOn(sandbox.Etcd3Store)}).result(s)
		x.Outcome, x.Outage, x.Streaming = Kept, time.Second, time.Minute
		r.Results = append(r.Results, x)
	}
	var table strings.Builder
	if err := r.Markdown(&table); err != nil {
		t.Fatal(err)
	}
	cells := map[string]string{}
	for line := range strings.Lines(table.String()) {
		if strings.ContainsFunc(line, func(r rune) bool { return unicode.Is(unicode.Han, r) }) {
			t.Errorf("Chinese in %s", line)
		}
		if row := strings.Split(strings.Trim(line, "| \n"), " | "); len(row) == 5 {
			cells[row[0]] = row[4]
		}
	}
	for name, want := range map[string]string{
		"12-failover": "until the operator acts", "12-switchover": seePerformance, "12-restart": "1.00 s",
		"21-node-frozen-sync-failsafe": "1.00 s<br>with `ttl` 20",
	} {
		if cells[name] != want {
			t.Errorf("%s: %q, want %q", name, cells[name], want)
		}
	}
}
