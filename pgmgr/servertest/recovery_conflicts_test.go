package servertest

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
)

func TestOnEachVersionOnlyASessionThatBlocksReplayIsEnded(t *testing.T) {
	t.Parallel()
	testset.OnlyAll(t)
	a := newNode(t, "a").startPrimary()
	a.sql("CREATE TABLE report AS SELECT 1 AS i")
	b := replicaOf(t, "b", a)
	b.sql("ALTER SYSTEM SET max_standby_streaming_delay = -1")
	b.sql("SELECT pg_reload_conf()")
	b.awaitReplayed(a)
	showsWaits := b.Config().DataVersion() > 12 // else only its title shows a conflict, and all transactions are ended
	open := func(sql string) (pid uint32, alive func() bool) {
		conn, err := pgmgr.LocalTarget(b.Config(), "reader").Connect(b.ctx())
		b.must("connect", err)
		t.Cleanup(func() { pgmgr.HangUp(conn) })
		_, err = conn.Exec(b.ctx(), sql).ReadAll()
		b.must(sql, err)
		return conn.PID(), func() bool { return conn.Ping(b.ctx()) == nil }
	}
	for _, c := range []struct{ conflict, bystander string }{
		{"VACUUM (TRUNCATE false) report", "SELECT 1"},
		{"DO $$BEGIN LOCK report; END$$", "BEGIN; SELECT 1"},
	} {
		_, bystander := open(c.bystander)
		pid, blocker := open("BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE public.report")
		_, younger := open("BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE public.report")
		b.must("unblock", b.UnblockReplay(b.ctx()))
		if !blocker() {
			t.Fatal("a session was ended without a conflict")
		}
		a.sql("DELETE FROM report")
		a.sql(c.conflict)
		a.sql("SELECT pg_switch_wal()")
		b.eventually("names the oldest blocker", func() error {
			got := b.observe().ReplayBlockedBy
			if showsWaits && !strings.HasPrefix(got, fmt.Sprintf("pid %d (user postgres,", pid)) {
				return fmt.Errorf("it names %q", got)
			}
			return nil
		})
		b.eventually("ends both", func() error {
			b.must("unblock", b.UnblockReplay(b.ctx()))
			if blocker() || younger() {
				return errors.New("one is still there")
			}
			return nil
		})
		b.awaitReplayed(a)
		if showsWaits && !bystander() {
			t.Errorf("%s: a bystander was ended", c.conflict)
		}
	}
}
