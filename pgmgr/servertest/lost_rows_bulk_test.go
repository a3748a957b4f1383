package servertest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/lost"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

const fiftyOrders = "DO $$BEGIN FOR i IN 1..50 LOOP INSERT INTO orders VALUES ('order'); COMMIT; END LOOP; END$$;\n"

// lostBesideBulkJobs returns a primary that has lost 100 orders, and bulk jobs before, between and after them.
func lostBesideBulkJobs(t *testing.T) (a, b *node) {
	t.Helper()
	testset.OnlyAll(t)
	a, b = savingRows(t)
	a.psql("postgres", "CREATE TABLE facts (v text); CREATE DATABASE shop")
	a.psql("shop", "CREATE TABLE wide (v text); ALTER TABLE wide ALTER v SET STORAGE EXTERNAL; CREATE TABLE orders (v text)")
	fork(a, b)
	a.psql("postgres", "COPY facts FROM STDIN;\n"+strings.Repeat(strings.Repeat("x", 300)+"\n", 40_000)+"\\.\nCREATE INDEX ON facts (v)")
	const job = "INSERT INTO orders SELECT rpad('', 300) FROM generate_series(1, 15000);"
	a.psql("shop", job+fiftyOrders+"BEGIN;"+job+"ROLLBACK; UPDATE orders SET v = v WHERE v <> 'order';"+fiftyOrders+job+
		"INSERT INTO wide SELECT rpad('', 1000000) FROM generate_series(1, 10)")
	a.stop()
	return a, b
}

func (n *node) wantOrdersOf(t *testing.T, g events.GivenUp) {
	t.Helper()
	out, err := n.tryPsql(g.Rows.Folder, "postgres", "", "-f", "load.sql")
	n.must("load: "+out, err)
	wantIn(t, out, "NOT every change")
	wantIn(t, g.Loss(), "NOT every change")
	if got := n.psql("shop", "SELECT count(*) FROM lost_rows.orders WHERE v = 'order'"); got != "100\n" {
		t.Errorf("saved orders: %s%s", got, summaryOf(t, g))
	}
}

func TestSmallChangesAreSavedWhenRoomRunsOut(t *testing.T) {
	testset.OnlyAll(t)
	a, b := lostBesideBulkJobs(t)
	a.keepOnSmallDisk()
	g := a.lose(b)
	b.wantOrdersOf(t, g)
	whole := b.sql("SELECT count(*) FROM lost_rows.facts WHERE length(v) = 300")
	wantIn(t, summaryOf(t, g), "loaded as facts (INCOMPLETE)", "shop.public.wide: any rows beyond the 0", "too much disk space",
		"postgres.public.facts: any rows beyond the "+whole+" that are saved, of 40000")
	a.RecallDiverged()
	if g.Folder != "" || *a.LastDiverged() != g {
		t.Errorf("without a copy of the WAL: %#v, and later %#v", g, a.LastDiverged())
	}
	a.must("acknowledge", a.AcknowledgeGivenUp())
	a.RecallDiverged()
	if a.LastDiverged() != nil {
		t.Error("the next agent reports an acknowledged loss")
	}
}

func TestSmallChangesAreSavedWhenTimeRunsOut(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a, b := lostBesideBulkJobs(t)
	a.with(func(c *pgmgr.Config) { c.SaveLostRows = 15 * time.Second })
	a.wrapped("postgres", `case "$*" in *--single*) sed 's/.*ONLY "public"."facts".*/SELECT pg_sleep(1000);/' | $REAL "$@"; exit;; esac
exec $REAL "$@"`)
	g := a.lose(b)
	b.wantOrdersOf(t, g)
	wantIn(t, summaryOf(t, g), "facts: any rows beyond the 0", "wide: any rows beyond the 0", "(15s) has passed")
}

func TestOnEachVersionRecordsAreDecodedAsPgWaldumpDecodesThem(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a")
	a.param("max_prepared_transactions", "5")
	a.param("wal_level", "logical")
	from, err := events.ParseLSN(a.startPrimary().sql("SELECT pg_current_wal_flush_lsn()"))
	a.must("find the start", err)
	a.psql("postgres", everyTable+textLikeRecords+`; CHECKPOINT; UPDATE plain SET v = v; CHECKPOINT; SET wal_compression = on;
		SELECT pg_replication_origin_create('o'), pg_replication_origin_session_setup('o');`+everyWrite+`
		BEGIN; SAVEPOINT a; DROP TABLE bare; PREPARE TRANSACTION E'\nrmgr: x'; COMMIT PREPARED E'\nrmgr: x';
		BEGIN; SAVEPOINT a; CREATE UNLOGGED TABLE u (v text); PREPARE TRANSACTION 'u'; ROLLBACK PREPARED 'u'`)
	a.stop()
	c, err := a.Control(a.ctx())
	a.must("read the control file", err)
	w := a.OwnWAL(pgdata.WALHistory{Timeline: c.CheckpointTL, Size: events.LSN(c.WALSegmentSize)}, c)
	w.Last = c.CheckpointLSN
	read := map[bool][]string{}
	for _, w.Foreign = range []bool{false, true} {
		a.must("scan", w.Scan(a.ctx(), from, func(r *lost.Record) error {
			if r.Matters() {
				read[w.Foreign] = append(read[w.Foreign], fmt.Sprintf("%+v", *r))
			}
			return nil
		}))
	}
	got, want := read[false], read[true]
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Fatalf("decoded %.300s, and pg_waldump %.300s", got[i], want[i])
		}
	}
	if !slices.Equal(got, want) || len(got) < 15_000 {
		t.Errorf("decoded %d records, and pg_waldump %d", len(got), len(want))
	}
}

// The count ends early in the same way when its time is up.
func TestRowsAreSavedOfTheCommitsThatCouldBeRead(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a, b := lostOneCommit(t, "3")
	a.startPrimary().sql("SELECT pg_switch_wal()")
	a.insert(1)
	segment := a.Config().WALPath(a.sql("SELECT pg_walfile_name(pg_switch_wal())"))
	a.stop()
	a.wrapped("pg_rewind", fmt.Sprintf(`case "$*" in *--dry-run*) out=$($REAL "$@" 2>&1); mv %[1]s %[2]s; echo "$out"; exit;; esac
mv %[2]s %[1]s; exec $REAL "$@"`, segment, a.Config().DataDir+".hidden"))
	g := a.lose(b)
	wantIn(t, g.Loss(), "is not known", "3 rows saved", "NOT every change")
	wantIn(t, summaryOf(t, g), "further changes of ANY table")
}
