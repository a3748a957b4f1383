package disks

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// The primary and one standby have their WAL on the same small disk, so the slots of either would fill it.
func TestABrokenMemberFillsNoDisk(t *testing.T) {
	testset.OnlyAll(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	disk, _ := pgtest.SmallDisk(t)
	c := testcluster.New(t, sandbox.Options{
		TTL: 15 * time.Second, LoopWait: time.Second, RetryTimeout: 5 * time.Second,
		SmallSegments: true, Parameters: []string{"min_wal_size: 2MB", "max_wal_size: 2MB"},
		Disks: func(name string, d sandbox.Disk) string {
			if d != sandbox.WALDisk || strings.HasSuffix(name, "3") {
				return ""
			}
			return filepath.Join(disk, name)
		},
	})
	healthy, broken := c.Nodes()[:2], c.Nodes()[2]
	for _, n := range healthy {
		must(nil, n.AmendConfig("\nregent:\n", "\nregent:\n  limit_member_slots: true\n"))
	}
	must(nil, c.PowerOn())
	primary, err := c.AwaitStreaming(ctx)
	must(nil, err)
	if primary == broken {
		must(broken.Switchover(ctx, broken.Name(), healthy[0].Name()))
		primary, err = c.AwaitStreaming(ctx)
		must(nil, err)
	}
	for _, n := range healthy {
		must(n.Ask(ctx, "ALTER SYSTEM SET wal_keep_size = 0")) // the least that the agent allows is too much for this disk
		must(n.Ask(ctx, "SELECT pg_reload_conf()::text"))
		must(nil, n.AwaitAnswer(ctx, "SELECT count(*)::text FROM pg_replication_slots WHERE slot_name = '"+broken.Name()+"'", "1"))
	}

	broken.PowerOff()
	must(nil, broken.KillNode())
	for range 160 { // 40 MB
		must(primary.Ask(ctx, "SELECT pg_logical_emit_message(true, 'load', repeat('x', 1 << 18))::text"))
		must(nil, sandbox.Pause(ctx, 300*time.Millisecond))
	}
	end, err := primary.Ask(ctx, "SELECT pg_current_wal_flush_lsn()::text")
	must(nil, err)
	for _, n := range healthy {
		must(nil, n.AwaitAnswer(ctx, "SELECT (NOT pg_is_in_recovery() OR pg_last_wal_replay_lsn() >= '"+end+"')::text", "true"))
		log, err := os.ReadFile(n.LogFile())
		must(nil, err)
		if strings.Contains(string(log), "PostgreSQL is down") {
			t.Errorf("PostgreSQL has failed on %s:\n%s", n.Name(), n.Tail(30))
		}
		if n == primary && !strings.Contains(string(log), "gave up the slots of members") {
			t.Errorf("%s has not warned:\n%s", n.Name(), n.Tail(30))
		}
	}
}
