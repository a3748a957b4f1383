package agent_test

import (
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// A standby with recovery_target_timeline on its command line counts as pinned, so a reload gives it no other upstream.
func TestAPinnedStandbyIsRestartedForItsNewUpstream(t *testing.T) {
	needsPostgres(t)
	w, primary, replicas := three(t)
	pinned, next := replicas[0], replicas[1]
	pinned.kill()
	out, err := command(filepath.Join(pgtest.BinDir(t), "pg_ctl"), "restart", "-D", pinned.data, "-l", filepath.Join(pinned.run, "pg.log"),
		"-o", "--recovery_target_timeline=1")
	if err != nil {
		t.Fatalf("pg_ctl restart: %v: %s", err, out)
	}
	pinned.start()
	pinned.await("adoption", func(s *fsm.State) bool { return streaming(s) && s.Postgres.State.PinnedTo == 1 })
	if err := primary.agent.Submit(events.SwitchoverRequested{ID: "1", From: primary.name, To: next.name}); err != nil {
		t.Fatal(err)
	}
	pinned.await("follow", func(s *fsm.State) bool { return streaming(s) && s.Postgres.State.Timeline == 2 })
	w.allReplay()
}
