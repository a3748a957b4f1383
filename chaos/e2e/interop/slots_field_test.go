package interop

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// value is the one value that a query returns on a member.
func (w *slotStory) value(n *sandbox.Node, sql string) string {
	w.t.Helper()
	got, err := w.ask(n.DSN(), sql)
	w.must(err)
	if len(got) != 1 {
		w.t.Fatalf("%s: %s returns %q", n.Name(), sql, got)
	}
	return got[0]
}

// recycleWAL writes so many segments, and has all members that replay them remove what no slot keeps.
func (w *slotStory) recycleWAL(leader *sandbox.Node, segments int, standbys ...*sandbox.Node) {
	w.t.Helper()
	for range segments {
		w.run(leader.DSN(), "INSERT INTO changes DEFAULT VALUES", "SELECT pg_switch_wal()", "CHECKPOINT")
	}
	end := w.value(leader, "SELECT pg_current_wal_flush_lsn()")
	for _, n := range standbys {
		w.holds(n, "SELECT pg_last_wal_replay_lsn() >= '"+end+"'")
		w.run(n.DSN(), "CHECKPOINT")
	}
}

// withoutCopy reinitializes the first standby while the consumer is behind, so that it gets no copy.
func (w *slotStory) withoutCopy(leader *sandbox.Node) (lacking, having *sandbox.Node) {
	w.t.Helper()
	lacking, having = w.others(leader)[0], w.others(leader)[1]
	w.fallBehind(leader)
	_, err := w.Regent(w.ctx, leader, "reinit", "demo", lacking.Name(), "--force", "--wait")
	w.must(err)
	w.ready()
	w.prints(having, "A failover to "+lacking.Name()+" would lose cdc: it has no copy yet", true, "slots")
	return lacking, having
}

// The member that lacks the slot is the one whose name would win.
func TestAFailoverPrefersTheStandbyThatHasTheSlot(t *testing.T) {
	testset.OnlyAll(t)
	w := newSlotStory(t, threeRegents(0))
	leader := w.copied()
	_, having := w.withoutCopy(leader)
	w.stop()
	w.holds(leader, "SELECT count(*) = 0 FROM pg_stat_activity WHERE backend_xid IS NOT NULL")
	w.holds(leader, "CHECKPOINT; SELECT true")
	w.holds(leader, "SELECT count(*) = 2 FROM pg_stat_replication WHERE replay_lsn = pg_current_wal_insert_lsn()")
	w.must(leader.KillNode())
	w.await("another leads", func() error { return w.isTrue(w.DSN(), "SELECT true") })
	w.must(w.isTrue(having.DSN(), "SELECT NOT pg_is_in_recovery()"))
	w.must(leader.PowerOn())
	w.ready()
	w.losses(having, 0)
}

func TestASlotBeyondMaxSlotWALKeepSizeRaisesALastingAlarm(t *testing.T) {
	testset.OnlyAll(t)
	w := newSlotStory(t, threeRegents(0))
	leader := w.copied()
	w.stopped.Store(true)
	w.must(leader.PatchConfig(w.ctx,
		`{"slots":{"backup":null},"postgresql":{"parameters":{"max_slot_wal_keep_size":"64MB","wal_keep_size":"16MB"}}}`))
	w.await("the slot is invalidated", func() error {
		w.recycleWAL(leader, 1, w.others(leader)...)
		if w.said(leader,
			"has to be re-created: its consumer misses the changes that it had not read, and must copy its data again slot=cdc") == 0 {
			return fmt.Errorf("%s doesn't say so", leader.Name())
		}
		return nil
	})
	w.losses(leader, 1)
	w.stopped.Store(false)
	next := w.others(w.copied())[0]
	w.moveLead(leader, next)
	w.ready()
	for _, command := range []string{"list", "slots", "doctor"} {
		w.prints(next, "onsumer of the slot cdc has missed changes", true, command)
	}
	w.losses(next, 1)
}

func TestDoctorNamesASubscriptionThatWaitsForNoStandby(t *testing.T) {
	testset.OnlyAll(t)
	w := newSlotStory(t, threeRegents(0))
	leader := w.copied()
	w.must(leader.PatchConfig(w.ctx, `{"synchronous_mode":"on"}`))
	w.run(leader.DSN(), "CREATE DATABASE shop")
	shop := leader.DSN() + "&dbname=shop"
	w.run(shop, "CREATE SUBSCRIPTION orders CONNECTION 'dbname=none' PUBLICATION orders WITH (connect = false)")
	const finding = "the subscription orders doesn't wait"
	w.prints(leader, finding, true, "doctor")
	w.prints(w.others(leader)[0], finding, true, "doctor")
	w.run(shop, "ALTER SUBSCRIPTION orders SET (synchronous_commit = on)")
	w.prints(leader, finding, false, "doctor")
}

// readBackup reads one message through the slot backup, as a standby with hot_standby_feedback would, and confirms the position.
func (w *slotStory) readBackup(n *sandbox.Node, from string) error {
	at, _ := strconv.ParseUint(w.value(n, "SELECT '"+from+"'::pg_lsn - '0/0'"), 10, 64)
	xid, _ := strconv.ParseUint(w.value(n, "SELECT txid_current()"), 10, 32)
	conn, err := pgconn.Connect(w.ctx, n.DSN()+"&replication=database")
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(w.ctx) }()
	conn.Frontend().Send(&pgproto3.Query{String: "START_REPLICATION SLOT backup PHYSICAL " + from})
	w.must(conn.Frontend().Flush())
	for wal := false; !wal; {
		message, err := conn.ReceiveMessage(w.ctx)
		if err != nil {
			return err
		}
		switch m := message.(type) {
		case *pgproto3.ErrorResponse:
			return pgconn.ErrorResponseToPgError(m)
		case *pgproto3.CopyData:
			wal = m.Data[0] == 'w'
		}
	}
	reply, _ := binary.Append([]byte{'r'}, binary.BigEndian, []uint64{at, at, at, 0})
	feedback, _ := binary.Append([]byte{'h'}, binary.BigEndian, []uint32{0, 0, uint32(xid), 0, 0, 0})
	conn.Frontend().Send(&pgproto3.CopyData{Data: append(reply, 0)})
	conn.Frontend().Send(&pgproto3.CopyData{Data: feedback})
	conn.Frontend().Send(&pgproto3.CopyDone{})
	w.must(conn.Frontend().Flush())
	for {
		message, err := conn.ReceiveMessage(w.ctx)
		if _, done := message.(*pgproto3.ReadyForQuery); done || err != nil {
			return err
		}
	}
}

func TestAStoppedReaderOfAPhysicalSlotKeepsItsWAL(t *testing.T) {
	testset.OnlyAll(t)
	w := newSlotStory(t, threeRegents(0))
	first := w.copied()
	second := w.others(first)[0]
	w.stop()
	w.unread = true
	w.work()
	w.must(first.PatchConfig(w.ctx, `{"postgresql":{"parameters":{"wal_keep_size":"16MB"}}}`))
	at := w.value(first, "SELECT pg_current_wal_flush_lsn()")
	file := w.value(first, "SELECT pg_walfile_name('"+at+"')")
	w.must(w.readBackup(first, at))
	w.holds(first, "SELECT xmin IS NOT NULL AND restart_lsn = '"+at+"' FROM pg_replication_slots WHERE slot_name = 'backup'")
	for _, move := range [][2]*sandbox.Node{{first, second}, {second, first}} {
		w.moveLead(move[0], move[1])
		w.recycleWAL(w.copied(), 20, w.others(move[1])...)
		w.recycleWAL(w.copied(), 1, w.others(move[1])...)
		for _, n := range w.Nodes() {
			w.must(w.isTrue(n.DSN(), "SELECT restart_lsn <= '"+at+"' AND '"+file+
				"' IN (SELECT name FROM pg_ls_waldir()) FROM pg_replication_slots WHERE slot_name = 'backup'"))
		}
	}
}

func TestAPhysicalSlotThatNobodyHasReadStopsNoSwitchover(t *testing.T) {
	testset.OnlyAll(t)
	w := newSlotStory(t, threeRegents(0))
	leader := w.copied()
	fresh := w.others(leader)[0]
	w.stop()
	w.must(leader.PatchConfig(w.ctx, `{"slots":{"cdc":null,"backup":null,"spare":{"type":"physical"}}}`))
	w.holds(leader, "SELECT true FROM pg_replication_slots WHERE slot_name = 'spare'")
	w.run(leader.DSN(), "CREATE TABLE later ()", "SELECT pg_switch_wal()")
	at := w.value(leader, "SELECT pg_current_wal_lsn()")
	w.must(fresh.Reinitialize(w.ctx))
	w.holds(fresh, "SELECT restart_lsn >= '"+at+"' FROM pg_replication_slots WHERE slot_name = 'spare'")
	_, err := w.ready().Switchover(w.ctx, leader.Name(), fresh.Name())
	w.must(err)
}

// delayedStory has n3 as a delayed replica that has yet to replay the deletion of a row, and no permanent slot that would keep WAL for it.
func delayedStory(t *testing.T, o Options, delay, config string) (w *slotStory, leader, next, late *sandbox.Node) {
	t.Helper()
	w = newSlotStory(t, o, "", "", "nofailover: true")
	leader, late = w.ready(), w.Nodes()[2]
	next = w.others(leader)[0]
	w.says(next, "safe to be used after a failover")
	w.stop()
	w.must(leader.PatchConfig(w.ctx, `{"slots":null,`+config+`}`))
	for _, n := range []*sandbox.Node{leader, next} {
		w.holds(n, "SELECT count(*) = 2 AND bool_and(slot_name LIKE 'n_') FROM pg_replication_slots")
	}
	w.run(w.DSN(), "CREATE TABLE precious AS SELECT 1 AS id")
	w.recycleWAL(leader, 1, late) // after a crash it replays from its last restartpoint, with the delay
	w.must(late.AmendConfig("\npostgresql:\n", "\npostgresql:\n  recovery_conf: {recovery_min_apply_delay: "+delay+"}\n"))
	_, err := w.Regent(w.ctx, leader, "reload", "demo", late.Name(), "--force")
	w.must(err)
	w.prints(leader, "Delayed replica: n3 replays", true, "list")
	w.run(w.DSN(), "DELETE FROM precious")
	w.ready()
	return w, leader, next, late
}

// A slot is kept for a minute at least, whatever member_slots_ttl says.
func TestADelayBeyondMemberSlotsTTLKeepsTheSlot(t *testing.T) {
	testset.OnlyAll(t)
	w, leader, next,
		late := delayedStory(t, threeRegents(0), "90s", `"member_slots_ttl":5,"postgresql":{"parameters":{"wal_keep_size":"16MB"}}`)
	w.must(leader.KillNode())
	w.holds(next, "SELECT NOT pg_is_in_recovery()")
	w.must(leader.PowerOn())
	w.prints(next, "late, and streams again when", true, "list")
	w.recycleWAL(next, 20)
	at := w.value(next, "SELECT restart_lsn FROM pg_replication_slots WHERE slot_name = 'n3'")
	w.must(w.isTrue(late.DSN(), "SELECT count(*) = 1 FROM precious"))
	w.holds(late, "SELECT count(*) = 0 FROM precious")
	w.holds(next, "CHECKPOINT; SELECT state = 'streaming' AND flush_lsn > '"+at+"' FROM pg_stat_replication WHERE application_name = 'n3'")
	if w.said(next, "dropped physical slots slots=[n3]") > 0 {
		t.Error("the slot was dropped")
	}
}

// aheadOfTheSuccessor lets only the delayed replica receive the leader's last WAL.
func (w *slotStory) aheadOfTheSuccessor(leader, next *sandbox.Node) {
	w.t.Helper()
	pid, err := strconv.Atoi(w.value(leader, "SELECT pid FROM pg_stat_replication WHERE application_name = '"+next.Name()+"'"))
	w.must(err)
	if !slices.Contains(leader.Servers(), pid) {
		w.t.Fatalf("%d is no process of %s", pid, leader.Name())
	}
	w.must(syscall.Kill(pid, syscall.SIGSTOP))
	w.run(leader.DSN(), "INSERT INTO changes DEFAULT VALUES")
	end := w.value(leader, "SELECT pg_current_wal_flush_lsn()")
	w.holds(leader, "SELECT flush_lsn >= '"+end+"' FROM pg_stat_replication WHERE application_name = 'n3'")
}

func TestADelayedReplicaThatWasAheadKeepsDeletedRows(t *testing.T) {
	for _, state := range []string{"up", "down"} {
		t.Run(state, func(t *testing.T) {
			testset.OnlyAll(t)
			o := threeRegents(0)
			o.Store = "etcd3"
			w, leader, next, late := delayedStory(t, o, "1h", `"member_slots_ttl":1800`)
			w.aheadOfTheSuccessor(leader, next)
			if state == "down" {
				w.must(late.KillNode())
			}
			w.must(leader.KillNode())
			w.holds(next, "SELECT NOT pg_is_in_recovery()")
			if state == "down" {
				w.must(late.PowerOn())
			}
			port, _, _ := next.Ports()
			w.holds(late, fmt.Sprintf("SELECT current_setting('primary_conninfo') LIKE '%%%d%%'", port))
			w.prints(next, "late, and streams again when", true, "list")
			w.must(w.isTrue(late.DSN(), "SELECT count(*) = 1 FROM precious"))

			w.must(late.AmendConfig("recovery_min_apply_delay: 1h", "recovery_min_apply_delay: 0"))
			_, err := w.Regent(w.ctx, next, "reload", "demo", late.Name(), "--force")
			w.must(err)
			w.run(next.DSN(), "INSERT INTO precious VALUES (2)")
			w.holds(late, "SELECT array_agg(id) = '{2}' FROM precious")
		})
	}
}

// Debezium, for one, creates its slot when it finds none.
func TestALossIsRecordedWhenTheConsumerRecreatesItsSlot(t *testing.T) {
	testset.OnlyAll(t)
	w := newSlotStory(t, threeRegents(0))
	leader := w.copied()
	lacking, _ := w.withoutCopy(leader)
	w.stop()
	conn, err := pgconn.Connect(w.ctx, lacking.DSN())
	w.must(err)
	ctx, cancel := context.WithCancel(w.ctx)
	var consumer sync.WaitGroup
	defer consumer.Wait()
	defer cancel()
	consumer.Go(func() {
		_, err := conn.Exec(ctx, `DO $$ BEGIN WHILE pg_is_in_recovery() LOOP PERFORM pg_sleep(0.001); END LOOP; END $$`).ReadAll()
		if err == nil {
			_, err = conn.Exec(ctx, `SELECT pg_create_logical_replication_slot('cdc', 'test_decoding')`).ReadAll()
		}
		t.Log("the consumer creates its slot:", err, conn.Close(ctx))
	})
	_, err = w.Regent(w.ctx, leader, "switchover", "--force", "--candidate", lacking.Name(), "--drop-slots")
	w.must(err)
	w.holds(lacking, "SELECT true FROM pg_replication_slots WHERE slot_name = 'cdc'")
	w.losses(lacking, 1)
}

// The original slot is in use but does not advance. A slot that Regent does not manage shows when the timeout has
// expired.
func TestACopyOutlastsTheIdleTimeout(t *testing.T) {
	testset.OnlyAll(t)
	w := newSlotStory(t, threeRegents(18), copiedByRegent)
	leader := w.copied()
	standby := w.others(leader)[0]
	w.safe(leader, "cdc")
	w.stopped.Store(true)
	w.must(leader.PatchConfig(w.ctx, `{"postgresql":{"parameters":{"idle_replication_slot_timeout":"10s"}}}`))
	for _, control := range []string{"first", "second"} {
		w.run(standby.DSN(), "SELECT pg_create_physical_replication_slot('"+control+"', true)")
		w.await("the slot "+control+" times out", func() error {
			w.run(leader.DSN(), "SELECT count(*) FROM pg_logical_slot_peek_changes('cdc', NULL, 1)")
			w.run(standby.DSN(), "CHECKPOINT")
			return w.isTrue(standby.DSN(), "SELECT wal_status = 'lost' FROM pg_replication_slots WHERE slot_name = '"+control+"'")
		})
	}
	if w.said(standby, "has invalidated a slot") > 0 {
		t.Error("a slot of Regent's has timed out")
	}
}

// PostgreSQL stops synchronizing all slots when it meets one of the same name that isn't marked as synchronized.
func TestAnInvalidSlotOfAFormerPrimaryDoesNotStopSynchronization(t *testing.T) {
	testset.OnlyAll(t)
	w := newSlotStory(t, threeRegents(17))
	leader := w.copied()
	next := w.others(leader)[0]
	w.run(leader.DSN(), "SELECT pg_create_logical_replication_slot('idle', 'test_decoding', failover => true)")
	w.must(leader.PatchConfig(w.ctx, `{"postgresql":{"parameters":{"max_slot_wal_keep_size":"128MB"}}}`))
	w.await("the slot is invalidated", func() error {
		w.run(leader.DSN(), "SELECT pg_switch_wal()")
		w.copied()
		return w.isTrue(leader.DSN(), "SELECT wal_status = 'lost' FROM pg_replication_slots WHERE slot_name = 'idle'")
	})
	w.moveLead(leader, next)
	w.ready()
	w.holds(leader, "SELECT bool_and(synced) FROM pg_replication_slots WHERE failover")
	w.judge()
}
