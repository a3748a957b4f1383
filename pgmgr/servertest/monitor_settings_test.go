package servertest

import (
	"fmt"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
)

func TestTheMonitoringQueryIsNotTracked(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a")
	a.param("shared_preload_libraries", "pg_stat_statements")
	a.startPrimary()
	a.sql("CREATE EXTENSION pg_stat_statements SCHEMA public")
	if !a.observe().Ready {
		t.Fatal("the server was not observed")
	}
	if got := a.sql("SELECT count(*) FROM public.pg_stat_statements WHERE query LIKE '%startup_waits%'"); got != "0" {
		t.Errorf("pg_stat_statements has %s entries for it", got)
	}
}

func TestNoRestartIsPendingForWhatTheCommandLineOverrides(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	for _, set := range []string{"wal_log_hints = off", "max_connections = 77", "shared_buffers = '24MB'"} {
		a.sql("ALTER SYSTEM SET " + set)
	}
	a.param("max_connections", "70")
	_, err := a.Configure(a.ctx())
	a.must("apply", err)
	a.eventually("the reload is seen", func() error {
		const want = `{"max_connections":{"old_value":"30","new_value":"70"},"shared_buffers":{"old_value":"16MB","new_value":"24MB"}}`
		if got := string(a.observe().PendingReason); got != want {
			return fmt.Errorf("a restart is pending for %s, want %s", got, want)
		}
		return nil
	})
}
