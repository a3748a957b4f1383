package bench

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/internal/lab/sandbox"
)

func TestComparisonTable(t *testing.T) {
	contestants := []Contestant{{Name: "one"}, {Name: "other"}}
	rows := []Comparison{{Fault: "freeze", Goal: "0 lost", Floor: 350 * time.Millisecond, Cells: []Cell{
		{Outage: []time.Duration{21 * time.Second, 300 * time.Millisecond, 400 * time.Millisecond}, Lost: 2, Whole: 2500 * time.Millisecond},
		{Outage: []time.Duration{22 * time.Second}, Lost: 1585, Two: 180 * time.Millisecond, Trouble: "not whole"},
	}}, {Fault: "not played", Cells: make([]Cell, 2)}}
	var b strings.Builder
	ComparisonTable(&b, contestants, rows, Traffic{"reads": {0, 4.5}})
	want := `| Fault | Regent's goal | Bare PostgreSQL | one | other |
|---|---|---|---|---|
| freeze | 0 lost | 0.35 s | 0.40 s<br>max: 21.0 s<br>rows lost: 2<br>all stream: 2.50 s | 22.0 s<br>rows lost: 1585<br>two primaries: 0.18 s<br>**not whole** |
| not played |  |  |  |  |
| idle: reads a second, three members | | | 0.00 | 4.50 |
`
	if b.String() != want {
		t.Errorf("got\n%s\nwant\n%s", b.String(), want)
	}
}

// Each fault has a name for --only. Patroni's lost rows are counted and do not end the comparison.
func TestComparedFaultsAreNamed(t *testing.T) {
	for _, takeover := range []bool{false, true} {
		seen := map[string]bool{}
		for _, f := range (CompareOptions{Takeover: takeover}).faults() {
			if f.name == "" || seen[f.name] || !strings.Contains(f.steps, "allow lost rows") {
				t.Errorf("fault %q has no name, is named twice, or may lose nothing", f.name)
			}
			seen[f.name] = true
		}
	}
}

func TestEveryFaultIsAScript(t *testing.T) {
	all := slices.Concat(floorLines(), outageLines(time.Second), defaultTTLLines(), takeoverLines(),
		CompareOptions{}.faults(), CompareOptions{Takeover: true}.faults())
	all = append(all, CompareOptions{Store: sandbox.ConfigMapsStore}.faults()...)
	for _, row := range speedRows(time.Minute) {
		all = append(all, outageLine{name: row.name, steps: row.steps})
	}
	for _, l := range all {
		if _, err := live.Compose(l.name, l.steps); err != nil {
			t.Error(err)
		}
	}
}
