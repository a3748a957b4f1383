package livetest

import (
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/testset"
)

// PostgreSQL 12 puts a promotion off for as long as replay is paused. Later versions end the pause.
func TestAStandbyWithPausedReplayIsPromoted(t *testing.T) {
	testset.OnlyAll(t)
	c := start(t, sandbox.Options{Nodes: 2, Shared: impatient})
	w, standby := c.write(), c.standbys()[0]
	c.exec(standby, "SELECT pg_wal_replay_pause()")
	w.goesOn()
	c.regent("Successfully switched over", "switchover", "--force", "--candidate", standby.Name())
	w.lostNothing(standby)
}
