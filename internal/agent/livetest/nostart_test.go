package livetest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// The standby has had no time to publish that it streams.
func TestAPrimaryThatCannotStartYieldsToAStandbyThatHasJustCome(t *testing.T) {
	testset.OnlyAll(t)
	c := start(t, sandbox.Options{Nodes: 2})
	leader, standby := c.Leader, c.Standbys()[0]
	c.Must(standby.StopAgent(c.Ctx))
	c.Must(os.RemoveAll(standby.DataDir()))
	c.exec(leader, "CREATE TABLE t AS SELECT 1 AS n")
	c.Must(standby.PowerOn())
	c.Await("the new copy streams", func() bool {
		return c.Holds(leader, "SELECT count(*) = 1 FROM pg_stat_replication WHERE state = 'streaming' AND replay_lsn IS NOT NULL")
	})
	c.Must(os.WriteFile(filepath.Join(leader.DataDir(), "postgresql.auto.conf"), []byte("shared_preload_libraries = 'missing'\n"), 0o600))
	c.Must(leader.KillPostmaster())
	c.Await("the standby is promoted", func() bool { return c.Holds(standby, "SELECT NOT pg_is_in_recovery() FROM t") })
}
