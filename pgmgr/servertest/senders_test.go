package servertest

import (
	"context"
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// The monitoring session is frozen, because the stop must not depend on it. The consumer reads nothing, so its socket is full.
func TestAStopDoesNotWaitForAConsumerWhoseSlotTheSuccessorHas(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a")
	a.param("wal_level", "logical")
	a.startPrimary().sql("SELECT pg_create_logical_replication_slot('cdc', 'test_decoding')")
	s := pgmgr.LocalTarget(a.Config(), "consumer")
	s.Params = map[string]string{"replication": "database"}
	consumer, err := s.Connect(a.ctx())
	a.must("log in", err)
	defer pgmgr.HangUp(consumer)
	consumer.Frontend().Send(&pgproto3.Query{String: "START_REPLICATION SLOT cdc LOGICAL 0/0"})
	a.must("start to consume", consumer.Frontend().Flush()) // it never confirms
	a.sql("SELECT count(pg_logical_emit_message(true, 'p', repeat('x', 1000000))) FROM generate_series(1, 12)")
	a.eventually("its walsender can't send", func() error {
		if a.sql("SELECT count(*) > 0 FROM pg_stat_activity WHERE wait_event ILIKE 'WalSenderWriteData'") != "t" {
			return errors.New("not yet")
		}
		return nil
	})
	o := pgmgr.StopOptions{Checkpoint: true, Prepared: true, ImmediateAfter: time.Hour, Resumable: []string{"cdc"}}
	a.observe()
	pid := int(a.Monitor.Conn.PID())
	a.must("freeze the session", syscall.Kill(pid, syscall.SIGSTOP))
	o.LastCall = func(context.Context) { a.must("thaw the session", syscall.Kill(pid, syscall.SIGCONT)) }
	ctx, cancel := context.WithTimeout(a.ctx(), 30*time.Second) // shorter than wal_sender_timeout
	defer cancel()
	a.must("stop", a.Stop(ctx, o))
	if state := a.observe().Data.ControlState; state != pgdata.StateShutDown {
		t.Errorf("the shutdown was not clean: %s", state)
	}
}

// stuckStandby streams under that name, and reads nothing.
func (n *node) stuckStandby(name string) *pgconn.PgConn {
	s := pgmgr.LocalTarget(n.Config(), name)
	s.Host, s.Params = "127.0.0.1", map[string]string{"replication": "true"}
	conn, err := s.Connect(n.ctx())
	n.must("log in", err)
	n.t.Cleanup(func() { pgmgr.HangUp(conn) })
	conn.Frontend().Send(&pgproto3.Query{String: "START_REPLICATION " + n.sql("SELECT pg_current_wal_flush_lsn()")})
	n.must("start to stream", conn.Frontend().Flush())
	_, err = conn.ReceiveMessage(n.ctx())
	n.must("wait for the stream", err)
	return conn
}

// Neither standby reads, but only the bystander's socket is full.
func TestAStopDoesNotWaitForADeadBystander(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	a.stuckStandby("bystander")
	a.sql("SELECT count(pg_logical_emit_message(true, 'p', repeat('x', 1000000))) FROM generate_series(1, 12)")
	a.eventually("its walsender can't send", func() error {
		if a.sql("SELECT count(*) FROM pg_stat_activity WHERE wait_event ILIKE 'WalSenderMain'") != "1" {
			return errors.New("not yet")
		}
		return nil
	})
	successor := a.stuckStandby("successor")
	ctx, cancel := context.WithTimeout(a.ctx(), 25*time.Second) // shorter than wal_sender_timeout
	defer cancel()
	o := pgmgr.StopOptions{Checkpoint: true, Prepared: true, ImmediateAfter: time.Hour, Successor: "successor"}
	o.OnShutDown = func(_, _ events.LSN) {
		a.must("find the successor's walsender", syscall.Kill(int(successor.PID()), 0))
		pgmgr.HangUp(successor)
	}
	a.must("stop", a.Stop(ctx, o))
}

// The checkpointer is frozen and LastCall hangs. Every other timeout is an hour.
func TestNoStepKeepsAStopFromItsDeadline(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	a.insert(1)
	checkpointer := pgproc.OfKind(pgproc.OfServer(a.Config().DataDir), pgproc.KindCheckpointer)[0]
	a.must("freeze the checkpointer", syscall.Kill(checkpointer.PID, syscall.SIGSTOP))
	a.must("stop", a.Stop(a.ctx(), pgmgr.StopOptions{
		Checkpoint: true, CheckpointTimeout: time.Hour, ImmediateAfter: time.Hour, KillAfter: time.Hour,
		LastCall: func(ctx context.Context) { <-ctx.Done() }, Deadline: time.Now().Add(time.Second),
	}))
	if end, _, err := a.CrashedLSN(a.ctx()); err != nil || end == 0 {
		t.Errorf("the end of the WAL is %v: %v", end, err)
	}
}

func TestASuccessorNeedsTheWALUpToTheLastCommit(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a")
	a.param("autovacuum", "off")
	a.param("wal_buffers", "64kB")
	a.param("max_prepared_transactions", "2")
	for _, last := range []string{"COMMIT", "PREPARE TRANSACTION 'p'", "COMMIT; SELECT pg_switch_wal()"} {
		a.startPrimary().sql("CREATE TABLE IF NOT EXISTS bulk (n int)")
		position := func() events.LSN {
			at, err := events.ParseLSN(a.sql("SELECT pg_current_wal_insert_lsn()"))
			a.must("read the position", err)
			return at
		}
		before := position()
		a.sql("BEGIN; INSERT INTO bulk VALUES (1); " + last)
		after := position()
		a.sql("BEGIN; INSERT INTO bulk VALUES (2); ROLLBACK; SELECT pg_switch_wal()")
		for range 2 { // the second pushes the first one's abort record into the file
			a.sql("BEGIN; INSERT INTO bulk SELECT generate_series(1, 5000); ROLLBACK")
		}
		a.must("stop", a.Stop(a.ctx(), pgmgr.StopOptions{Mode: keeper.StopImmediate}))
		end, _, err := a.CrashedLSN(a.ctx())
		a.must("find the end", err)
		// A record of the background writer, or a segment's header, may follow the commit.
		if got, err := a.CommittedLSN(a.ctx(), end); err != nil || got <= before || got > after || after-got > 128 || end <= after {
			t.Errorf("%s: got %s (%v); the transaction is from %s to %s, and the WAL ends at %s", last, got, err, before, after, end)
		}
	}
}

func TestTheLastCommitIsFoundBeforeTheFirstCheckpointOfATimeline(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a")
	a.param("autovacuum", "off")
	a.param("wal_buffers", "64kB")
	a.startPrimary().sql("CREATE TABLE bulk AS SELECT generate_series(1, 150000) AS n")
	a.sql("SELECT pg_switch_wal()")
	a.kill()
	a.must("start as a standby", a.Start(a.ctx(), pgmgr.StartOptions{Standby: true}))
	a.sql("SELECT pg_promote()") // its checkpoint is spread over many seconds
	a.sql("INSERT INTO bulk VALUES (1)")
	after, err := events.ParseLSN(a.sql("SELECT pg_current_wal_insert_lsn()"))
	a.must("read the position", err)
	a.sql("BEGIN; INSERT INTO bulk SELECT generate_series(1, 5000); ROLLBACK")
	a.must("stop", a.Stop(a.ctx(), pgmgr.StopOptions{Mode: keeper.StopImmediate}))
	if c, err := a.Control(a.ctx()); err != nil || c.CheckpointTL != 1 {
		t.Fatalf("the last checkpoint is on timeline %d: %v", c.CheckpointTL, err)
	}
	end, _, err := a.CrashedLSN(a.ctx())
	a.must("find the end", err)
	if got, err := a.CommittedLSN(a.ctx(), end); err != nil || got > after || after-got > 64 {
		t.Errorf("got %s (%v); the commit ends at %s, and the WAL at %s", got, err, after, end)
	}
}
