package servertest

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// startingMethod returns a method that restores a backup, runs before, starts PostgreSQL, and runs after. Like a Python
// script, it doesn't pass its open files on to the server.
func startingMethod(t *testing.T, c *pgmgr.Config, backup, archive, before, after string) pgmgr.Method {
	return pgmgr.Method{Name: "m", Command: shellScript(t, fmt.Sprintf(`
		export PATH=%s:$PATH PGDATA=%s PGHOST=%s PGPORT=5432 PGUSER=postgres
		cp -a %s/. $PGDATA
		cd $PGDATA
		echo "restore_command = 'cp %s/%%f %%p'" >>postgresql.auto.conf
		%s
		pg_ctl start -w -l $PGHOST/log -o "-h '' -k $PGHOST -p $PGPORT -c archive_mode=off" 3>&-
		%s`, c.BinDir, c.DataDir, pgtest.SocketDir(t), backup, archive, before, after))}
}

const writeUnlogged = `until psql -c 'CREATE UNLOGGED TABLE u AS TABLE t'; do sleep 0.1; done`

func TestABootstrapMethodMayLeaveItsServerRunning(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	origin, archive, backup := archived(t)
	origin.sql("SELECT pg_create_restore_point('before')")
	origin.insert(5)
	origin.archiveAll(archive)
	const toTarget = "touch recovery.signal; echo recovery_target_name=before >>postgresql.auto.conf"
	target := map[string]string{"restore_command": "cp " + archive + "/%f %p", "recovery_target_name": "before"}
	for name, c := range map[string]struct {
		before, after string
		recovery      map[string]string
		table         string
	}{
		// A second recovery would never reach the target, and a crash would empty the unlogged table.
		"it has finished the recovery": {toTarget + "; echo recovery_target_action=promote >>postgresql.auto.conf", writeUnlogged, target, "u"},
		"it is still recovering":       {toTarget, "", target, "t"},
		"with settings of its own":     {toTarget, "", nil, "t"},
	} {
		t.Run(name, func(t *testing.T) {
			n := emptyNode(t, "a").with(func(cfg *pgmgr.Config) {
				cfg.Bootstrap = startingMethod(t, cfg, backup, archive, c.before, c.after)
				cfg.Bootstrap.RecoveryConf = c.recovery
			})
			n.must("bootstrap", n.Bootstrap(n.ctx()))
			n.startPrimary()
			if rows, timeline := n.sql("SELECT count(*) FROM "+c.table), n.observe().Timeline; rows != "10" || timeline != 2 {
				t.Errorf("%s rows on timeline %d, want 10 on 2", rows, timeline)
			}
		})
	}
	t.Run("it fails", func(t *testing.T) {
		n := emptyNode(t, "a").with(func(c *pgmgr.Config) { c.Bootstrap = startingMethod(t, c, backup, archive, toTarget, "exit 1") })
		err := n.Bootstrap(n.ctx())
		if left := pgtest.ProcessesIn(n.Config().DataDir + ".failed"); err == nil || len(left) > 0 {
			t.Errorf("the result is %v, and the processes %v are left", err, left)
		}
	})
}

func TestAReplicaMethodMayLeaveOnlyAStandbyRunning(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	p, archive, backup := archived(t)
	p.archiveAll(archive)
	r := emptyNode(t, "r").with(func(c *pgmgr.Config) {
		c.RecoveryConf = map[string]string{"restore_command": "cp " + archive + "/%f %p"}
		c.Copies = []pgmgr.Method{
			startingMethod(t, c, backup, archive, "touch recovery.signal", writeUnlogged),
			startingMethod(t, c, backup, archive, "touch standby.signal", "exit 1"),
			startingMethod(t, c, backup, archive, "touch standby.signal", ""),
		}
	})
	r.must("clone", r.Clone(r.ctx(), p.upstream(), pgmgr.CloneOptions{}))
	r.startReplica(p).awaitStreaming(p)
	if !strings.Contains(r.logs.String(), "as a primary") {
		t.Error("the log doesn't say why the first method was passed over")
	}
}

// WAL-G's prefetch is such a program. It would go on writing into pg_wal.
func TestTheServersProgramsEndBeforeItsDataIsReplaced(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	n := newNode(t, "a").startPrimary()
	n.sql("COPY (SELECT WHERE false) TO PROGRAM 'setsid sh -c \"sleep 1000 &\"'")
	n.stop()
	if len(pgtest.ProcessesIn(n.Config().DataDir)) == 0 {
		t.Fatal("the program has not survived the clean stop")
	}
	n.must("prepare to replace the data", n.MustBeDown(n.ctx(), "replace"))
	n.eventually("has no process in its data directory", func() error {
		if left := pgtest.ProcessesIn(n.Config().DataDir); len(left) > 0 {
			return fmt.Errorf("%v are left", left)
		}
		return nil
	})
}

// startAsATool starts a server that listens only on a socket of its own.
func (n *node) startAsATool(options string, env ...string) {
	n.t.Helper()
	dir := pgtest.SocketDir(n.t)
	cmd := exec.CommandContext(n.ctx(), n.Config().Tool("pg_ctl"), "start", "-D", n.Config().DataDir, "-l", dir+"/log",
		"-o", options+" -h '' -k "+dir)
	cmd.Env = append(os.Environ(), env...)
	n.must("start a server", cmd.Run())
}

// Spilo runs pg_upgrade beside the agent.
func TestTheServerOfPgUpgradeIsLeftAlone(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	n := newNode(t, "a")
	n.startAsATool("-b")
	if n.observe().Running {
		t.Error("it is observed as the member's server")
	}
	n.tool("pg_ctl", "stop", "-D", n.Config().DataDir, "-m", "smart", "-t", "20")
}

func TestOnlyTheServerOfAnInterruptedBootstrapIsStopped(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	n := newNode(t, "a")
	n.must("begin a bootstrap", n.Mark(pgmgr.VerbMethod))
	n.startAsATool("")
	n.wantClass("bootstrap beside an operator's server", n.Bootstrap(n.ctx()), pgmgr.ErrRefused)
	n.tool("pg_ctl", "stop", "-D", n.Config().DataDir)
	n.startAsATool("", pgmgr.MethodMark)
	if n.observe().Running {
		t.Error("the method's server is observed as the member's")
	}
	n.must("bootstrap again", n.Bootstrap(n.ctx()))
}

func TestADirectCopyRunsNoMethod(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	p := newNode(t, "p").startPrimary()
	r := emptyNode(t, "r").with(func(c *pgmgr.Config) { c.Copies = []pgmgr.Method{{Name: "broken", Command: "false"}} })
	if err := r.Clone(r.ctx(), p.upstream(), pgmgr.CloneOptions{}); err == nil {
		t.Fatal("an ordinary copy has passed over the method")
	}
	r.must("clone", r.Clone(r.ctx(), p.upstream(), pgmgr.CloneOptions{Direct: true}))
}
