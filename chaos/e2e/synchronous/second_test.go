package synchronous

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// withRecovery gives all members a restore_command that needs 0.2 s to find nothing, so that a new stream takes its time.
func withRecovery(more string) func(*cluster) {
	return func(c *cluster) {
		for _, n := range c.Nodes() {
			c.Must(n.AmendConfig("\npostgresql:\n", "\npostgresql:\n  recovery_conf: {restore_command: 'sleep 0.2; false'"+more+"}\n"))
		}
	}
}

func (c *cluster) crashBackend() {
	c.T.Helper()
	var pid int
	c.Must(c.Leader.Look(c.Ctx, &pid, "SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'"))
	c.Must(syscall.Kill(pid, syscall.SIGKILL))
}

// survives kills a host, and requires another primary with every acknowledged row before that host is back.
func (c *cluster) survives(dead *sandbox.Node) {
	c.T.Helper()
	c.kill(dead)
	var next int
	c.Await("another member takes over", func() bool { next = slices.IndexFunc(c.Nodes(), c.serves); return next >= 0 })
	c.goesOn(c.Nodes()[next])
	c.hasAllRows(c.Nodes()[next])
	c.Must(dead.PowerOn())
	c.lostNothing()
}

func TestAQuorumSurvivesADeathDuringAChange(t *testing.T) {
	testset.OnlyAll(t)
	// The end of recovery lasts for as long as the member's directory has that file.
	const holdUp = ", recovery_end_command: 'while [ -e ../hold ]; do touch ../held; sleep 0.1; done'"
	c := start(t, testbed.Options{Cluster: sandbox.Options{Shared: quorumMode}}, withRecovery(holdUp))
	switchover := func(from, to *sandbox.Node) {
		_, _ = from.Switchover(c.Ctx, from.Name(), to.Name()) // it fails if the successor dies first
	}

	t.Log("the successor dies in its promotion")
	leader, successor, _ := c.roles()
	dir := filepath.Dir(successor.DataDir())
	c.Must(os.WriteFile(dir+"/hold", nil, 0o600))
	go switchover(leader, successor)
	c.Await("its recovery is ending", func() bool { _, err := os.Stat(dir + "/held"); return err == nil })
	c.survives(successor)
	c.Must(os.Remove(dir + "/hold"))

	t.Log("the successor dies after its first commit")
	leader, successor, _ = c.roles()
	go switchover(leader, successor)
	c.Must(c.writers[successor].Await(c.Ctx, 1, time.Since(c.origin)))
	c.survives(successor)

	t.Log("the primary dies after the first commit since a crash")
	c.crashBackend()
	c.Must(c.writers[c.Leader].Await(c.Ctx, 2, time.Since(c.origin)))
	c.survives(c.Leader)
}

func TestTheOnlyStandbyTakesOverFromAPrimaryInCrashRecovery(t *testing.T) {
	testset.OnlyAll(t)
	c := start(t, testbed.Options{Cluster: sandbox.Options{Shared: quorumMode, Nodes: 2, Witnesses: 1}}, withRecovery(""))
	var pid int // the postmaster waits some seconds for this one, before it recovers
	c.Must(c.Leader.Look(c.Ctx, &pid, "SELECT pid FROM pg_stat_activity WHERE backend_type = 'background writer'"))
	c.Must(syscall.Kill(pid, syscall.SIGSTOP))
	c.crashBackend()
	c.throughout(2*time.Second, "the sync key names the standby", func() bool { return len(c.view().Sync.Standbys) == 1 })
	c.survives(c.Leader)
}

// The leader that has left is in the inherited key, which must do without it by the first commit.
func TestAStrictQuorumHasASuccessorFromItsFirstCommit(t *testing.T) {
	testset.OnlyAll(t)
	const holdUp = ", recovery_end_command: 'while [ -e ../hold ]; do touch ../held; sleep 0.1; done'"
	const strict = quorumMode + "\n    synchronous_mode_strict: true"
	c := start(t, testbed.Options{Cluster: sandbox.Options{Shared: strict}}, withRecovery(holdUp))
	leader, a, b := c.roles()
	beside := func(n *sandbox.Node, file string) string { return filepath.Join(filepath.Dir(n.DataDir()), file) }
	for _, n := range []*sandbox.Node{a, b} {
		c.Must(os.WriteFile(beside(n, "hold"), nil, 0o600))
	}
	c.Must(leader.StopAgent(c.Ctx))
	c.Await("a successor's recovery is ending", func() bool { a, b = b, a; _, err := os.Stat(beside(a, "held")); return err == nil })
	if k := c.view().Sync; len(k.Standbys) == 0 {
		t.Fatalf("nobody could succeed %s: %+v", a.Name(), k)
	}
	t.Logf("during the promotion: %+v", c.view().Sync)
	c.Must(os.Remove(beside(a, "hold")))
	c.Must(c.writers[a].Await(c.Ctx, 1, time.Since(c.origin)))
	if k := c.view().Sync; len(k.Standbys) != 1 || string(k.Standbys[0]) != b.Name() {
		t.Fatalf("%s can't succeed alone: %+v", b.Name(), k)
	}
	c.hasAllRows(a)
}
