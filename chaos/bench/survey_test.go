package bench

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/chaos/production"
	"github.com/pgregent/regent/internal/sandbox"
)

func TestEveryFaultIsAScript(t *testing.T) {
	for _, f := range slices.Concat(embeddedFaults(), sharedFaults(), takeoverFaults(), kubernetesFaults(), productionFaults(time.Minute)) {
		for _, agent := range []sandbox.Program{sandbox.Regent, sandbox.Patroni} {
			if _, err := live.Compose(f.name, Survey{}.caseOf(f, &Cluster{Program: agent}).Steps); err != nil {
				t.Error(err)
			}
		}
	}
}

func TestARowWithoutAFaultRunsOnlyWhenItIsNamed(t *testing.T) {
	s := Survey{Profile: &production.Sizes{}}
	if slices.ContainsFunc(s.faults(), func(f fault) bool { return f.faultless }) {
		t.Error("it runs unasked")
	}
	s.Only = SitesRow
	if got := s.faults(); len(got) != 1 || got[0].name != SitesRow {
		t.Errorf("--only %s chooses %v", SitesRow, got)
	}
}

func TestACellShowsTheWorstHarm(t *testing.T) {
	all := []measurement{
		{Outage: 21 * time.Second, Lost: 2, Streaming: 2500 * time.Millisecond},
		{Outage: 300 * time.Millisecond, Window: 180 * time.Millisecond},
	}
	want := "21.0 s<br>2 trials: 0.30 s to 21.0 s<br>**two primaries for 0.18 s**<br>**rows lost: 2**<br>s until all stream: 2.5"
	if got := summary(all); got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

func TestOnlyRegentIsHeldToItsGuarantees(t *testing.T) {
	for agent, want := range map[sandbox.Program]bool{sandbox.Regent: true, sandbox.Patroni: false} {
		if err := verdict("row", []measurement{{Program: agent, Outcome: live.Broken}}); errors.Is(err, live.ErrViolation) != want {
			t.Errorf("%s: %v", agent, err)
		}
	}
}
