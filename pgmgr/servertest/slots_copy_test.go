package servertest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
)

var cdc = events.PermanentSlot{Name: "cdc", Database: "postgres", Plugin: "test_decoding"}

const readCDC = "SELECT count(*) FROM pg_logical_slot_get_changes('cdc', NULL, NULL) WHERE data LIKE '%INSERT%'"

// decodingPair is a primary with the slot cdc, and its standby.
func decodingPair(t *testing.T) (a, b *node) {
	a, b = newNode(t, "a"), emptyNode(t, "b")
	for _, n := range []*node{a, b} {
		n.param("wal_level", "logical")
		n.param("hot_standby_feedback", "on")
		n.param("wal_receiver_status_interval", "1s")
	}
	cfg := b.Config()
	cfg.UseSlots = true
	b.must("use slots", b.Reconfigure(cfg))
	a.startPrimary().sqlSlots(b)
	a.sql("CREATE TABLE changes (n int)")
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	b.startReplica(a).awaitStreaming(a)
	for range 2 {
		a.must("create the slot", a.CreateLogicalSlot(a.ctx(), cdc, false))
	}
	return a, b
}

// The slot's restart_lsn lies where a transaction was running, so that decoding can't begin there without the primary's snapshot.
func TestACopyDecodesAllThatTheConsumerHasNotConfirmed(t *testing.T) {
	t.Parallel()
	a, b := decodingPair(t)
	open, err := a.session()
	a.must("connect", err)
	defer pgmgr.HangUp(open)
	for range 3 {
		a.must("begin", open.Exec(a.ctx(), "COMMIT; BEGIN; INSERT INTO changes VALUES (1)").Close())
		a.sql("CHECKPOINT")
		a.sql(readCDC)
	}
	a.sql("INSERT INTO changes VALUES (2)")
	for range 2 {
		b.must("fetch", b.FetchSlot(b.ctx(), a.upstream(), cdc, pgmgr.CopyThem))
	}
	if st := b.observe(); len(st.SlotCopies) != 1 || !st.PendingRestart || len(st.Slots) != 0 {
		t.Fatalf("the copy doesn't wait for a restart: %+v", st)
	}
	if from, err := b.CopyProtectedFrom(b.ctx(), a.upstream(), "cdc", "b"); from != 0 || err != nil {
		t.Errorf("protected from %s before it is there: %v", from, err)
	}
	b.stop()
	b.startReplica(a)
	b.eventually("the primary keeps rows for the copy", func() error {
		if from, err := b.CopyProtectedFrom(b.ctx(), a.upstream(), "cdc", "b"); from == 0 {
			return fmt.Errorf("it doesn't: %v", err)
		}
		return nil
	})
	a.must("commit", open.Exec(a.ctx(), "COMMIT").Close())
	b.awaitReplayed(a)
	b.promote()
	// A request that was meant for the standby arrives after its promotion.
	b.must("advance", b.AdvanceSlots(b.ctx(), "postgres", []events.SlotAt{{Name: "cdc", LSN: b.observe().Position}}))
	_, err = b.DropLogicalSlots(b.ctx(), []string{"cdc"}, true)
	b.must("drop", err)
	if got := b.sql("SELECT string_agg(right(data, 1), '') FROM pg_logical_slot_get_changes('cdc', NULL, NULL) " +
		"WHERE data LIKE '%INSERT%'"); !strings.HasSuffix(got, "21") {
		t.Errorf("the consumer gets the rows %q, and had yet to get 2 and 1", got)
	}
}

func TestNoCopyIsTakenThatWouldHarm(t *testing.T) {
	t.Parallel()
	a, b := decodingPair(t)
	refused := func(err error, why string) {
		t.Helper()
		if err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%v, want %q", err, why)
		}
	}
	other := cdc
	other.Plugin = "pgoutput"
	refused(b.FetchSlot(b.ctx(), a.upstream(), other, pgmgr.CopyThem), "another database or plugin")

	b.must("fetch", b.FetchSlot(b.ctx(), a.upstream(), cdc, pgmgr.CopyThem))
	path := filepath.Join(pgmgr.FetchedPath(b.Config(), "cdc"), "state")
	state, err := os.ReadFile(path)
	b.must("read", err)
	control, err := b.Control(b.ctx())
	b.must("control", err)
	takes := func(level, most string) error {
		return pgmgr.CheckSlotUsable(b.Config(), "cdc", state, control, map[string]string{"wal_level": level, "max_replication_slots": most})
	}
	b.sqlSlots(a)
	refused(takes("replica", "10"), "wal_level")
	refused(takes("logical", "1"), "no room")
	b.must("the last place", takes("logical", "2"))
	control.CheckpointLSN += 1 << 32
	refused(takes("logical", "2"), "older WAL")

	state[96]++ // restart_lsn
	b.must("damage", os.WriteFile(path, state, 0o600))
	b.stop()
	b.must("start", b.Start(b.ctx(), pgmgr.StartOptions{Standby: true}))
	b.wantSlots("a")
	refused(b.FetchSlot(b.ctx(), a.upstream(), cdc, pgmgr.CopyThem), "doesn't stream")
	if left := b.observe().SlotCopies; len(left) > 0 {
		t.Errorf("%v would have the standby restarted again", left)
	}
}

// Since PostgreSQL 17 a promoted standby's slots may be marked as synchronized, and no standby may advance such a one.
func TestACopyOfACopyCanBeAdvanced(t *testing.T) {
	t.Parallel()
	a, b := decodingPair(t)
	if a.observe().ServerVersion >= 170000 {
		a.sql("SELECT pg_drop_replication_slot('cdc')")
		a.must("create", a.CreateLogicalSlot(a.ctx(), cdc, true))
		b.eventually("PostgreSQL synchronizes the slot", func() error {
			a.sql("CHECKPOINT")
			a.sql(readCDC)
			_, err := b.trySQL("SELECT pg_sync_replication_slots()")
			if len(b.observe().Slots) == 0 {
				return fmt.Errorf("it isn't there: %v", err)
			}
			return nil
		})
	} else {
		b.must("fetch", b.FetchSlot(b.ctx(), a.upstream(), cdc, pgmgr.CopyThem))
		b.stop()
		b.startReplica(a).awaitStreaming(a)
	}
	a.stop()
	b.promote()
	a.startReplica(b).awaitStreaming(b)
	a.eventually("fetch", func() error { return a.FetchSlot(a.ctx(), b.upstream(), cdc, pgmgr.CopyThem) })
	a.stop()
	a.startReplica(b).awaitReplayed(b)
	to := a.observe().Replayed
	a.must("advance", a.AdvanceSlots(a.ctx(), "postgres", []events.SlotAt{{Name: "absent", LSN: to}, {Name: "cdc", LSN: to}}))
	if got := a.observe().Slots[1]; got.Synced || got.Confirmed != to {
		t.Errorf("%+v, want it at %s", got, to)
	}
}

// The consumer advances and the catalog is vacuumed while the standby restarts.
func TestThePrimaryKeepsCatalogRowsUntilTheCopyIsProtected(t *testing.T) {
	t.Parallel()
	a, b := decodingPair(t)
	const holds = "SELECT count(*) FROM pg_replication_slots WHERE temporary AND catalog_xmin IS NOT NULL AND xmin IS NULL AND " +
		"restart_lsn IS NULL"
	a.sql("CREATE TABLE brief (n int)")
	a.sql("INSERT INTO brief VALUES (1)")
	b.must("fetch", b.FetchSlot(b.ctx(), a.upstream(), cdc, pgmgr.CopyThem))
	if got := a.sql(holds); got != "1" {
		t.Fatalf("%s slots hold the catalog", got)
	}
	b.stop()
	a.sql("DROP TABLE brief")
	for range 3 {
		a.sql("INSERT INTO changes VALUES (1)")
		a.sql("CHECKPOINT")
		a.sql(readCDC)
	}
	a.sql("VACUUM pg_class, pg_attribute, pg_type")
	b.startReplica(a).awaitReplayed(a)
	b.eventually("the hold ends", func() error {
		if from, err := b.CopyProtectedFrom(b.ctx(), a.upstream(), "cdc", "b"); from == 0 || a.sql(holds) != "0" {
			return fmt.Errorf("it doesn't: %v", err)
		}
		return nil
	})
	b.promote()
	if got := b.sql(readCDC); got != "4" {
		t.Errorf("the copy decodes %s of 4 rows", got)
	}
}

func TestAllCopiesShareOneHold(t *testing.T) {
	t.Parallel()
	a, b := decodingPair(t)
	b.sqlSlots(a) // keeps its WAL
	names := []string{"newer", "cdc", "newest"}
	for _, name := range []string{"newer", "newest"} {
		a.sql("SELECT pg_create_logical_replication_slot('" + name + "', '" + cdc.Plugin + "')")
		a.overtakeCDC(name)
	}
	for _, name := range names {
		slot := cdc
		slot.Name = name
		b.must("fetch", b.FetchSlot(b.ctx(), a.upstream(), slot, pgmgr.CopyThem))
	}
	holds := func(want string) {
		t.Helper()
		b.eventually("the holds are "+want, func() error {
			if got := a.sql("SELECT string_agg(catalog_xmin::text, ',') FROM pg_replication_slots WHERE temporary"); got != want {
				return fmt.Errorf("they are %q", got)
			}
			return nil
		})
	}
	oldest := a.sql("SELECT catalog_xmin FROM pg_replication_slots WHERE slot_name = 'cdc'")
	b.stop()
	b.startReplica(a).awaitReplayed(a)
	for _, name := range names {
		holds(oldest)
		b.eventually(name+" is protected", func() error {
			if from, err := b.CopyProtectedFrom(b.ctx(), a.upstream(), name, "b"); from == 0 {
				return fmt.Errorf("it isn't: %v", err)
			}
			return nil
		})
	}
	holds("")
}

func TestACopyDecodesPastARewriteOfTheCatalog(t *testing.T) {
	t.Parallel()
	a, b := decodingPair(t)
	b.sqlSlots(a) // keeps its WAL
	a.sql("CREATE TABLE t (n int); INSERT INTO t VALUES (1); ALTER TABLE t ADD m int; INSERT INTO t VALUES (2, 2); ALTER TABLE t DROP n; " +
		"INSERT INTO t VALUES (3)")
	a.sql("VACUUM FULL pg_class, pg_attribute")
	a.sql("CHECKPOINT")
	b.awaitReplayed(a)
	b.sql("CHECKPOINT")
	b.must("fetch", b.FetchSlot(b.ctx(), a.upstream(), cdc, pgmgr.CopyThem))
	b.stop()
	b.startReplica(a).awaitReplayed(a)
	b.promote()
	const all = "SELECT string_agg(data, ';') FROM pg_logical_slot_peek_changes('cdc', NULL, NULL) WHERE data LIKE '%INSERT%'"
	if got, want := b.sql(all), a.sql(all); got != want {
		t.Errorf("the copy decodes %q, and the original %q", got, want)
	}
}
