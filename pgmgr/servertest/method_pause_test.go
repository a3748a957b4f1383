package servertest

import (
	"fmt"
	"os/exec"
	"strconv"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
)

func TestABootstrapPausesAtItsTargetIfAskedTo(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	origin, archive, backup := archived(t)
	origin.sql("SELECT pg_create_restore_point('before')")
	origin.sql("DROP TABLE t")
	origin.archiveAll(archive)
	n := emptyNode(t, "a").with(func(c *pgmgr.Config) {
		c.Parameters[pgmgr.GUCPreload] = "pg_prewarm,auto_explain" // the first has a worker
		c.Bootstrap = pgmgr.Method{Name: "copy", Command: shellScript(t, "cp -a "+backup+"/. "+c.DataDir), RecoveryConf: map[string]string{
			"restore_command": "cp " + archive + "/%f %p", "recovery_target_name": "before", "recovery_target_action": "pause",
		}}
	})
	c, ctx, done := n.Config(), n.ctx(), make(chan error, 1)
	go func() { done <- n.Bootstrap(ctx) }()
	n.eventually("pauses, and is resumed", func() error {
		out, _ := exec.CommandContext(ctx, c.Tool("psql"), "-XAt", "-h", c.RunDir, "-p", strconv.Itoa(c.Port), "-U", "postgres", "-c",
			"SELECT (SELECT count(*) FROM t), current_setting('shared_preload_libraries'), pg_wal_replay_resume() "+
				"WHERE pg_is_wal_replay_paused()").CombinedOutput()
		if string(out) != "10|auto_explain|\n" {
			return fmt.Errorf("psql says %q", out)
		}
		return nil
	})
	n.must("bootstrap", <-done)
	n.startPrimary()
	if got := n.sql("SELECT count(*) FROM t"); got != "10" {
		t.Errorf("%s rows came back", got)
	}
}
