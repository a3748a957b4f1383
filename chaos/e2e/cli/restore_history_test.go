package cli

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestASecondRestoreGivesWhatTheClusterHeldAtItsTarget(t *testing.T) {
	testset.OnlyAll(t)
	l, _ := backedUp(t, sandbox.RaftStore)
	l.onPrimary("INSERT INTO t VALUES (10)")
	early := l.sql(l.Leader, "clock_timestamp()")
	l.switchOver()
	l.Whole()
	l.onPrimary("INSERT INTO t VALUES (100)")
	right := l.sql(l.Leader, "clock_timestamp()")
	xid, err := l.Leader.Ask(l.Ctx, "INSERT INTO t VALUES (1000) RETURNING txid_current()")
	l.Must(err)
	l.dialogue("", 0, "will follow timeline 2\nUnlogged tables come back empty\nis restored", "restore", "--to-time", early, "--force")
	l.allAnswer(sumOfRows, "11")
	l.dialogue("", 0, "Finished", "restore", "--finish", "--force")
	l.switchOver()
	l.Whole()
	l.onPrimary("INSERT INTO t VALUES (20000)")
	l.dialogue("", 1, "give --timeline 4 (in use now) or --timeline 2\nNothing was changed", "restore", "--before-xid", xid, "--force")
	l.dialogue("", 0, "will follow timeline 2, which the cluster was on at the target\nthe last replayed commit was at\nis restored",
		"restore", "--to-time", right, "--member", l.replica().Name(), "--force")
	l.allAnswer(sumOfRows, "111")
	l.dialogue("", 0, "Finished", "restore", "--finish", "--force")
	l.dialogue("", 0, "up to just before transaction "+xid+"\nis restored", "restore", "--before-xid", xid, "--timeline", "2", "--force")
	l.allAnswer(sumOfRows, "111")
}

func TestVerifyExitsWithOneOnAFaultAndLeavesNothing(t *testing.T) {
	testset.OnlyAll(t)
	l, dir := backedUp(t, sandbox.RaftStore)
	into := pgtest.SocketDir(t) + "/verify"
	verifies := func(code int, transcript string) {
		t.Helper()
		l.dialogue("", code, transcript, "restore", "--into", into, "--verify")
		if _, err := os.Stat(into); err == nil {
			t.Fatal("the copy is still there")
		}
	}
	l.dialogue("", 2, "--verify goes with --into", "restore", "--verify")
	l.onPrimary("INSERT INTO t VALUES (10)")
	last := l.sql(l.Leader, "pg_walfile_name(pg_switch_wal())")
	l.Must(l.Leader.AwaitAnswer(l.Ctx, "SELECT last_archived_wal >= '"+last+"' FROM pg_stat_archiver", "t"))
	verifies(0, "the last replayed commit was at\nThe restored data is\nno corruption in 2 databases\nThe backup is verified")

	l.Must(os.WriteFile(dir+"/hold", nil, 0o600))
	var out strings.Builder
	cmd := l.Command(l.Leader, "restore", "--into", into, "--verify")
	cmd.Stdout, cmd.Stderr = &out, &out
	l.Must(cmd.Start())
	l.atOnceWhen(fileHas(dir+"/hold", "held"))
	l.Must(cmd.Process.Signal(syscall.SIGTERM))
	err := cmd.Wait()
	t.Log(&out)
	if cmd.ProcessState.ExitCode() != 1 || !strings.Contains(out.String(), "terminated") {
		t.Errorf("after SIGTERM: %v", err)
	}
	l.Must(os.Remove(dir + "/hold"))

	// The directory must be gone, or this would be refused.
	l.Must(os.WriteFile(dir+"/backup/"+l.sql(l.Leader, "pg_relation_filepath('pg_description')"), []byte(strings.Repeat("x", 8192)), 0o600))
	verifies(1, "The verification has failed\npg_checksums has failed\ninvalid page in block 0")
}
