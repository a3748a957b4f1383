package figures

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/live"
)

func TestACellSaysHowManyTrialsItHasAndHidesNoHarm(t *testing.T) {
	const s = time.Second
	for _, c := range []struct {
		trials      []Trial
		long, short string
		failed      bool
	}{
		{nil, "**not measured**", "**not measured**", true},
		{[]Trial{{Outage: s}}, "1.00 s<br>one trial", "1.00 s, one trial", false},
		{[]Trial{{Outage: 9 * s}, {Outage: s}, {Outage: 2 * s}}, "2.00 s<br>3 trials: 1.00 s to 9.00 s", "2.00 s", false},
		{[]Trial{{Outage: s, Lost: 7}, {Outage: 2 * s, Lost: 3, Two: s}},
			"2.00 s<br>2 trials: 1.00 s to 2.00 s<br>**two primaries for 1.00 s**<br>**rows lost: 7**",
			"2.00 s, **two primaries for 1.00 s**, **rows lost: 7**", false},
		{[]Trial{{Failure: "no cluster"}, {Outage: s}},
			"1.00 s<br>one trial<br>**failed trials: 1**", "1.00 s, one trial, **failed trials: 1**", true},
	} {
		cell := Cell{Trials: c.trials}
		failed := len(Results{Cells: []Cell{cell}}.Failed()) > 0
		if cell.text(false) != c.long || cell.text(true) != c.short || failed != c.failed {
			t.Errorf("%v: %q and %q, failed: %t", c.trials, cell.text(false), cell.text(true), failed)
		}
	}
}

func TestEveryEventIsAScript(t *testing.T) {
	for _, e := range events() {
		if _, err := live.Compose(e.name, e.steps); err != nil {
			t.Error(err)
		}
	}
}

func TestThePagesShowTheKeptResults(t *testing.T) {
	read := func(file string) []byte {
		text, err := os.ReadFile("../../../../" + file)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	var r Results
	if err := json.Unmarshal(read("docs/reference/performance.json"), &r); err != nil {
		t.Fatal(err)
	}
	for page, table := range map[string][]byte{"docs/reference/performance.md": r.Table(), "README.md": r.Short()} {
		if !strings.Contains(string(read(page)), string(table)) {
			t.Errorf("%s lacks this table; run `make figures ARGS=--render`:\n%s", page, table)
		}
	}
}
