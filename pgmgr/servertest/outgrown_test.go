package servertest

import (
	"errors"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
)

// The primary is restarted with more connections before its standbys, as PostgreSQL's manual warns of.
func TestAStandbyThatThePrimaryHasOutgrownSaysSo(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	b.sql("SELECT pg_wal_replay_pause()")
	b.eventually("a person pauses the replay", func() error {
		if st := b.observe(); !st.ReplayPaused || st.Outgrown != "" || st.PendingRestart {
			return errors.New("observed: " + st.Outgrown)
		}
		return nil
	})
	b.sql("SELECT pg_wal_replay_resume()")

	a.param("max_connections", "40")
	a.stop()
	a.startPrimary()
	b.eventually("replay stands still", func() error {
		st := b.observe()
		if st.Outgrown != "max_connections is 30, and must be 40" {
			return errors.New("observed: " + st.Outgrown)
		}
		if !st.PendingRestart || !strings.Contains(string(st.PendingReason), `"max_connections":{"old_value":"30","new_value":"40"}`) {
			t.Errorf("the restart that is due: %s", st.PendingReason)
		}
		return nil
	})
	a.insert(10)
	a.stop()
	_, err := b.Promote(b.ctx(), *longGrant(), nil)
	b.wantClass("promote", err, pgmgr.ErrRefused)
	if !strings.Contains(err.Error(), "max_connections is 30, and must be 40") {
		t.Errorf("the failed promotion says %v", err)
	}
	b.stop()
	b.must("start again", b.Start(b.ctx(), pgmgr.StartOptions{Standby: true}))
	if st := b.observe(); st.Outgrown != "" || !st.InRecovery {
		t.Errorf("after the restart: %+v", st)
	}
	b.promote()
	if got := b.sql("SELECT count(*) FROM t"); got != "10" {
		t.Errorf("%s rows are left", got)
	}
}
