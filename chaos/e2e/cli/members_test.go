package cli

import (
	"context"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// The other members have not checked their slots since this one stopped.
func TestAMemberIsRemovedRightAfterItsStop(t *testing.T) {
	for _, role := range []string{"killed", "replica", "leader"} {
		t.Run(role, func(t *testing.T) {
			if role != "replica" {
				testset.OnlyAll(t)
			}
			l := startWith(t, sandbox.Options{TTL: 30 * time.Second, LoopWait: 5 * time.Second, RetryTimeout: 10 * time.Second})
			// When this shows, the leader's agent has just polled, and so has seen the slots in use.
			l.onPrimary("ALTER SYSTEM SET max_files_per_process = 999", "SELECT pg_reload_conf()")
			l.comesToSay("max_files_per_process", "list")
			gone := l.replica()
			if role == "leader" {
				gone, l.Leader = l.Leader, gone
			}
			if role == "killed" {
				gone.PowerOff()
				l.Must(gone.KillNode())
			} else {
				l.Must(gone.StopAgent(l.Ctx))
			}
			l.says(0, "Success", "remove", "--member", gone.Name(), "--force")
		})
	}
}

func TestTheLeaseOfADeadLeaderIsEnded(t *testing.T) {
	// The lease outlasts the test, so only the command can end it.
	l := startWith(t, sandbox.Options{TTL: time.Hour, LoopWait: time.Second, RetryTimeout: 5 * time.Second})
	l.onPrimary("CREATE TABLE t AS SELECT 7 AS id")
	l.allAnswer(sumOfRows, "7")
	dead := l.Leader
	l.Leader = l.replica()
	l.says(1, "can be reached", "end-lease", "--leader", dead.Name(), "--force")
	dead.PowerOff()
	l.Must(dead.KillNode())
	l.says(0, "has ended", "end-lease", "--leader", dead.Name(), "--force")
	l.Await("a standby takes over", func() bool {
		_, err := l.Primary(l.Ctx)
		return err == nil
	})
	l.Must(dead.PowerOn())
	l.Whole()
	l.allAnswer(sumOfRows, "7")
}

func TestReinitProvesItsLoginAndWaitsForSlotCopies(t *testing.T) {
	l := startWith(t, longLease)
	r := l.replica()
	before, _ := r.PostmasterPID()
	l.onPrimary("ALTER ROLE replicator NOLOGIN")
	l.says(1, "PostgreSQL keeps running…not permitted to log in", "reinit", "demo", r.Name(), "--force")
	if now, runs := r.PostmasterPID(); !runs || now != before {
		t.Fatalf("PostgreSQL was stopped: process %d, now %d", before, now)
	}
	regent := pgtest.Binary(t, "regent")
	if out := command(t, 1, regent, "agent", "--check", l.Leader.ConfigFile()); !strings.Contains(out,
		`ALTER ROLE "replicator" LOGIN REPLICATION`) {
		t.Errorf("agent --check: %s", out)
	}
	command(t, 0, regent, "upgrade", l.Leader.ConfigFile()) // which runs that check too
	l.onPrimary("ALTER ROLE replicator LOGIN")
	l.Whole()
	command(t, 0, regent, "agent", "--check", r.ConfigFile())

	l.regent("", "edit-config", "--force", "-q", "-p", "wal_level=logical", "-s", "slots.cdc.database=postgres", "-s",
		"slots.cdc.plugin=pgoutput")
	l.Await("the leader knows of its pending restart", func() bool { return l.member(l.Leader)["pending_restart"] == true })
	l.Must(l.Leader.RestartPostgres(l.Ctx))
	l.Must(l.Leader.AwaitAnswer(l.Ctx,
		"SELECT count(*)::text FROM pg_replication_slots WHERE slot_name = 'cdc' AND confirmed_flush_lsn IS NOT NULL", "1"))
	l.Whole()
	l.consuming(func() {
		l.says(0, "waiting for the restart…is completed", "reinit", "demo", r.Name(), "--force", "--wait")
	})
	if has, err := r.Ask(l.Ctx, "SELECT count(*)::text FROM pg_replication_slots WHERE slot_name = 'cdc'"); err != nil || has != "1" {
		t.Errorf("the command has ended before the restart for the slot: %q, %v", has, err)
	}
}

// consuming keeps the slot cdc at the end of the WAL meanwhile.
func (l *live) consuming(do func()) {
	ctx, stop := context.WithCancel(l.Ctx)
	var reader sync.WaitGroup
	defer reader.Wait()
	defer stop()
	reader.Go(func() {
		for tick := time.Tick(300 * time.Millisecond); ctx.Err() == nil; <-tick {
			for _, sql := range []string{"SELECT txid_current()::text", "CHECKPOINT",
				"SELECT pg_replication_slot_advance('cdc', pg_current_wal_lsn())::text"} {
				_, _ = l.Leader.Ask(ctx, sql) // CHECKPOINT returns no row; a consumer that fails shows in the test
			}
		}
	})
	do()
}

func TestTheNoteOnLostWALIsDismissed(t *testing.T) {
	l := startWith(t, longLease)
	r := l.replica()
	l.says(1, "reports no lost WAL", "list", "--acknowledge", r.Name())
	l.sql(r, "pg_promote(false)")
	l.comesToSay("Lost by "+r.Name()+"…regent list --acknowledge "+r.Name(), "list")
	l.says(0, "is dismissed", "list", "--acknowledge", r.Name())
	l.Await("the note is gone", func() bool { return !strings.Contains(l.regent("", "list"), "Lost by") })
	if kept, err := filepath.Glob(r.DataDir() + ".given-up/*/0*"); err != nil || len(kept) == 0 {
		t.Errorf("the copy of the WAL is gone: %v", err)
	}
}
