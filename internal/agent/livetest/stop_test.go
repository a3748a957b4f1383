package livetest

import (
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/production"
	"github.com/pgregent/regent/internal/sandbox"
)

// shortStopWait allows a step of a stop two seconds without progress, so that a checkpoint of a few more counts as
// long.
const shortStopWait = "regent: {stop_wait: 2}"

// meanwhile runs a command beside the test, and returns what waits for its output.
func (c *cluster) meanwhile(args ...string) (wait func() string) {
	var out string
	var running sync.WaitGroup
	n := c.Leader
	running.Go(func() { out, _ = c.Try(n, args...) })
	c.T.Cleanup(running.Wait)
	return func() string { running.Wait(); return out }
}

// Each planned stop runs its long checkpoint while clients write, and shuts down cleanly: an unlogged table keeps its
// rows. That table is written by the shutdown checkpoint alone, which therefore outlasts stop_wait as well.
func TestPlannedStopsWaitForASlowCheckpoint(t *testing.T) {
	c := start(t, sandbox.Options{Nodes: 2, Shared: shortStopWait})
	w := c.write()
	dirty := func() {
		c.slow(c.Leader, production.Delays{})
		c.exec(c.Leader, "CHECKPOINT")
		c.fill(10)
		c.awaitStandbys("replay_lsn")
		c.slow(c.Leader, production.Delays{Write: 5 * time.Millisecond})
	}
	servesDuringTheCheckpoint := func(n *sandbox.Node) {
		c.awaitWhy(n, "running a checkpoint while PostgreSQL still serves", "(checkpoint: ", "B/s")
		w.keepsWriting()
		if code := c.health(n, "/primary"); code != http.StatusOK {
			t.Errorf("/primary answers %d during the checkpoint", code)
		}
	}
	first := c.Leader

	dirty()
	c.exec(first, "CREATE UNLOGGED TABLE sessions AS SELECT repeat('x', 1000) FROM generate_series(1, 5000)")
	restart := c.meanwhile("restart", "demo", first.Name(), "--force")
	servesDuringTheCheckpoint(first)
	if out := restart(); !strings.Contains(out, "Success: restart") || !strings.Contains(out, "checkpoint: ") {
		t.Fatalf("the restart failed, or showed no progress:\n%s", out)
	}
	if !c.Holds(first, "SELECT count(*) = 5000 FROM sessions") {
		t.Error("the restart emptied an unlogged table")
	}
	c.Whole()

	dirty()
	switchover := c.meanwhile("switchover", "--force")
	servesDuringTheCheckpoint(first)
	if out := switchover(); !strings.Contains(out, "Successfully switched over") {
		t.Fatalf("switchover:\n%s", out)
	}
	c.Whole()

	second := c.Leader
	dirty()
	c.Must(second.TellAgentToEnd())
	servesDuringTheCheckpoint(second)
	c.Must(second.AwaitAgentEnd(c.Ctx))
	w.lostNothing(first)
	for _, n := range c.Nodes() {
		if log := c.ServerLog(n); strings.Contains(log, "immediate shutdown") || strings.Contains(log, "not properly shut down") {
			t.Errorf("%s was not shut down cleanly:\n%s", n.Name(), log)
		}
	}
}

// stopSender freezes the primary's walsender, and waits for rows that the standby lacks from then on.
func (c *cluster) stopSender(w *writer) {
	c.T.Helper()
	var pid int
	c.Must(c.Leader.Look(c.Ctx, &pid, "SELECT pid FROM pg_stat_replication"))
	c.Must(syscall.Kill(pid, syscall.SIGSTOP))
	w.keepsWriting()
}

// The standby gets no more WAL, and its walsender holds up the shutdown checkpoint. The switchover loses nothing,
// whether the shutdown gets clean or primary_stop_timeout makes a crash of it, and however long the others wait.
func TestASwitchoverWithAStuckWalsenderLosesNothing(t *testing.T) {
	c := start(t, sandbox.Options{
		Nodes: 2, Shared: shortStopWait, TTL: 10 * time.Second, LoopWait: time.Second, RetryTimeout: 3 * time.Second,
	})
	c.Must(c.Leader.PatchConfig(c.Ctx, `{"primary_start_timeout": 1}`))
	w := c.write()

	old := c.Leader
	c.stopSender(w)
	t.Log(c.Try(old, "switchover", "--force"))
	c.Whole()
	w.lostNothing(c.Leader)
	if log := c.ServerLog(old); strings.Contains(log, "immediate shutdown") {
		t.Errorf("one walsender made the shutdown a crash:\n%s", log)
	}

	old = c.Leader
	c.exec(old, "TRUNCATE regent_writes", "CHECKPOINT")
	c.Must(old.PatchConfig(c.Ctx, `{"primary_stop_timeout": 1}`))
	c.fill(1)
	c.awaitStandbys("replay_lsn")
	standby := c.Standbys()[0]
	w = c.write()
	c.stopSender(w)
	c.exec(old, "CREATE UNLOGGED TABLE sessions AS SELECT repeat('x', 1000) FROM generate_series(1, 5000)")
	c.slow(old, production.Delays{Write: 10 * time.Millisecond})
	c.Must(old.StopAgent(c.Ctx))
	if !strings.Contains(c.ServerLog(old), "immediate shutdown") {
		t.Error("primary_stop_timeout did not end the shutdown")
	}
	c.awaitWhy(standby, "had a planned shutdown", "waiting for "+old.Name())
	// All timeouts of the leader race have passed after ttl.
	until := time.Now().Add(c.TTL() + 2*time.Second)
	c.Await("the time is over", func() bool {
		if c.Holds(standby, "SELECT NOT pg_is_in_recovery()") {
			t.Fatal("the standby was promoted without the last rows")
		}
		return time.Now().After(until)
	})
	c.slow(old, production.Delays{})
	c.Must(old.PowerOn())
	c.Whole()
	w.lostNothing(c.Leader)
}

// A crash recovery that makes progress is shown as such. It gets no clients, and no connection attempts from the agent.
func TestCrashRecoveryIsShownAndLeftInPeace(t *testing.T) {
	c := start(t, sandbox.Options{Nodes: 1})
	n := c.Leader
	c.exec(n, "CHECKPOINT")
	c.fill(20)
	c.slow(n, production.Delays{Replay: 20 * time.Millisecond})
	c.Must(n.KillPostmaster())
	if out := c.awaitWhy(n, "(recovery: ", "Wait: it continues by itself"); strings.Contains(out, "hangs") {
		t.Errorf("a recovery that advances is said to hang:\n%s", out)
	}
	c.Await("/primary answers 503", func() bool { return c.health(n, "/primary") == http.StatusServiceUnavailable })
	c.slow(n, production.Delays{Replay: time.Millisecond})
	c.Await("/primary answers 200", func() bool { return c.health(n, "/primary") == http.StatusOK })
	if refused := strings.Count(c.ServerLog(n), "FATAL:  the database system is"); refused > 5 {
		t.Errorf("the agent left %d refused connections in PostgreSQL's log", refused)
	}
	if !c.Holds(n, "SELECT count(*) = 20000 FROM filler") {
		t.Error("/primary answers 200 before the data is there")
	}
}
