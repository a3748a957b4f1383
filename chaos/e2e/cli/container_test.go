package cli

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/procs"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// patiently is like await, but limited only by the test's deadline. It is for operations of several steps, each of
// which a busy host may delay.
func (l *live) patiently(what string, until func() bool) {
	l.T.Helper()
	for !until() {
		select {
		case <-time.After(50 * time.Millisecond):
		case <-l.Ctx.Done():
			l.T.Fatalf("waited in vain: %s", what)
		}
	}
}

var namespaces = []string{"--map-current-user", "--pid", "--ipc", "--fork", "--mount-proc", "--kill-child"}

// container is a pid namespace whose process 1 is a member's agent.
type container struct {
	*live
	node    *sandbox.Node
	unshare *exec.Cmd
	one     int // the pid of process 1, seen from outside
}

// contain runs shell commands in a new container, and then replaces the shell with the agent.
func (l *live) contain(n *sandbox.Node, first string) *container {
	l.T.Helper()
	log, err := os.OpenFile(n.LogFile(), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	l.Must(err)
	defer func() { _ = log.Close() }()
	args := append(namespaces, "sh", "-c", first+"\nexec \"$0\" agent \"$1\"", pgtest.Binary(l.T, "regent"), n.ConfigFile())
	c := &container{live: l, node: n, unshare: exec.CommandContext(l.Ctx, "unshare", args...)}
	c.unshare.Stdout, c.unshare.Stderr = log, log
	l.Must(c.unshare.Start())
	l.T.Cleanup(func() { _, _ = c.unshare.Process.Kill(), c.unshare.Wait() })
	l.Must(n.AwaitAnswer(l.Ctx, "SELECT pg_is_in_recovery()::text", "false"))
	l.patiently("it leads", func() bool { return own(l.member(n), "phase") == "leading" })
	for pid := range childrenOf(c.unshare.Process.Pid) {
		c.one = pid
	}
	return c
}

// childrenOf are the children of a process by pid, each with its name and state as the kernel writes them: "(sleep) Z".
func childrenOf(parent int) map[int]string {
	children := map[int]string{}
	files, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, file := range files {
		b, _ := os.ReadFile(file) // it may have ended
		if f := strings.Fields(string(b)); len(f) > 3 && f[3] == strconv.Itoa(parent) {
			pid, _ := strconv.Atoi(f[0])
			children[pid] = f[1] + " " + f[2]
		}
	}
	return children
}

// child is the pid of process 1's child of that name, 0 if there is none.
func (c *container) child(name string) int {
	for pid, what := range childrenOf(c.one) {
		if strings.HasPrefix(what, "("+name+") ") {
			return pid
		}
	}
	return 0
}

func (c *container) signal(name string, sig syscall.Signal) {
	c.T.Helper()
	pid := c.child(name)
	if pid == 0 {
		c.T.Fatalf("process 1 has no child %s: %v", name, childrenOf(c.one))
	}
	c.Must(syscall.Kill(pid, sig))
}

func (c *container) endsWith(code int) {
	c.T.Helper()
	_ = c.unshare.Wait()
	if c.unshare.ProcessState.ExitCode() != code {
		c.T.Fatalf("the container ended with %s, want exit code %d", c.unshare.ProcessState, code)
	}
}

// reapsOrphans ends what the callback has left running, and waits until no zombie is left of it.
func (c *container) reapsOrphans() {
	c.T.Helper()
	c.patiently("process 1 has inherited what the callback left running", func() bool { return c.child("sleep") != 0 })
	c.patiently("it has reaped that", func() bool {
		if pid := c.child("sleep"); pid != 0 {
			_ = syscall.Kill(pid, syscall.SIGKILL) // a zombie stays all the same
			return false
		}
		return true
	})
}

func TestTheAgentAsProcessOneOfAContainer(t *testing.T) {
	l := prepare(t, roomy(sandbox.Options{Nodes: 1, Postgres: `callbacks: {on_start: "sh -c 'setsid sleep 600 >/dev/null 2>&1 &'"}`}))
	if out, err := exec.CommandContext(l.Ctx, "unshare", append(namespaces, "true")...).CombinedOutput(); err != nil {
		pgtest.Need(t, procs.ExplainNamespaces(fmt.Errorf("no pid namespace: %w: %s", err, out)).Error())
	}
	n := l.Nodes()[0]
	l.Leader = n
	c := l.contain(n, "")
	l.onPrimary("CREATE TABLE t AS SELECT 7 AS n")
	c.reapsOrphans()

	// An upgrade, by a signal to process 1.
	started, agent := l.sql(n, "pg_postmaster_start_time()"), c.child("regent")
	l.Must(syscall.Kill(c.one, syscall.SIGUSR2))
	l.patiently("the agent has re-executed itself", func() bool {
		log, _ := os.ReadFile(n.LogFile())
		return strings.Count(string(log), "agent started") == 2 && own(l.member(n), "phase") == "leading"
	})
	if now := l.sql(n, "pg_postmaster_start_time()"); now != started || c.child("regent") != agent {
		t.Errorf("the upgrade restarted the agent or PostgreSQL (started %s, now %s)", started, now)
	}

	// The keeper dies, and the postmaster with it. As zombies they would look alive.
	keeper := c.child("regent-keeper")
	c.signal("regent-keeper", syscall.SIGKILL)
	l.patiently("another keeper has started PostgreSQL", func() bool {
		now, err := n.Ask(l.Ctx, "SELECT (pg_postmaster_start_time())::text")
		_, zombie := childrenOf(c.one)[keeper]
		return err == nil && now != started && !zombie && c.child("postgres") == 0
	})

	// The container dies. In the next one a process that works in the data directory has the postmaster's pid.
	c.signal("regent", syscall.SIGKILL)
	c.endsWith(128 + int(syscall.SIGKILL))
	_, err := os.Stat(filepath.Join(n.DataDir(), "postmaster.pid"))
	l.Must(err)
	c = l.contain(n, fmt.Sprintf(`cd %s; read old <postmaster.pid
		while sleep 600 & [ $! -lt $old ]; do kill -KILL $!; done
		[ $! = $old ] || echo "the pid is not in use"; cd /`, n.DataDir()))
	if fileHas(n.LogFile(), "the pid is not in use")() {
		t.Error("the test did not reuse the postmaster's pid")
	}
	l.Must(n.AwaitAnswer(l.Ctx, "SELECT n FROM t", "7"))

	l.Must(syscall.Kill(c.one, syscall.SIGTERM))
	c.endsWith(0)
	control, err := exec.CommandContext(l.Ctx, filepath.Join(pgtest.BinDir(t), "pg_controldata"), n.DataDir()).Output()
	if err != nil || !strings.Contains(string(control), " shut down\n") {
		t.Errorf("PostgreSQL was not shut down cleanly: %v\n%s", err, control)
	}
}
