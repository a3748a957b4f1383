package cli

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// twoMembers keep their store while one agent is down, and replace no data by themselves.
func twoMembers() sandbox.Options {
	o := longLease
	o.Nodes, o.Witnesses, o.Rejoin = 2, 1, sandbox.RewindAsSuperuser
	return o
}

// onData runs a shell command, in which $D is the member's data directory.
func (l *live) onData(n *sandbox.Node, script string) {
	l.T.Helper()
	cmd := exec.CommandContext(l.Ctx, "sh", "-ec", script)
	cmd.Env = append(os.Environ(), "D="+n.DataDir(), "PATH="+pgtest.BinDir(l.T)+":"+os.Getenv("PATH"))
	if out, err := cmd.CombinedOutput(); err != nil {
		l.T.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func TestReinitWorksWhateverTheDataDirectoryHolds(t *testing.T) {
	testset.OnlyAll(t)
	l := startWith(t, twoMembers())
	r := l.replica()
	reinitAfter := func(damage string) {
		t.Log(damage)
		l.Must(r.StopAgent(l.Ctx))
		l.onData(r, damage)
		l.Must(r.PowerOn())
		l.Await("the agent takes the request", func() bool {
			out, _ := l.typed(l.Leader, "", "reinit", "demo", r.Name(), "--force")
			return strings.Contains(out, "Success")
		})
		l.Whole()
	}
	reinitAfter("rm $D/PG_VERSION $D/global/pg_control")
	reinitAfter("echo garbage >$D/global/pg_control")
	reinitAfter("echo 9.6 >$D/PG_VERSION")
	reinitAfter("rm -r $D/pg_wal")
	reinitAfter("rm -r $D/*; touch $D/photos.tar")
	l.onData(r, "test -e $D.found-*/photos.tar")
	l.maintenance(true)
	reinitAfter("pg_ctl -D $D stop; rm -r $D; initdb --no-sync -D $D")
}

func TestABackupIsUsedInPlaceOfAReinitThatHangs(t *testing.T) {
	testset.OnlyAll(t)
	l := startWith(t, twoMembers())
	r := l.replica()
	l.Must(r.StopAgent(l.Ctx))
	l.onData(r, "cp -a $D $D.backup; rm $D.backup/postmaster.opts $D.backup/patroni.dynamic.json")
	l.Must(r.AmendConfig("  bin_dir:", "  create_replica_methods: [hangs]\n  hangs: {command: sleep 1000, no_params: true}\n  bin_dir:"))
	l.Must(r.PowerOn())
	l.Whole()
	l.says(0, "Success", "reinit", "demo", r.Name(), "--force")
	l.Await("the method runs", fileHas(r.LogFile(), "running a custom method"))
	l.Must(r.StopAgent(l.Ctx))
	l.onData(r, "rm -r $D; mv $D.backup $D")
	l.Must(r.PowerOn())
	l.Await("it starts on the backup", func() bool { return l.member(r)["state"] == "running" })
	l.Whole()
}

func TestARewindSurvivesTheEndOfItsAgent(t *testing.T) {
	testset.OnlyAll(t)
	l := startWith(t, twoMembers())
	r := l.replica()
	// The real run halts as if it were reading, and then as if it were copying, each time until its file is removed.
	script := `#!/bin/sh
halt() { echo halted >$D.$1; while [ -e $D.$1 ]; do sleep 0.1; done; }
D=` + r.DataDir() + `
case "$*" in *--dry-run*) ;; *--progress*) halt reading; echo need to copy; halt copying;; esac
exec ` + pgtest.BinDir(t) + `/pg_rewind "$@"`
	l.Must(r.StopAgent(l.Ctx))
	l.onData(r, "mkdir $D.bin; ln -s "+pgtest.BinDir(t)+"/* $D.bin; rm $D.bin/pg_rewind")
	l.Must(os.WriteFile(r.DataDir()+".bin/pg_rewind", []byte(script), 0o700))
	l.Must(r.AmendConfig("bin_dir: "+pgtest.BinDir(t), "bin_dir: "+r.DataDir()+".bin"))
	l.Must(r.PowerOn())
	l.Whole()

	l.sql(r, "pg_promote(false)")
	l.patiently("pg_rewind reads", fileHas(r.DataDir()+".reading", "halted"))
	l.onData(r, ": >$D.reading")
	l.Must(r.KillAgent())
	l.patiently("it is repeated", fileHas(r.DataDir()+".reading", "halted"))
	l.onData(r, "rm $D.reading")
	l.Await("it copies", fileHas(r.DataDir()+".copying", "halted"))
	l.Must(r.TellAgentToEnd())
	l.Await("the agent waits", fileHas(r.LogFile(), "waiting for pg_rewind to end"))
	l.onData(r, "rm $D.copying")
	l.Must(r.AwaitAgentEnd(l.Ctx))
	l.Must(r.PowerOn())
	l.Whole()
}
