package imports

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

var damages = flag.Int("damages", 18, "how many seeds damage a copy")

// A damage is repaired, or the cut-over is refused with the source open.
func TestNoDamagedCopyIsOpened(t *testing.T) {
	testset.OnlyAll(t)
	all := start(t, pgtest.BinDir(t), sandbox.Options{Nodes: 1})
	values := map[string][]string{
		"big": {"n = -n - 1", "n = NULL", "filler = filler || ' '"}, "customers": {"name = upper(name)", "feels = 'bad'"},
		"orders_0": {"amount = -amount", "at = at + '1 microsecond'"}, "audit": {"what = NULL"}, `"Odd 'name"."t""x"`: {"p = '(1,y)'"},
		"prices": {"price = -price", "price = price * 1.0", "a = b, b = a"},
	}
	tables := []string{"big", "customers", "orders_0", "audit", `"Odd 'name"."t""x"`, "prices"}
	for seed := range *damages {
		random := rand.New(rand.NewPCG(uint64(seed), 0))
		table := tables[random.IntN(len(tables))]
		row := fmt.Sprintf(" WHERE ctid = (SELECT (array_agg(ctid))[1 + %d %% count(*)] FROM ONLY %s)", random.IntN(1<<20), table)
		damage := []string{
			"UPDATE ONLY " + table + " SET " + values[table][random.IntN(len(values[table]))] + row,
			"DELETE FROM ONLY " + table + row,
			[]string{"DELETE FROM ONLY " + table, "DROP TABLE " + table + " CASCADE"}[random.IntN(2)],
		}[seed%3]
		moment := random.IntN(4)
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Log(moment, damage)
			w := all.with(t, "", shop+big+`CREATE TABLE prices (id int PRIMARY KEY, price numeric, a int, b int);
				INSERT INTO prices SELECT g, g + 0.5, g, NULL FROM generate_series(1, 50) g`)
			w.damage(moment, "SET session_replication_role = replica;"+damage)
		})
	}
}

func TestASchemaThatIsDamagedDuringItsRestoreIsRefused(t *testing.T) {
	testset.OnlyAll(t)
	all := start(t, pgtest.BinDir(t), sandbox.Options{Nodes: 1})
	for moment := range 2 {
		t.Run(fmt.Sprint(moment), func(t *testing.T) {
			w := all.with(t, "", shop+big+`CREATE TABLE a (n int CONSTRAINT positive CHECK (n > 0))`)
			out := w.damage(moment, "ALTER TABLE a DROP CONSTRAINT positive; CREATE POLICY everybody ON a USING (true)")
			if !strings.Contains(out, `"everybody" on "public"."a" (new), table constraint "positive" on "public"."a" (gone).`) {
				t.Error(out)
			}
		})
	}
}

// damage runs statements in the copy: while the indexes are built, in a dump or not, or after it has caught up, with a writer or not.
// It returns the last output.
func (w *world) damage(moment int, statements string) (out string) {
	w.T.Helper()
	if moment != 3 {
		w.write(order + "UPDATE big SET n = n + 1 WHERE id = 7")
	}
	var err error
	if moment < 2 {
		const gate = `CREATE FUNCTION gate(n int) RETURNS int IMMUTABLE LANGUAGE sql
			AS 'SELECT n FROM pg_advisory_xact_lock_shared(7)'; CREATE INDEX ON little (gate(id))`
		w.app(gate)
		hold := w.session(w.sourceAs("postgres", "postgres"), "BEGIN; SELECT txid_current(); ALTER DATABASE "+w.database+" CONNECTION LIMIT -1")
		r := w.begin([][]string{nil, {"--dump"}}[moment]...)
		r.prints([]string{"Creating the slot", "Closing the source"}[moment])
		release := w.session(w.clusterDSN("regent_import"), "SELECT pg_advisory_lock(7)")
		hold()
		r.prints("Building the keys")
		// The lock on the index's table may be in the way.
		if _, err := query(w.Ctx, w.clusterDSN("regent_import"), "SET lock_timeout = '5s';"+statements); err != nil {
			w.T.Log(err)
		}
		release()
		err = r.cmd.Wait()
		out = w.Read(r.log)
	} else {
		w.does("caught up")
		w.ask(w.clusterDSN("regent_import"), statements)
	}
	if err == nil && moment != 1 {
		out, err = w.try("--cut-over")
	}
	if err == nil {
		w.moved()
		return out
	}
	w.T.Log(out[max(len(out)-400, 0):])
	w.app(order)
	w.does("abandoned", "--abandon")
	w.nothingLeft()
	return out
}

func TestWhatReplicationGetsWrongIsCopiedAgain(t *testing.T) {
	testset.OnlyAll(t)
	all := start(t, pgtest.BinDirOf(t, 18), sandbox.Options{Nodes: 1, PGBin: pgtest.BinDirOf(t, 18)})
	const (
		rows   = "INSERT INTO k VALUES (1), (2);"
		change = "UPDATE k SET n = 3 WHERE n = 1; DELETE FROM k WHERE n = 2; INSERT INTO k VALUES (2);"
		full   = "ALTER TABLE k REPLICA IDENTITY FULL;"
	)
	for _, c := range []struct{ name, schema, change string }{
		{"no key", "CREATE TABLE k (n int);" + rows, change},
		{"deferrable key", "CREATE TABLE k (n int PRIMARY KEY DEFERRABLE);" + rows, change},
		{"identity nothing", "CREATE TABLE k (n int PRIMARY KEY); ALTER TABLE k REPLICA IDENTITY NOTHING;" + rows, change},
		{"json in a full identity", "CREATE TABLE k (n int, j json DEFAULT '{}');" + full + rows, change},
		{"generated key", "CREATE TABLE k (n int, g int GENERATED ALWAYS AS (n + 1) STORED PRIMARY KEY);" + rows, change},
		{"unlogged table", "CREATE UNLOGGED TABLE k (n int PRIMARY KEY);" + rows, change},
		{"NULL in a hash index", "CREATE TABLE k (n int, h int); CREATE INDEX ON k USING hash (h);" + full + rows, change},
		{"two equal rows", "CREATE TABLE k (n numeric); INSERT INTO k VALUES (1.0), (1.00);" + full, "DELETE FROM k WHERE n::text = '1.00'"},
		{"rewritten rows", "CREATE TABLE k (n int PRIMARY KEY);" + rows, "ALTER TABLE k ALTER n TYPE int USING n * 5"},
		{"a NOT VALID check", "CREATE TABLE k (n int);" + rows + "ALTER TABLE k ADD CHECK (n > 1) NOT VALID", "DELETE FROM k WHERE n = 2"},
		{"created again", "CREATE TABLE k (n int PRIMARY KEY);" + rows, "DROP TABLE k; CREATE TABLE k (n int PRIMARY KEY)"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := all.with(t, "", c.schema)
			w.does("caught up")
			w.app(c.change)
			w.does("had differed: public.k.", "--cut-over")
			w.moved()
		})
	}
	t.Run("forced row security is replicated", func(t *testing.T) {
		w := all.with(t, "", plain+"ALTER TABLE t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY")
		w.user = "postgres"
		w.does("caught up")
		w.admin("INSERT INTO t (n) VALUES (3)")
		w.does("1 table with 3 rows", "--cut-over")
		w.equal("the owner's rows", w.imported("SET ROLE app; SELECT count(*) FROM t"), "0")
	})
	t.Run("names that are swapped after the comparison", func(t *testing.T) {
		const swap = "ALTER TABLE a RENAME TO x; ALTER TABLE b RENAME TO a; ALTER TABLE x RENAME TO b;"
		w := all.with(t, "", "CREATE TABLE a (n int PRIMARY KEY); CREATE TABLE b (n int PRIMARY KEY); CREATE MATERIALIZED VIEW m AS SELECT 1")
		w.does("caught up")
		release := w.session(w.clusterDSN("regent_import"), "BEGIN; SET LOCAL ROLE app; REFRESH MATERIALIZED VIEW m")
		r := w.begin("--cut-over")
		w.Answers(w.Leader, "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query ~ 'REFRESH'", "1")
		w.app(swap + "INSERT INTO a VALUES (1);" + swap)
		release()
		r.ends(true, "had differed")
		w.moved()
	})
	t.Run("a busy table is copied again while the source is open", func(t *testing.T) {
		w := all.with(t, "", big)
		w.does("caught up")
		wr := w.write("UPDATE big SET n = n + 1 WHERE id = 7")
		w.ask(w.clusterDSN("regent_import"), "DELETE FROM big WHERE id = 9")
		out := w.does("(0 while it was closed)", "--cut-over")
		if !strings.Contains(out, "had differed: public.big.") {
			t.Error(out)
		}
		wr.stop()
		w.moved()
	})
	t.Run("a table that stays locked is compared while the source is closed", func(t *testing.T) {
		w := all.with(t, "", big)
		w.does("caught up")
		w.session(w.sourceAs("app", w.database), "BEGIN; UPDATE big SET n = 0 WHERE id = 7")
		w.ask(w.clusterDSN("regent_import"), "DELETE FROM big WHERE id = 9")
		w.does("(1 while it was closed)", "--cut-over")
		w.moved()
	})
}

func TestUnusualSchemasMove(t *testing.T) {
	testset.OnlyAll(t)
	all := start(t, pgtest.BinDir(t), sandbox.Options{Nodes: 1})
	for _, c := range []struct{ name, app, admin, answers string }{
		{"xml with a declaration", `CREATE TABLE x AS SELECT '<?xml version="1.0" encoding="UTF-8"?><a/>'::xml AS d`, "", "TABLE x"},
		{"tables that only grow", big + "CREATE TABLE log AS SELECT 1 AS n; REVOKE UPDATE, DELETE, TRUNCATE ON log, big FROM app", "",
			"SELECT has_table_privilege('app', 'log', 'TRUNCATE'), has_table_privilege('app', 'big', 'TRUNCATE')"},
		{"an event trigger", "CREATE FUNCTION f() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN PERFORM FROM t; END'",
			"CREATE EVENT TRIGGER e ON ddl_command_end EXECUTE FUNCTION f()", "SELECT evtname FROM pg_event_trigger"},
		{"a foreign partition", "CREATE TABLE p (n int) PARTITION BY LIST (n); CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1)",
			`CREATE EXTENSION file_fdw; CREATE SERVER s FOREIGN DATA WRAPPER file_fdw;
			CREATE FOREIGN TABLE p2 PARTITION OF p DEFAULT SERVER s OPTIONS (filename 'missing')`, "SELECT * FROM p WHERE n = 1"},
		{"a superuser's public", "", "ALTER SCHEMA public OWNER TO postgres; GRANT ALL ON SCHEMA public TO app",
			"SELECT nspowner::regrole FROM pg_namespace WHERE nspname = 'public'"},
		{"views that read each other and a setting", `CREATE FUNCTION total() RETURNS bigint LANGUAGE plpgsql AS 'BEGIN RETURN sum(n) FROM public.base; END';
			CREATE MATERIALIZED VIEW top AS SELECT total() WITH NO DATA; SET app.rate = 3;
			CREATE MATERIALIZED VIEW base AS SELECT n * current_setting('app.rate', true)::int AS n FROM t; REFRESH MATERIALIZED VIEW top`,
			"ALTER DATABASE @ SET app.rate = 3", "TABLE top"},
	} {
		for _, mode := range []string{"--cut-over", "--dump"} {
			t.Run(c.name+" "+mode, func(t *testing.T) {
				w := all.with(t, "", plain+c.app)
				w.admin(strings.ReplaceAll(c.admin, "@", w.database))
				if out := w.imports(mode); strings.Contains(out, "WARNING") {
					t.Error(out)
				}
				w.moved()
				w.equal("the answers", w.imported(c.answers), w.admin(c.answers))
			})
		}
	}
}

func TestRowsAreFrozenOrCopiedInRanges(t *testing.T) {
	testset.OnlyAll(t)
	w := start(t, pgtest.BinDir(t), sandbox.Options{Nodes: 1}).with(t, "", big+`CREATE TABLE huge (id int PRIMARY KEY, filler text)
		WITH (fillfactor = 10); INSERT INTO huge SELECT g, repeat('x', 700) FROM generate_series(1, 70000) g`)
	w.does("public.huge, part 2 of 2")
	w.equal("the pages that are not frozen", w.ask(w.clusterDSN("regent_import"), `BEGIN; CREATE EXTENSION pg_visibility;
		SELECT count(*) FROM pg_visibility_map('big') WHERE NOT all_frozen; ROLLBACK`), "0")
	if out := w.does("complete", "--cut-over"); strings.Contains(out, "had differed") {
		t.Error(out)
	}
	w.moved()
}

func TestAnImportOfTheFormerReleaseGoesOn(t *testing.T) {
	testset.OnlyAll(t)
	all := start(t, pgtest.BinDir(t), sandbox.Options{Nodes: 1})
	for _, interrupted := range []bool{false, true} {
		t.Run(fmt.Sprint("interrupted: ", interrupted), func(t *testing.T) {
			w := all.with(t, "", shop+big)
			wr := w.write(order)
			commit := w.session(w.sourceAs("app", w.database), "BEGIN; SELECT txid_current()")
			cmd := w.command("--owner", "heir")
			cmd.Path = filepath.Join(filepath.Dir(cmd.Path), "release-55181ff", "regent")
			r := w.background(cmd)
			r.prints("Creating the slot")
			release := w.session(w.clusterDSN("regent_import"), "BEGIN; LOCK big IN SHARE MODE")
			commit()
			if interrupted {
				w.Answers(w.Leader, "SELECT count(*) FROM pg_stat_subscription WHERE relid IS NOT NULL", "1")
				w.Must(cmd.Process.Signal(os.Interrupt))
			}
			release()
			r.ends(!interrupted, "")
			w.does("The import is complete", "--cut-over")
			w.keptAllOrders(wr)
			w.moved()
			w.equal("an index and a grant", w.imported("SELECT 'big_n'::regclass, has_table_privilege('reader', 'customers', 'SELECT')"), "big_n|t")
		})
	}
}
