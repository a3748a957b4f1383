package livetest

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// undisturbed checks for a while that the primary passes its health check, and that no postmaster is replaced.
func (c *cluster) undisturbed(long time.Duration) {
	c.T.Helper()
	before := map[*sandbox.Node]int{}
	for _, n := range c.Nodes() {
		before[n], _ = n.PostmasterPID()
	}
	began := time.Now()
	c.Await("the time is over", func() bool {
		if code := c.health(c.Leader, "/primary"); code != http.StatusOK {
			c.T.Fatalf("/primary answers %d after %s", code, time.Since(began))
		}
		for n, was := range before {
			if pid, _ := n.PostmasterPID(); pid != was {
				c.T.Fatalf("PostgreSQL on %s was stopped after %s", n.Name(), time.Since(began))
			}
		}
		return time.Since(began) > long
	})
}

func TestALockOnACatalogCausesNoFailover(t *testing.T) {
	testset.OnlyAll(t)
	c := start(t, sandbox.Options{
		Nodes: 2, Shared: "regent: {stall_timeout: 5}", TTL: 10 * time.Second, LoopWait: time.Second, RetryTimeout: 3 * time.Second,
	})
	c.Must(c.Leader.PatchConfig(c.Ctx, `{"primary_start_timeout": 1, "synchronous_mode": true}`))
	c.Await("a synchronous standby", func() bool {
		return c.Holds(c.Leader, "SELECT count(*) = 1 FROM pg_stat_replication WHERE sync_state = 'sync'")
	})
	for _, tc := range []struct{ lock, warning string }{
		{"pg_class", "a lock on pg_class"}, {"pg_authid", "a lock on a shared catalog"},
	} {
		holder := c.connect(c.Leader)
		_, err := holder.Exec(c.Ctx, "BEGIN; LOCK "+tc.lock)
		c.Must(err)
		c.undisturbed(18 * time.Second) // longer than stall_timeout and ttl
		if why := c.awaitWhy(c.Leader, tc.warning); strings.Contains(why, "cannot write") {
			t.Error("a lock is reported as an outage")
		}
		c.Must(holder.Close(c.Ctx))
		c.Whole()
	}
}

func TestASuspendedKeeperStopsPostgresOnlyAtItsDeadline(t *testing.T) {
	testset.OnlyAll(t)
	c := start(t, sandbox.Options{Nodes: 2, TTL: 20 * time.Second, LoopWait: time.Second, RetryTimeout: 3 * time.Second})
	signal := func(sig unix.Signal) {
		for _, n := range c.Nodes() {
			pid, _ := n.KeeperPID()
			c.Must(unix.Kill(pid, sig))
		}
	}
	w := c.write()
	suspended := func(long time.Duration) {
		signal(unix.SIGSTOP)
		c.undisturbed(long)
		w.keepsWriting()
		signal(unix.SIGCONT)
		c.undisturbed(2 * time.Second)
	}
	suspended(12 * time.Second)
	c.Regent(c.Leader, "paused", "pause", "--wait")
	c.undisturbed(2 * time.Second)
	suspended(22 * time.Second)
	c.Regent(c.Leader, "resumed", "resume", "--wait")
	c.undisturbed(2 * time.Second)

	server, _ := c.Leader.PostmasterPID()
	keeper, _ := c.Leader.KeeperPID()
	began := time.Now()
	c.Must(unix.Kill(keeper, unix.SIGSTOP))
	c.Await("the primary is stopped", func() bool { return !c.Leader.Serves(server) })
	if took := time.Since(began); took > c.TTL() {
		t.Errorf("the primary outlived the keeper's deadline: %s", took)
	}
	c.Whole()
	w.lostNothing(c.Leader)
}
