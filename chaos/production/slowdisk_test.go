package production_test

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgregent/regent/chaos/production"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// The table has 400 pages. Only lower bounds are asserted, which hold on any machine.
func TestCheckpointAndCrashRecoveryBecomeSlow(t *testing.T) {
	if testing.Short() {
		t.Skip("real clusters are left out of -short")
	}
	const pages, each = 400, 5 * time.Millisecond
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	dir := pgtest.SocketDir(t)
	disk, err := production.NewSlowDisk(ctx, filepath.Join(dir, "disk"))
	testcluster.Must(t, err)
	c := testcluster.New(t, sandbox.Options{
		Nodes: 1, TTL: 10 * time.Second, LoopWait: time.Second, RetryTimeout: 3 * time.Second, Env: disk.Env(),
	})
	run := func(sql string) {
		t.Helper()
		conn, err := pgx.Connect(ctx, c.DSN())
		testcluster.Must(t, err)
		defer func() { _ = conn.Close(ctx) }()
		_, err = conn.Exec(ctx, sql)
		testcluster.Must(t, err)
	}
	start := func() {
		t.Helper()
		testcluster.Must(t, c.PowerOn())
		if _, err := c.AwaitStreaming(ctx); err != nil {
			t.Fatalf("%v\n%s", err, c.Nodes()[0].Tail(20))
		}
	}
	delayed := func() production.Pages {
		t.Helper()
		p, err := disk.Delayed()
		testcluster.Must(t, err)
		return p
	}

	start()
	run(`CREATE TABLE t (v text); ALTER TABLE t ALTER v SET STORAGE PLAIN;
		INSERT INTO t SELECT repeat('x', 8000) FROM generate_series(1, 400)`)
	run(`CHECKPOINT`)
	if got := delayed(); got != (production.Pages{}) {
		t.Fatalf("without delays, %+v were delayed", got)
	}

	testcluster.Must(t, disk.Set(production.Delays{Write: each}))
	began := time.Now()
	run(`UPDATE t SET v = repeat('y', 8000)`)
	run(`CHECKPOINT`)
	if took, got := time.Since(began), delayed(); got.Written < 2*pages || took < pages*each || got.Replayed != 0 {
		t.Fatalf("the checkpoint took %v, and %+v were delayed", took, got)
	}

	testcluster.Must(t, disk.Set(production.Delays{Replay: each}))
	run(`INSERT INTO t SELECT repeat('z', 8000) FROM generate_series(1, 400)`)
	testcluster.Must(t, c.Nodes()[0].KillNode())
	began = time.Now()
	start()
	if took, got := time.Since(began), delayed(); got.Replayed < pages*9/10 || took < pages*each*9/10 {
		t.Fatalf("crash recovery took %v, and %+v were delayed", took, got)
	}
}
