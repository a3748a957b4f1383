package bench

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/lab/sandbox"
)

func TestSpeedIsComparedWithItsGoal(t *testing.T) {
	ms := func(values ...time.Duration) []time.Duration {
		for i := range values {
			values[i] *= time.Millisecond
		}
		return values
	}
	for _, c := range []struct {
		regent  SpeedResult
		patroni []time.Duration
		want    string
	}{
		{SpeedResult{Row: "switchover", Stopped: ms(200, 900, 500)}, nil, "| 0.50 s (0.90 s) | yes | not run |"},
		{SpeedResult{Row: "switchover", Stopped: ms(700, 900, 500)}, nil, "| **no** |"},
		{SpeedResult{Row: "switchover"}, nil, "| not measured | **no** |"},
		{SpeedResult{Row: "restart", Stopped: ms(200, 2600, 500)}, nil, "| **no** |"},
		{SpeedResult{Row: "restart", Stopped: ms(200), Violations: []string{"unclean"}}, nil, "**1 violations** | **no** |"},
		{SpeedResult{Row: "stop-checkpoint", Stopped: ms(1000)}, ms(1800), "| yes | 1.80 s (1.80 s) |"},
		{SpeedResult{Row: "stop-checkpoint", Stopped: ms(1000)}, ms(900), "| **no** |"},
		{SpeedResult{Row: "stop-checkpoint", Stopped: ms(1000)}, nil, "| yes; not compared with Patroni |"},
		{SpeedResult{Row: "power-failure", Stopped: ms(54000), Recovery: ms(50000)}, nil, "crash recovery 50.0 s | yes |"},
		{SpeedResult{Row: "power-failure", Stopped: ms(56000), Recovery: ms(50000)}, nil, "| **no** |"},
		{SpeedResult{Row: BusyRow, Stopped: ms(300), Failovers: 1}, nil, "| 1 failovers, longest pause 0.30 s | **no** |"},
	} {
		c.regent.Program = sandbox.Regent
		results := []SpeedResult{c.regent}
		if c.patroni != nil {
			results = slices.Insert(results, 1, SpeedResult{Row: c.regent.Row, Program: sandbox.Patroni, Stopped: c.patroni})
		}
		var table strings.Builder
		SpeedTable(&table, results)
		if !strings.Contains(table.String(), c.want) {
			t.Errorf("no %q in\n%s", c.want, table.String())
		}
	}
}

func TestAPlannedChangeIsComparedWithTheFloor(t *testing.T) {
	planned := SpeedResult{Row: "stop", Program: sandbox.Regent, Stopped: []time.Duration{3 * time.Second}, Steps: "the steps"}
	for want, floor := range map[string][]time.Duration{
		"* `stop`: 1.5 × the floor (goal: 2 ×); the steps": {time.Second, 2 * time.Second, 9 * time.Second},
		"| no goal | not measured |  |":                    nil,
		") |  | does not apply |":                          {time.Second},
		"* `stop`: the steps":                              nil,
	} {
		var table strings.Builder
		SpeedTable(&table, []SpeedResult{{Row: floorRow, Program: sandbox.Regent, Stopped: floor}, planned})
		if !strings.Contains(table.String(), want) {
			t.Errorf("no %q in\n%s", want, table.String())
		}
	}
}
