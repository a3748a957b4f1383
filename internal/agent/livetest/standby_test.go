package livetest

import (
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/production"
	"github.com/pgregent/regent/internal/sandbox"
)

// lag leaves a standby with everything received and much to replay, until its disk is made faster.
func (c *cluster) lag(n *sandbox.Node) {
	c.T.Helper()
	c.slow(n, production.Delays{Replay: 30 * time.Millisecond})
	c.fill(20)
	c.awaitStandbys("flush_lsn")
}

// takesWritesNow checks what a successful switchover guarantees: that the node accepts writes.
func (c *cluster) takesWritesNow(n *sandbox.Node) {
	c.T.Helper()
	c.exec(n, "INSERT INTO filler VALUES ('first')")
}

func TestASwitchoverMindsReplayLag(t *testing.T) {
	c := start(t, sandbox.Options{})
	behind, current := c.Standbys()[0], c.Standbys()[1] // by name, the one behind would be chosen
	c.lag(behind)
	c.Await("the other standby has replayed everything", func() bool { return c.Holds(current, "SELECT count(*) = 20000 FROM filler") })
	c.Regent(c.Leader, `Successfully switched over to "`+current.Name()+`"`, "switchover", "--force")
	c.takesWritesNow(current)
	c.slow(behind, production.Delays{})
	c.Whole()

	w := c.write()
	c.lag(behind)
	switchover := c.meanwhile("switchover", "--force", "--candidate", behind.Name())
	c.awaitWhy(current, "waiting for "+behind.Name()+" to replay")
	w.keepsWriting()
	c.slow(behind, production.Delays{})
	if out := switchover(); !strings.Contains(out, `Successfully switched over to "`+behind.Name()+`"`) {
		t.Fatalf("switchover:\n%s", out)
	}
	c.takesWritesNow(behind)
	w.lostNothing(behind)
}

// The ways in which a query on a standby blocks replay: what it holds, and what the primary does then.
var conflicts = map[string]struct{ onStandby, onPrimary []string }{
	"lock": {[]string{"BEGIN", "SELECT count(*) FROM filler"},
		[]string{"ALTER TABLE filler ALTER t SET STATISTICS 5, ALTER t SET DEFAULT 'x'"}},
	"snapshot": {[]string{"BEGIN ISOLATION LEVEL REPEATABLE READ", "SELECT 1"},
		[]string{"DELETE FROM filler", "VACUUM (TRUNCATE false) filler"}},
}

// block makes a session on the standby hold up its replay for ever.
func (c *cluster) block(n *sandbox.Node, conflict string) {
	c.T.Helper()
	c.fill(1)
	c.awaitStandbys("replay_lsn")
	conn := c.connect(n)
	for _, sql := range append([]string{"SET application_name = 'report'"}, conflicts[conflict].onStandby...) {
		_, err := conn.Exec(c.Ctx, sql)
		c.Must(err)
	}
	c.Await("replay on "+n.Name()+" is blocked", func() bool {
		c.exec(c.Leader, conflicts[conflict].onPrimary...) // VACUUM removes nothing while an older transaction is open
		return c.Holds(n, "SELECT wait_event IN ('relation', 'RecoveryConflictSnapshot') FROM pg_stat_activity WHERE backend_type = 'startup'")
	})
	c.awaitWhy(n, "replay waits for the query of pid", `application "report"`)
}

func TestQueriesOnStandbysHoldUpNoChangeOfPrimary(t *testing.T) {
	c := start(t,
		sandbox.Options{Shared: "synchronous_mode: quorum", TTL: 20 * time.Second, LoopWait: time.Second, RetryTimeout: 3 * time.Second})
	c.Must(c.Leader.PatchConfig(c.Ctx,
		`{"postgresql": {"parameters": {"max_standby_streaming_delay": -1, "max_standby_archive_delay": -1}}}`))
	for _, n := range c.Nodes() {
		c.Must(n.AwaitSetting(c.Ctx, "max_standby_streaming_delay", "-1"))
	}
	w := c.write()
	inQuorum := func() {
		c.Whole()
		c.Await("commits wait for any of both standbys", func() bool {
			for _, n := range c.Standbys() {
				if st, err := n.Status(c.Ctx); err != nil || !st.QuorumStandby {
					return false
				}
			}
			return true
		})
	}
	failover := func() {
		old := c.Leader
		old.PowerOff()
		c.Must(old.KillNode())
		w.keepsWriting()
		c.Must(old.PowerOn())
	}

	inQuorum()
	c.block(c.Standbys()[0], "lock") // its vote is needed
	failover()

	inQuorum()
	candidate := c.Standbys()[0]
	c.block(candidate, "snapshot") // it has to replay before its promotion
	c.Regent(c.Leader, `Successfully switched over to "`+candidate.Name()+`"`, "switchover", "--force", "--candidate", candidate.Name())

	inQuorum()
	behind := c.Standbys()[0]
	c.lag(behind) // over a minute of replay, which its vote doesn't wait for
	old := c.Leader
	old.PowerOff()
	c.Must(old.KillNode())
	c.Await("a standby is promoted", func() bool {
		n, err := c.Primary(c.Ctx)
		return err == nil && n != old
	})
	if c.Holds(behind, "SELECT pg_last_wal_replay_lsn() >= pg_last_wal_receive_lsn() AND pg_is_in_recovery()") {
		t.Error("the election waited until the standby had replayed everything")
	}
	c.slow(behind, production.Delays{})
	c.Must(old.PowerOn())
	c.Whole()
	w.lostNothing(c.Leader)
}
