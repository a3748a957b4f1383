package imports

import (
	"os"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

const plain = `CREATE TABLE t (id serial PRIMARY KEY, n int); INSERT INTO t (n) VALUES (1), (2); CREATE SEQUENCE restarted;`

func TestTheCheckRefusesAndChangesNothing(t *testing.T) {
	testset.OnlyAll(t)
	all := start(t, pgtest.BinDir(t), sandbox.Options{Nodes: 1})
	for _, c := range []struct{ name, app, admin, want string }{
		{"large object", "SELECT lo_from_bytea(0, 'x')", "", "has large objects (1)"},
		{"forced row security", "ALTER TABLE t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY", "",
			"Row-level security hides rows of public.t"},
		{"trigger that always fires", "CREATE TRIGGER g BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger();" +
			"ALTER TABLE t ENABLE ALWAYS TRIGGER g", "", "would fire a second time"},
		{"another owner's table", "", "ALTER TABLE t OWNER TO reader", "grant these roles to the user: reader."},
		{"another owner's large object", "", "SET ROLE reader; SELECT lo_from_bytea(0, 'x')", "grant these roles to the user: reader."},
		{"another owner's database", "", "ALTER DATABASE @ OWNER TO reader", "Log in as reader"},
		{"missing role", "", "CREATE ROLE stranger LOGIN; GRANT SELECT ON t TO stranger", "lacks the roles stranger."},
		{"table that pg_dump leaves out", "", "CREATE TABLE information_schema.mine AS SELECT 1", "leaves out: information_schema.mine."},
		{"another order of columns", "CREATE TABLE c (b int) INHERITS (t); ALTER TABLE t ADD y int", "", "order of the columns of public.c,"},
		{"missing extension", "", "CREATE EXTENSION pg_prewarm; UPDATE pg_extension SET extname = 'rare' WHERE extname = 'pg_prewarm'",
			"lacks the extensions rare."},
		{"missing collation", "", `CREATE COLLATION pg_catalog.rare (locale = 'C'); ALTER TABLE t ADD s text COLLATE rare`, "The collation rare"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := all.with(t, "", plain+c.app)
			w.admin(strings.ReplaceAll(c.admin, "@", w.database))
			w.refuses(c.want)
			w.nothingLeft()
		})
	}
	t.Run("name in use", func(t *testing.T) {
		w := all.with(t, "", plain)
		w.SQL(w.Leader, "CREATE DATABASE "+w.database)
		w.imported("CREATE TABLE mine ()")
		w.refuses("is not empty: it has table public.mine")
		w.refuses("can't be called postgres", "--into", "postgres")
		w.does("can be imported as other", "--check", "--into", "other")
	})
	t.Run("wal_level and the right to replicate", func(t *testing.T) {
		w := all.from(t, pgtest.BinDir(t), "-c wal_level=replica").with(t, "", plain)
		w.admin("ALTER ROLE app NOREPLICATION")
		w.refuses("wal_level is replica")
		w.refuses("The user can't replicate")
		w.does("complete", "--dump")
		w.moved()
	})
	t.Run("no free slots", func(t *testing.T) {
		w := all.with(t, "", plain)
		w.admin("SELECT pg_create_physical_replication_slot('s' || g) FROM generate_series(1, 10) g")
		w.refuses("Raise the source's max_replication_slots")
	})
	t.Run("newer source", func(t *testing.T) {
		all.from(t, pgtest.BinDirOf(t, 19)).with(t, "", plain).refuses("The source runs PostgreSQL 19")
	})
}

func TestTheNewDatabaseSortsAsTheSource(t *testing.T) {
	testset.OnlyAll(t)
	all := start(t, pgtest.BinDirOf(t, 15), sandbox.Options{Nodes: 1, PGBin: pgtest.BinDirOf(t, 15)})
	const names = `CREATE TABLE names (name text PRIMARY KEY); INSERT INTO names VALUES ('Zoe'), ('adam'), ('bob'), (U&'\00e4rger');`
	const sorted = `SELECT string_agg(name, ' ' ORDER BY name) FILTER (WHERE name ~ '^[a-zZ]+$') FROM names; SHOW server_encoding`
	for options, want := range map[string]string{
		"LOCALE_PROVIDER icu ICU_LOCALE 'en-US'": "adam bob Zoe\nUTF8", "ENCODING LATIN1": "Zoe adam bob\nLATIN1",
	} {
		t.Run(options, func(t *testing.T) {
			w := all.with(t, options, names)
			w.does("caught up")
			w.does("complete", "--cut-over")
			w.moved()
			w.equal("the order", w.imported(sorted), want)
		})
	}
	t.Run("a collation of the same name that sorts differently", func(t *testing.T) {
		w := all.with(t, "", names+`ALTER TABLE names ALTER name TYPE text COLLATE "de-x-icu"`)
		w.admin(`UPDATE pg_collation SET colliculocale = 'sv', collversion = NULL WHERE collname = 'de-x-icu'`)
		w.refuses("The collation de-x-icu sorts differently here")
		w.does("WARNING: The collation de-x-icu sorts differently", "--check", "--accept-sort-order")
	})
	t.Run("a locale that the cluster lacks", func(t *testing.T) {
		w := all.with(t, "", names)
		w.session(w.sourceAs("app", w.database), "SELECT")
		rename := func(name string) {
			w.ask(w.sourceAs("postgres", "postgres"), "UPDATE pg_database SET datcollate = '"+name+"' WHERE datname = '"+w.database+"'")
		}
		// The command's session has logged in when it waits for this lock. No later one could.
		for flag, want := range map[string]string{"--force": "lacks the locale xx_XX", "--accept-sort-order": "sort by the cluster's locale"} {
			release := w.session(w.sourceAs("postgres", w.database), "BEGIN; LOCK pg_publication")
			r := w.begin("--check", "--dump", flag)
			w.onSource("SELECT count(*) = 1 FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND application_name = 'regent import'")
			rename("xx_XX")
			release()
			r.ends(flag != "--force", want)
			rename("C")
		}
	})
}

// The extension is like PostGIS: only a superuser can create it and write to its table, whose rows from 100 on are the user's.
// From PostgreSQL 18 on, an extension can be in any directory.
func TestTheRowsInAnExtensionsTableMove(t *testing.T) {
	testset.OnlyAll(t)
	bin, dir := pgtest.BinDirOf(t, 18), t.TempDir()
	testcluster.Must(t, os.Mkdir(dir+"/extension", 0o700),
		os.WriteFile(dir+"/extension/maps.control", []byte("default_version = '1'\ncomment = 'maps'\n"), 0o600),
		os.WriteFile(dir+"/extension/maps--1.sql", []byte(`CREATE TABLE srs (id int PRIMARY KEY); INSERT INTO srs VALUES (1);
			GRANT SELECT ON srs TO PUBLIC; SELECT pg_extension_config_dump('srs', 'WHERE id >= 100');`), 0o600))
	all := start(t, bin, sandbox.Options{Nodes: 1, PGBin: bin, Parameters: []string{"extension_control_path: '$system:" + dir + "'"}})
	for _, mode := range []string{"--cut-over", "--dump"} {
		t.Run(mode, func(t *testing.T) {
			w := all.with(t, "", plain)
			w.admin("SET extension_control_path = '" + dir + "'; CREATE EXTENSION maps; INSERT INTO srs VALUES (100), (101)")
			if mode == "--cut-over" {
				w.does("caught up", "--owner", "heir")
			}
			w.admin("DELETE FROM srs WHERE id = 100; INSERT INTO srs VALUES (102)")
			w.does("complete", mode, "--owner", "heir")
			w.moved()
			w.equal("the rows", w.imported("SELECT id FROM srs ORDER BY 1"), "1\n101\n102")
		})
	}
}

func TestWhatReplicationMissesIsCopiedOrRefused(t *testing.T) {
	testset.OnlyAll(t)
	all := start(t, pgtest.BinDir(t), sandbox.Options{Nodes: 1})
	for _, c := range []struct{ name, change, want, undo string }{
		{"new column", "ALTER TABLE t ADD x int; UPDATE t SET x = 1", "column x of table public.t (new)", ""},
		{"new index", "CREATE INDEX later ON t (n)", "index public.later (new)", "DROP INDEX later"},
		{"new table without a key", "CREATE TABLE k AS SELECT 1 AS n; UPDATE k SET n = 2", "table public.k (new)", "DROP TABLE k"},
		{"new partition", "CREATE TABLE p1 PARTITION OF p FOR VALUES IN (1)", "table public.p1 (new)", ""},
		{"new function", "CREATE FUNCTION f() RETURNS int LANGUAGE sql AS 'SELECT 1'", "function public.f() (new)", ""},
		{"new grant", "GRANT SELECT ON t TO reader", "table public.t (changed)", ""},
		{"large object", "SELECT lo_from_bytea(4711, 'x')", "has got large objects", "SELECT lo_unlink(4711)"},
		{"unlogged table", "CREATE UNLOGGED TABLE u AS SELECT 1", "table public.u (new)", ""},
		{"dropped key", "ALTER TABLE t DROP CONSTRAINT t_pkey", "has lost its replica identity", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := all.with(t, "", plain+"CREATE TABLE p (n int PRIMARY KEY) PARTITION BY LIST (n)")
			w.does("caught up")
			w.app(c.change)
			w.refuses(c.want)
			w.refuses("The source was not closed", "--cut-over")
			w.app("UPDATE t SET n = 3;" + c.undo)
			if c.undo == "" {
				w.does("abandoned", "--abandon")
				w.nothingLeft()
				return
			}
			w.does("complete", "--cut-over")
			w.moved()
		})
	}
	t.Run("maintenance is no change", func(t *testing.T) {
		w := all.with(t, "", shop)
		w.does("caught up")
		for _, sql := range []string{
			"VACUUM FULL ANALYZE", "REINDEX TABLE CONCURRENTLY customers", "TRUNCATE audit", "REFRESH MATERIALIZED VIEW names",
		} {
			w.app(sql)
		}
		w.session(w.sourceAs("app", w.database), "CREATE TEMP TABLE scratch (n serial PRIMARY KEY)")
		w.does("complete", "--cut-over")
		w.moved()
	})
	t.Run("a change in the copy", func(t *testing.T) {
		w := all.with(t, "", plain+"CREATE INDEX i ON t (n)")
		w.does("caught up")
		w.ask(w.clusterDSN("regent_import"), "DROP INDEX i")
		w.refuses("index public.i (gone)", "--cut-over")
		w.does("abandoned", "--abandon")
	})
}

func TestAStallIsExplained(t *testing.T) {
	testset.OnlyAll(t)
	all := start(t, pgtest.BinDir(t), sandbox.Options{Nodes: 1})
	w := all.with(t, "", plain+big)
	w.does("caught up")
	w.ask(w.clusterDSN("regent_import"), "INSERT INTO t VALUES (3)")
	w.admin("ALTER SYSTEM SET max_wal_size = '32MB'")
	w.app("INSERT INTO t (n) VALUES (3); UPDATE big SET n = 0; UPDATE big SET n = 1")
	w.admin("SELECT pg_reload_conf()")
	out := w.refuses(`duplicate key value violates unique constraint "t_pkey"`)
	if !strings.Contains(out, "has repeated this since:\n  2") || !strings.Contains(out, "WARNING: The import's slot holds") {
		t.Errorf("the time of the stall, or the warning about WAL, is missing:\n%s", out)
	}
	w.Eventually("the slot is dropped", func() error {
		_, err := query(w.Ctx, w.sourceAs("app", w.database), "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
		return err
	})
	w.refuses("the source has lost the slot", "--cut-over")
	w.does("abandoned", "--abandon")
	w.nothingLeft()
}

func TestTheCutOverKeepsWritersOutOrRefuses(t *testing.T) {
	testset.OnlyAll(t)
	all := start(t, pgtest.BinDir(t), sandbox.Options{Nodes: 1})
	const insert = "INSERT INTO t (n) VALUES (5);"
	finish := func(w *world) {
		w.app(insert)
		w.does("complete", "--cut-over")
		w.moved()
	}
	t.Run("a writer that overrides read-only, and commits asynchronously", func(t *testing.T) {
		w := all.with(t, "", plain)
		w.does("caught up")
		w.write("BEGIN READ WRITE; SET LOCAL synchronous_commit = off;" + insert + "COMMIT")
		w.session(w.sourceAs("app", w.database), "BEGIN;"+insert)
		finish(w)
	})
	for _, role := range []string{"reader", "postgres"} {
		t.Run("a session of "+role, func(t *testing.T) {
			w := all.with(t, "", plain)
			w.does("caught up")
			end := w.session(w.sourceAs(role, w.database), "SELECT")
			w.refuses("can't end these sessions of the source: "+role, "--cut-over")
			if role == "reader" {
				w.admin("GRANT pg_signal_backend TO app")
			} else {
				end()
			}
			finish(w)
		})
	}
	t.Run("a prepared transaction", func(t *testing.T) {
		w := all.with(t, "", plain)
		w.does("caught up")
		w.app("BEGIN;" + insert + "PREPARE TRANSACTION 'late'")
		w.refuses("prepared transactions, which could commit later: late", "--cut-over")
		w.app("COMMIT PREPARED 'late'")
		finish(w)
	})
	t.Run("a superuser writes to the closed source", func(t *testing.T) {
		w := all.with(t, "", plain)
		r, release := w.holdCutOver()
		w.admin("BEGIN READ WRITE;" + insert + "COMMIT")
		w.onSource("SELECT count(*) = 0 FROM pg_stat_activity WHERE usename = 'postgres' AND datname = '" + w.database + "'")
		release()
		r.ends(false, "Somebody has written to the closed source")
		finish(w)
	})
	t.Run("a superuser connects to the closed source", func(t *testing.T) {
		w := all.with(t, "", plain)
		r, release := w.holdCutOver()
		end := w.session(w.sourceAs("postgres", w.database), "SELECT")
		release()
		r.ends(false, "The closed source still has sessions")
		end()
		finish(w)
	})
	t.Run("it takes too long", func(t *testing.T) {
		w := all.with(t, "", plain)
		r, release := w.holdCutOver("--timeout", "3s")
		r.ends(false, "longer than its --timeout")
		release()
		finish(w)
	})
	t.Run("the rename fails", func(t *testing.T) {
		w := all.with(t, "", plain)
		w.SQL(w.Leader, "CREATE DATABASE "+w.database)
		r, release := w.holdCutOver()
		w.SQL(w.Leader, "CREATE DATABASE regent_import_replaced")
		release()
		r.ends(false, "The source is open again")
		w.SQL(w.Leader, "DROP DATABASE regent_import_replaced")
		finish(w)
	})
	t.Run("the cluster is lost", func(t *testing.T) {
		w := all.with(t, "", plain)
		r, _ := w.holdCutOver()
		w.Must(w.Leader.KillNode())
		r.ends(false, "The source is open again")
		w.app(insert)
		w.Must(w.Leader.PowerOn())
		w.Whole()
		finish(w)
	})
}

func TestADumpCarriesWhatReplicationCannot(t *testing.T) {
	testset.OnlyAll(t)
	all := start(t, pgtest.BinDir(t), sandbox.Options{Nodes: 1})
	const more = `CREATE UNLOGGED TABLE u AS SELECT 1 AS n; SELECT lo_from_bytea(47110, 'large');`
	t.Run("under a writer, for another owner", func(t *testing.T) {
		w := all.with(t, "", shop+more)
		w.app("GRANT SELECT ON LARGE OBJECT 47110 TO reader")
		wr := w.write("BEGIN READ WRITE;" + order + "COMMIT")
		w.does("3 sequences, 1 large object", "--dump", "--owner", "heir")
		w.keptAllOrders(wr)
		w.moved()
		w.ownedBy("heir")
		w.equal("the rest", w.imported("TABLE counted; SET ROLE reader; SELECT encode(lo_get(47110), 'escape')"), "100\nlarge")
	})
	// The view keeps the restore waiting.
	const slow = `CREATE MATERIALIZED VIEW slow AS SELECT pg_sleep(CASE current_database() WHEN 'regent_import' THEN 3 ELSE 0 END)::text;`
	for name, act := range map[string]func(running){
		"The large objects of the copy differ": func(r running) { r.admin("BEGIN READ WRITE; SELECT lo_put(47110, 0, 'L'); COMMIT") },
		"Aborted":                              func(r running) { r.Must(r.cmd.Process.Signal(os.Interrupt)) },
	} {
		t.Run(name, func(t *testing.T) {
			w := all.with(t, "", plain+more+slow)
			r := w.begin("--dump")
			r.prints("Refreshing public.slow")
			act(r)
			r.ends(false, name)
			w.app("INSERT INTO t (n) VALUES (5)")
			w.nothingLeft()
		})
	}
}
