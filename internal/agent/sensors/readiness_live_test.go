package sensors

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m, "./cmd/regent", "./cmd/regent-keeper") }

func TestAgentsFindNothingUntilAStandbyLocksTheOthersOut(t *testing.T) {
	if testing.Short() {
		t.Skip("real clusters are left out of -short")
	}
	testset.OnlyAll(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c := testcluster.New(t, sandbox.Options{
		Nodes: 3, Sync: true, TTL: 10 * time.Second, LoopWait: time.Second, RetryTimeout: 3 * time.Second,
	})
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	defer cancel()
	count := func(n *sandbox.Node, text string) int {
		log, err := os.ReadFile(n.LogFile())
		must(err)
		return strings.Count(string(log), text)
	}
	await := func(n *sandbox.Node, text string, times int) {
		t.Helper()
		for count(n, text) < times {
			routines.Pause(ctx, 100*time.Millisecond)
			if ctx.Err() != nil {
				t.Fatalf("%s never logged %q:\n%s", n.Name(), text, n.Tail(30))
			}
		}
	}
	const clean, problem = "flaws=0", "the readiness check found a problem"
	for _, n := range c.Nodes() {
		n.SetEnv("PATRONI_LOG_LEVEL=DEBUG")
	}
	must(c.PowerOn())
	old, err := c.AwaitStreaming(ctx)
	must(err)
	standby, err := c.AwaitSyncStandby(ctx)
	must(err)
	before := map[*sandbox.Node]int{}
	for _, n := range c.Nodes() {
		await(n, clean, 1)
	}
	for _, n := range c.Nodes() {
		before[n] = count(n, clean)
	}
	_, err = old.Switchover(ctx, old.Name(), standby.Name())
	must(err)
	primary, err := c.AwaitStreaming(ctx)
	must(err)
	for _, n := range c.Nodes() {
		await(n, clean, before[n]+1)
		if count(n, problem) > 0 {
			t.Fatalf("%s found a problem in a healthy cluster:\n%s", n.Name(), n.Tail(200))
		}
	}

	must(old.AmendConfig("- host replication all", "- host nothing all"))
	for _, n := range []*sandbox.Node{old, primary} {
		pid, runs := n.AgentPID()
		if !runs {
			t.Fatalf("the agent of %s has ended", n.Name())
		}
		must(unix.Kill(pid, unix.SIGHUP))
	}
	await(primary, "On "+old.Name()+", add a pg_hba line", 1)
}
