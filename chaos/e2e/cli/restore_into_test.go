package cli

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestATableIsFetchedFromARestoreBesideTheRunningCluster(t *testing.T) {
	l, _ := backedUp(t, sandbox.RaftStore)
	started, dir := l.sql(l.Leader, "pg_postmaster_start_time()"), pgtest.SocketDir(t)
	t.Cleanup(func() { pgtest.KillIn(t, dir+"/copy/data") })

	l.dialogue("", 1, "Nothing was restored\noverlaps with production's", "restore", "--into", l.Leader.DataDir()+"/copy")
	l.dialogue("", 1, "The restore has failed\nthe WAL ends before segment\n"+dir+"/copy/run", "restore", "--into", dir+"/copy",
		"--to-name", "nowhere")
	l.onPrimary("INSERT INTO t VALUES (10)")
	before := l.sql(l.Leader, "now()")
	l.onPrimary("DELETE FROM t") // it is not archived yet
	out, err := l.typed(l.Standbys()[0], "", "restore", "--into", dir+"/copy", "--to-time", before)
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
	if left := pgtest.ProcessesIn(dir + "/copy/data"); len(left) > 0 {
		t.Errorf("processes are left: %v", left)
	}
	l.allAnswer("SELECT count(*) FROM t", "0")
	if now := l.sql(l.Leader, "pg_postmaster_start_time()"); now != started {
		t.Errorf("the primary was restarted at %s", now)
	}
}
