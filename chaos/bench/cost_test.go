package bench

import (
	"math"
	"testing"
	"time"
)

func TestAReadinessCheckIsSpreadOverItsPeriod(t *testing.T) {
	after, end := reading{cpu{320, 3010, 50}, time.Unix(10, 0)}, reading{cpu{360, 3030, 150}, time.Unix(30, 0)}
	for before, wants := range map[reading]map[string]float64{
		{at: time.Unix(0, 0)}: {AgentCPU: 3, ServerCPU: 11, OtherCPU: 5, RoundCPU: 11},
		after:                 {AgentCPU: 2, ServerCPU: 1, OtherCPU: 5, RoundCPU: 0}, // Patroni makes none
	} {
		for name, want := range wants {
			if got := cpuValues(before, after, end)[name]; math.Round(100*got) != 100*want {
				t.Errorf("%s is %g, and not %g", name, got, want)
			}
		}
	}
}
