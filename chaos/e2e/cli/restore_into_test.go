package cli

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/lab/sandbox"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestATableIsFetchedFromARestoreBesideTheRunningCluster(t *testing.T) {
	l, _ := backedUp(t, sandbox.RaftStore)
	l.onPrimary("INSERT INTO t VALUES (10)", "SELECT pg_create_restore_point('mark')", "DELETE FROM t")
	last := l.sql(l.Leader, "pg_walfile_name(pg_switch_wal())")
	l.Must(l.Leader.AwaitAnswer(l.Ctx, "SELECT last_archived_wal >= '"+last+"' FROM pg_stat_archiver", "t"))
	started, dir := l.sql(l.Leader, "pg_postmaster_start_time()"), pgtest.SocketDir(t)
	t.Cleanup(func() { pgtest.KillIn(t, dir+"/copy/data") })

	l.dialogue("", 1, "Nothing was restored\noverlaps with production's", "restore", "--into", l.Leader.DataDir()+"/copy")
	l.dialogue("", 1, "The restore has failed\nthe WAL ends before segment\nrm -r "+dir+"/missed", "restore", "--into", dir+"/missed",
		"--to-name", "nowhere")
	out, err := l.typed(l.Leader, "", "restore", "--into", dir+"/copy", "--to-name", "mark")
	t.Log(out)
	l.Must(err)
	// The commands that it prints for the operator must work.
	follow := func(after string, replace ...string) string {
		_, rest, _ := strings.Cut(out, after+":\n")
		line, _, _ := strings.Cut(rest, "\n")
		said, err := exec.CommandContext(l.Ctx, "sh", "-c", strings.NewReplacer(replace...).Replace(line)).CombinedOutput()
		if err != nil || line == "" {
			t.Fatalf("%s: %v: %s", line, err, said)
		}
		return string(said)
	}
	if dump := follow("Fetch a table", "DATABASE", "postgres", "TABLE.sql", "/dev/stdout --no-sync", "TABLE", "t"); !strings.Contains(dump,
		"\n1\n10\n") {
		t.Errorf("the table is %s", dump)
	}
	follow("Stop and delete the copy")
	if left := append(pgtest.ProcessesIn(dir+"/copy/data"), pgtest.ProcessesIn(dir+"/missed/data")...); len(left) > 0 {
		t.Errorf("processes are left: %v", left)
	}
	l.allAnswer("SELECT count(*) FROM t", "0")
	if now := l.sql(l.Leader, "pg_postmaster_start_time()"); now != started {
		t.Errorf("the primary was restarted at %s", now)
	}
}
