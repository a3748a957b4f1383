package cli

import (
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
)

// These are rows of the manual's table.
func TestWhichPlannedStepsEmptyUnloggedTables(t *testing.T) {
	testset.OnlyAll(t)
	l := startWith(t, unhurried(1))
	l.onPrimary("CREATE UNLOGGED TABLE u AS SELECT 1")
	l.Must(l.Leader.RestartPostgres(l.Ctx))
	for _, step := range []struct {
		paused bool
		rows   string
	}{{true, "1"}, {false, "0"}} {
		l.maintenance(step.paused)
		l.Must(l.Leader.StopAgent(l.Ctx))
		l.powerOn()
		l.Must(l.Leader.AwaitHealthy(l.Ctx))
		if rows := l.execute(l.Leader, "SELECT count(*) FROM u"); rows != step.rows {
			t.Errorf("%+v: %s rows", step, rows)
		}
	}
}
