package livetest

import (
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// PostgreSQL 12 puts a promotion off for as long as replay is paused. Later versions end the pause.
func TestAStandbyWithPausedReplayIsPromoted(t *testing.T) {
	testset.OnlyAll(t)
	c := start(t, sandbox.Options{Nodes: 2, Shared: shortStopWait})
	w, standby := c.write(), c.Standbys()[0]
	c.exec(standby, "SELECT pg_wal_replay_pause()")
	w.keepsWriting()
	c.Regent(c.Leader, "Successfully switched over", "switchover", "--force", "--candidate", standby.Name())
	w.lostNothing(standby)
}

// After a start PostgreSQL asks for no stream until it has replayed its own WAL, which a delayed standby does an hour later.
func TestADelayedStandbyWithoutAStreamSaysWhy(t *testing.T) {
	c := start(t, sandbox.Options{Nodes: 2})
	standby := c.Standbys()[0]
	delay := func(value string) {
		c.Must(c.Leader.PatchConfig(c.Ctx, `{"postgresql": {"recovery_conf": {"recovery_min_apply_delay": "`+value+`"}}}`))
		c.Must(standby.AwaitSetting(c.Ctx, "recovery_min_apply_delay", value))
	}
	delay("1h")
	c.write().keepsWriting()
	c.Await("the standby has WAL that it may not replay yet", func() bool {
		return c.Holds(standby, "SELECT wait_event = 'RecoveryApplyDelay' FROM pg_stat_activity WHERE backend_type = 'startup'")
	})
	c.Regent(c.Leader, "Success", "restart", "--force", "demo", standby.Name())
	c.awaitWhy(standby, "replay waits for recovery_min_apply_delay")
	delay("0")
	c.Whole()
}
