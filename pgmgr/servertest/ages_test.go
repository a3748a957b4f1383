package servertest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
)

func TestAgesNameTheOldestDatabase(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a")
	a.startPrimary()
	ages, err := a.Ages(a.ctx())
	if err != nil || ages.Multixacts.Database != "postgres" || ages.Multixacts.Closed {
		t.Errorf("of equally old ones, that which a user can vacuum: %+v, %v", ages, err)
	}
	a.sql("UPDATE pg_database SET datfrozenxid = '3' WHERE datname = 'template0'")
	ages, err = a.Ages(a.ctx())
	if err != nil || ages.XIDs.Database != "template0" || !ages.XIDs.Closed {
		t.Errorf("%+v, %v", ages, err)
	}
}

func TestAgesNameWhatHoldsVacuumBack(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a")
	a.param("wal_level", "logical")
	a.param("max_prepared_transactions", "2")
	a.startPrimary()
	a.sql("SELECT pg_create_logical_replication_slot('forgotten', 'pgoutput')")
	a.sql("BEGIN; SELECT txid_current(); PREPARE TRANSACTION 'left'")
	conn, err := a.session()
	a.must("connect", err)
	defer pgmgr.HangUp(conn)
	_, err = conn.Exec(a.ctx(), "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT txid_current()").ReadAll()
	a.must("begin", err)
	a.sql("SELECT txid_current()")

	before := a.sql("SELECT txid_snapshot_xmax(txid_current_snapshot())")
	ages, err := a.Ages(a.ctx())
	a.must("ask", err)
	if after := a.sql("SELECT txid_snapshot_xmax(txid_current_snapshot())"); after != before {
		t.Errorf("the question took a transaction ID: %s, then %s", before, after)
	}
	if ages.XIDs.Age <= 0 || ages.XIDs.FreezeAt != 200_000_000 || ages.Multixacts.FreezeAt != 400_000_000 || ages.Version < 12_00_00 {
		t.Errorf("%+v", ages)
	}
	if text := fmt.Sprint(ages); strings.Contains(text, "left") {
		t.Errorf("a prepared transaction is named: %s", text)
	}
	pid, prepared := fmt.Sprint(conn.PID()), a.sql("SELECT transaction FROM pg_prepared_xacts")
	for kind, name := range map[events.HolderKind]string{
		events.HeldBySlot: "forgotten", events.HeldByPrepared: prepared, events.HeldByTransaction: pid, events.HeldBySnapshot: pid,
	} {
		if !slices.ContainsFunc(ages.Holders, func(h events.VacuumHolder) bool { return h.Kind == kind && h.Name == name }) {
			t.Errorf("the %s %s is missing: %+v", kind, name, ages.Holders)
		}
	}

	if ages.Version >= 13_00_00 {
		a.sql("ALTER SYSTEM SET wal_keep_size = 0")
		a.sql("ALTER SYSTEM SET max_slot_wal_keep_size = 0")
		a.sql("SELECT pg_reload_conf()")
		a.eventually("loses the slot", func() error {
			a.sql("SELECT txid_current(), pg_switch_wal()")
			a.sql("CHECKPOINT")
			if status := a.sql("SELECT wal_status FROM pg_replication_slots"); status != "lost" {
				return fmt.Errorf("the slot is %s", status)
			}
			return nil
		})
		ages, err = a.Ages(a.ctx())
		if err != nil || slices.ContainsFunc(ages.Holders, func(h events.VacuumHolder) bool { return h.Kind == events.HeldBySlot }) {
			t.Errorf("an invalidated slot holds nothing back: %+v, %v", ages.Holders, err)
		}
		a.sql("ALTER SYSTEM RESET ALL")
		a.sql("SELECT pg_reload_conf()")
	}

	b := emptyNode(t, "b")
	b.param("max_prepared_transactions", "2")
	b.param("hot_standby_feedback", "on")
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	b.startReplica(a).awaitStreaming(a)
	_, err = b.Ages(b.ctx())
	b.must("ask a standby", err)
	a.eventually("gets feedback", func() error {
		ages, err := a.Ages(a.ctx())
		if !slices.ContainsFunc(ages.Holders, func(h events.VacuumHolder) bool { return h.Kind == events.HeldByFeedback && h.Name == "b" }) {
			return fmt.Errorf("%+v: %w", ages.Holders, cmp.Or(err, pgmgr.ErrNoRow))
		}
		return nil
	})
}
