package livetest

import (
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/slowdisk"
	"github.com/pgregent/regent/internal/lab/sandbox"
)

// lag leaves a standby with everything received and much to replay, until its disk is made faster.
func (c *cluster) lag(n *sandbox.Node) {
	c.t.Helper()
	c.slow(n, slowdisk.Delays{Replay: 30 * time.Millisecond})
	c.fill(20)
	c.awaitStandbys("flush_lsn")
}

// takesWritesNow checks what a successful switchover guarantees: that the node accepts writes.
func (c *cluster) takesWritesNow(n *sandbox.Node) {
	c.t.Helper()
	c.exec(n, "INSERT INTO filler VALUES ('first')")
}

func TestASwitchoverMindsReplayLag(t *testing.T) {
	c := start(t, sandbox.Options{})
	behind, current := c.standbys()[0], c.standbys()[1] // by name, the one behind would be chosen
	c.lag(behind)
	c.await("the other standby has replayed everything", func() bool { return c.holds(current, "SELECT count(*) = 20000 FROM filler") })
	c.regent(`Successfully switched over to "`+current.Name()+`"`, "switchover", "--force")
	c.takesWritesNow(current)
	c.slow(behind, slowdisk.Delays{})
	c.whole()

	w := c.write()
	c.lag(behind)
	switchover := c.meanwhile("switchover", "--force", "--candidate", behind.Name())
	c.awaitWhy(current, "waiting for "+behind.Name()+" to replay")
	w.keepsWriting()
	c.slow(behind, slowdisk.Delays{})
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
	c.t.Helper()
	c.fill(1)
	c.awaitStandbys("replay_lsn")
	conn := c.connect(n)
	for _, sql := range append([]string{"SET application_name = 'report'"}, conflicts[conflict].onStandby...) {
		_, err := conn.Exec(c.ctx, sql)
		c.must(err)
	}
	c.await("replay on "+n.Name()+" is blocked", func() bool {
		c.exec(c.primary, conflicts[conflict].onPrimary...) // VACUUM removes nothing while an older transaction is open
		return c.holds(n, "SELECT wait_event IN ('relation', 'RecoveryConflictSnapshot') FROM pg_stat_activity WHERE backend_type = 'startup'")
	})
	c.awaitWhy(n, "replay waits for the query of pid", `application "report"`)
}

func TestQueriesOnStandbysHoldUpNoChangeOfPrimary(t *testing.T) {
	c := start(t,
		sandbox.Options{Shared: "synchronous_mode: quorum", TTL: 20 * time.Second, LoopWait: time.Second, RetryTimeout: 3 * time.Second})
	c.must(c.primary.PatchConfig(c.ctx,
		`{"postgresql": {"parameters": {"max_standby_streaming_delay": -1, "max_standby_archive_delay": -1}}}`))
	for _, n := range c.Nodes() {
		c.must(n.AwaitSetting(c.ctx, "max_standby_streaming_delay", "-1"))
	}
	w := c.write()
	inQuorum := func() {
		c.whole()
		c.await("commits wait for any of both standbys", func() bool {
			for _, n := range c.standbys() {
				if st, err := n.Status(c.ctx); err != nil || !st.QuorumStandby {
					return false
				}
			}
			return true
		})
	}
	failover := func() {
		old := c.primary
		old.PowerOff()
		c.must(old.KillNode())
		w.keepsWriting()
		c.must(old.PowerOn())
	}

	inQuorum()
	c.block(c.standbys()[0], "lock") // its vote is needed
	failover()

	inQuorum()
	candidate := c.standbys()[0]
	c.block(candidate, "snapshot") // it has to replay before its promotion
	c.regent(`Successfully switched over to "`+candidate.Name()+`"`, "switchover", "--force", "--candidate", candidate.Name())

	inQuorum()
	behind := c.standbys()[0]
	c.lag(behind) // over a minute of replay, which its vote doesn't wait for
	old := c.primary
	old.PowerOff()
	c.must(old.KillNode())
	c.await("a standby is promoted", func() bool {
		n, err := c.Primary(c.ctx)
		return err == nil && n != old
	})
	if c.holds(behind, "SELECT pg_last_wal_replay_lsn() >= pg_last_wal_receive_lsn() AND pg_is_in_recovery()") {
		t.Error("the election waited until the standby had replayed everything")
	}
	c.slow(behind, slowdisk.Delays{})
	c.must(old.PowerOn())
	c.whole()
	w.lostNothing(c.primary)
}
