package cli

import (
	"testing"

	"github.com/pgregent/regent/internal/lab/testset"
)

// These are rows of the manual's table.
func TestWhichPlannedStepsEmptyUnloggedTables(t *testing.T) {
	testset.OnlyAll(t)
	l := startWith(t, unhurried(1))
	l.onPrimary("CREATE UNLOGGED TABLE u AS SELECT 1")
	l.must(l.primary.RestartPostgres(l.ctx))
	for _, step := range []struct {
		paused bool
		rows   string
	}{{true, "1"}, {false, "0"}} {
		l.maintenance(step.paused)
		l.must(l.primary.StopAgent(l.ctx))
		l.powerOn()
		l.must(l.primary.AwaitHealthy(l.ctx))
		if rows := l.execute(l.primary, "SELECT count(*) FROM u"); rows != step.rows {
			t.Errorf("%+v: %s rows", step, rows)
		}
	}
}
