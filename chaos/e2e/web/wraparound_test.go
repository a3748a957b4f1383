package web

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func (l *live) tool(name string, args ...string) {
	l.T.Helper()
	if out, err := exec.CommandContext(l.Ctx, filepath.Join(pgtest.BinDir(l.T), name), args...).CombinedOutput(); err != nil {
		l.T.Fatalf("%s: %v: %s", name, err, out)
	}
}

// advanceTo gives the cluster that next transaction ID. The standbys can't follow that, so they are copied again.
func (l *live) advanceTo(xid int) (primary *sandbox.Node, replicas []*sandbox.Node) {
	const perSegment = 1 << 20
	primary, replicas = l.whole()
	l.Must(l.StopAll(l.Ctx))
	l.Must(os.WriteFile(filepath.Join(primary.DataDir(), fmt.Sprintf("pg_xact/%04X", xid/perSegment)), make([]byte, perSegment/4), 0o600))
	l.tool("pg_resetwal", "-x", fmt.Sprint(xid), primary.DataDir())
	for _, n := range replicas {
		l.Must(os.RemoveAll(n.DataDir()))
	}
	l.Must(l.PowerOn())
	return l.whole()
}

func TestAForgottenSlotIsNamedBeforeAndAtWraparound(t *testing.T) {
	testset.OnlyAll(t)
	o := unhurried()
	o.Sync = true // in which the agent writes too
	o.Shared, o.Parameters = "ignore_slots: [{name: forgotten}]", []string{"wal_level: logical", "autovacuum_naptime: 1"}
	l := start(t, o)
	primary, _ := l.whole()
	_, err := primary.Ask(l.Ctx, "SELECT pg_create_logical_replication_slot('forgotten', 'pgoutput')::text")
	testcluster.Must(t, err)

	primary, replicas := l.advanceTo(600_000_000)
	l.allName(replicas[0], health.XIDWraparound, "the slot forgotten on "+primary.Name()+" holds vacuum back")
	l.assessed(primary, func(a health.Assessment) bool { return a.Severity == health.Warning && a.Writable == health.Yes })

	primary, replicas = l.advanceTo(1<<31 - 500_000)
	if _, err := primary.Ask(l.Ctx, "SELECT txid_current()::text"); err == nil || !strings.Contains(err.Error(), "wraparound") {
		t.Fatalf("a write: %v", err)
	}
	l.allName(replicas[0], health.XIDWraparound, "refuses writes")
	says(t, l.Regent(replicas[0], "", "why"), `in the database "postgres"`)
	l.assessed(primary, func(a health.Assessment) bool { return a.Severity == health.Critical && a.Writable == health.No })
	says(t, l.Regent(replicas[0], "", "top"), "refuses writes.*the slot forgotten")
	log, err := os.ReadFile(primary.LogFile())
	testcluster.Must(t, err)
	says(t, string(log), "ERROR.*running out of IDs.*forgotten")

	_, err = primary.Ask(l.Ctx, "SELECT pg_drop_replication_slot('forgotten')::text")
	testcluster.Must(t, err)
	l.tool("vacuumdb", "--all", "--maintenance-db", primary.DSN())
	l.allIsWell(primary)
	if now, _ := l.whole(); now != primary {
		t.Errorf("%s has taken over", now.Name())
	}
}
