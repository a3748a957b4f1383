package imports

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// shop has one of most things.
const shop = `CREATE SCHEMA "Odd 'name";
CREATE TYPE mood AS ENUM ('good', 'bad'); CREATE TYPE pair AS (a int, b text); CREATE DOMAIN positive AS int CHECK (VALUE > 0);
CREATE TYPE span AS RANGE (subtype = float8);
CREATE TABLE customers (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, gone int, name text, orders int DEFAULT 0, feels mood,
  shout text GENERATED ALWAYS AS (upper(name)) STORED);
ALTER TABLE customers DROP gone;
INSERT INTO customers (name, feels) SELECT 'Zoë ' || g, 'good' FROM generate_series(1, 100) g;
CREATE TABLE orders (id bigserial, part int, customer int REFERENCES customers, amount float8 DEFAULT random(),
  at timestamptz DEFAULT now(), PRIMARY KEY (id, part)) PARTITION BY LIST (part);
CREATE TABLE orders_0 PARTITION OF orders FOR VALUES IN (0);
CREATE TABLE orders_1 PARTITION OF orders DEFAULT;
CREATE INDEX ON orders (customer);
CREATE TABLE audit (what text, n positive); ALTER TABLE audit REPLICA IDENTITY FULL;
CREATE TABLE old_audit () INHERITS (audit); ALTER TABLE old_audit REPLICA IDENTITY FULL; INSERT INTO old_audit VALUES (E'a\tb\n', 1);
CREATE TABLE "Odd 'name"."t""x" ("system_user" int PRIMARY KEY, p pair, s span); INSERT INTO "Odd 'name"."t""x" VALUES (1, '(1,x)', '[1,2)');
CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  INSERT INTO public.audit VALUES ('order', 1); UPDATE public.customers SET orders = orders + 1 WHERE id = NEW.customer; RETURN NULL; END $$;
CREATE TRIGGER note AFTER INSERT ON orders FOR EACH ROW EXECUTE FUNCTION note();
INSERT INTO orders (part, customer) SELECT g % 2, g FROM generate_series(1, 100) g;
CREATE VIEW busy AS SELECT name FROM customers WHERE orders > 0;
CREATE MATERIALIZED VIEW names AS SELECT * FROM busy;
CREATE MATERIALIZED VIEW counted AS SELECT count(*) FROM names;
CREATE MATERIALIZED VIEW unfilled AS SELECT 1 AS one WITH NO DATA;
CREATE STATISTICS both_ways ON name, feels FROM customers;
CREATE SEQUENCE restarted; ALTER SEQUENCE restarted RESTART 500;
ALTER TABLE customers ENABLE ROW LEVEL SECURITY; CREATE POLICY few ON customers TO reader USING (id < 3);
GRANT SELECT ON customers TO reader;`

// big is a table that is frozen, and compared under a lock, and a small one that refers to it.
const big = `CREATE TABLE big (id int PRIMARY KEY, n int, filler text);
INSERT INTO big SELECT g, g % 1000, repeat('x', 1000) FROM generate_series(1, 20000) g; CREATE INDEX big_n ON big (n);
CREATE TABLE little (id int PRIMARY KEY REFERENCES big); INSERT INTO little VALUES (7);`

const order = `INSERT INTO orders (part, customer) VALUES ((random() * 3)::int, 1 + (random() * 99)::int);`

// keptAllOrders checks that the new database has each acknowledged order.
func (w *world) keptAllOrders(wr *writer) {
	w.T.Helper()
	wr.stop()
	if have, _ := strconv.ParseInt(w.imported("SELECT count(*) - 100 FROM orders"), 10, 64); have < wr.commits.Load() {
		w.T.Errorf("%d orders were acknowledged, and %d have arrived", wr.commits.Load(), have)
	}
}

func TestADatabaseMovesUnderAWriter(t *testing.T) {
	testset.OnlyAll(t)
	w := start(t, pgtest.BinDir(t), sandbox.Options{Nodes: 1, Parameters: []string{
		"log_statement: all", "log_min_duration_statement: 0", "shared_preload_libraries: pg_stat_statements",
	}}).with(t, "", shop+big)
	w.app("ALTER DATABASE " + w.database + ` SET search_path = "$user", "Odd 'name", public; ALTER DATABASE ` + w.database +
		" SET statement_timeout = '1min'; REVOKE CONNECT ON DATABASE " + w.database + " FROM PUBLIC")
	w.SQL(w.Leader, "CREATE DATABASE "+w.database)
	w.session(w.clusterDSN(w.database), "SELECT")
	backups := filepath.Join(t.TempDir(), "backups")
	w.Must(w.member.AmendConfig("\nregent:\n", "\nregent:\n  backup: {command: 'env > "+backups+"'}\n"))
	wr := w.write(order + "UPDATE big SET n = n + 1 WHERE id = 7")

	w.does("can be imported", "--check")
	w.nothingLeft()
	w.does("caught up")
	w.equal("failed writes during the copy", fmt.Sprint(wr.failures.Load()), "0")
	port, _, _ := w.Leader.Ports()
	if _, err := os.Stat(backups); err == nil {
		t.Error("a backup was made before the cut-over")
	}
	out := w.does("The import is complete", "--cut-over")
	_, after, _ := strings.Cut(out, fmt.Sprintf("postgresql://app@127.0.0.1:%d/%s?", port, w.database))
	if !strings.Contains(after, "The backup of ") || !strings.Contains(after, " is done") {
		t.Errorf("want the new URI, and then a backup:\n%s", out)
	}

	if !regexp.MustCompile(`equal: 8 tables with \d+ rows in .* \(2 while it was closed\), 3 sequences.*\n.*: 2 materialized views.\n$`).MatchString(out) {
		t.Errorf("the last lines don't say what was compared:\n%s", out)
	}

	w.keptAllOrders(wr)
	w.moved()
	w.equal("the views", w.imported("TABLE counted; SELECT relispopulated FROM pg_class WHERE relname = 'unfilled'"), "100\nf")
	w.equal("tables with statistics", w.imported(`SELECT DISTINCT tablename FROM pg_stats
		WHERE tablename IN ('big', 'customers', 'names', 'orders') ORDER BY 1`), "big\ncustomers\nnames\norders")
	const settings = `SELECT indexdef FROM pg_indexes WHERE schemaname = 'public' ORDER BY 1; SHOW search_path; SHOW statement_timeout;
		SELECT has_database_privilege('reader', current_database(), 'CONNECT'), has_table_privilege('reader', 'customers', 'SELECT')`
	w.equal("indexes, settings and grants", w.imported(settings), w.admin(settings))
	w.ask(w.clusterDSN(w.database)+" user=app", order+"INSERT INTO customers (name) VALUES ('new')")
	statements := w.SQL(w.Leader, "CREATE EXTENSION pg_stat_statements; SELECT string_agg(query, ' ') FROM pg_stat_statements")
	for where, text := range map[string]string{"the log": w.ServerLog(w.Leader), "the statistics": statements, "the backup": w.Read(backups)} {
		if strings.Contains(text, secret) || text == "" {
			t.Errorf("%s is empty, or has the source's password", where)
		}
	}
	w.hasNoPassword()
}

// hasNoPassword searches the members' data directories, with their WAL.
func (w *world) hasNoPassword() {
	w.T.Helper()
	for _, n := range w.Nodes() {
		if found, _ := exec.Command("grep", "-rl", secret, n.DataDir()).Output(); len(found) > 0 { // 1 means none
			w.T.Errorf("the source's password is in %s", found)
		}
	}
}

// holdCopy keeps the command from copying big, by a lock in the cluster. The open transaction on the source delays the slot until
// that lock is there.
func (w *world) holdCopy() (r running, release func()) {
	w.T.Helper()
	commit := w.session(w.sourceAs("app", w.database), "BEGIN; SELECT txid_current()")
	r = w.begin()
	r.prints("Creating the slot")
	release = w.session(w.clusterDSN("regent_import"), "BEGIN; LOCK big IN SHARE MODE")
	commit()
	w.Answers(w.Leader, "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query ~ 'COPY'", "1")
	return r, release
}

func (w *world) failOver() (former *sandbox.Node) {
	w.T.Helper()
	former = w.Leader
	w.Must(former.KillNode())
	w.Await("another member is the primary", func() bool {
		n, err := w.Primary(w.Ctx)
		w.Leader = n
		return err == nil
	})
	return former
}

func TestAMoveFrom13To18SurvivesFailovers(t *testing.T) {
	testset.OnlyAll(t)
	w := start(t, pgtest.BinDirOf(t, 13), sandbox.Options{PGBin: pgtest.BinDirOf(t, 18), Sync: true}).with(t, "", shop+big)
	_, err := w.AwaitSyncStandby(w.Ctx)
	w.Must(err)
	w.member = w.Standbys()[0]
	wr := w.write(order)

	r, _ := w.holdCopy()
	w.write("UPDATE big SET n = n + 1 WHERE id = 7")
	former := w.failOver()
	r.ends(true, "The copy has caught up")
	w.Must(former.PowerOn())
	w.Whole()
	_, err = w.AwaitSyncStandby(w.Ctx)
	w.Must(err)

	former = w.failOver() // while no command runs
	w.member = w.Leader
	w.equal("failed writes during the copy", fmt.Sprint(wr.failures.Load()), "0")
	w.does("The import is complete", "--cut-over")
	w.awaitNoPassword(former)
	w.keptAllOrders(wr)
	w.moved()
	w.equal("the views", w.imported("TABLE counted; SELECT count(*) FROM busy"), "100\n100")
}

func TestAStandbyThatMissedTheEndRemovesThePassword(t *testing.T) {
	testset.OnlyAll(t)
	w := start(t, pgtest.BinDir(t), sandbox.Options{}).with(t, "", plain)
	standby := w.Standbys()[0]
	w.does("caught up")
	w.Must(standby.KillNode())
	w.does("complete", "--cut-over")
	w.awaitNoPassword(standby)
}

// awaitNoPassword starts a member that was down at the cut-over.
func (w *world) awaitNoPassword(n *sandbox.Node) {
	w.T.Helper()
	file := filepath.Join(n.DataDir(), health.ImportPassword)
	if !strings.Contains(w.Read(file), secret) {
		w.T.Error("the member never had the password")
	}
	w.Must(n.PowerOn())
	w.Await("it has removed the password", func() bool {
		_, err := os.Stat(file)
		return errors.Is(err, os.ErrNotExist)
	})
	w.hasNoPassword()
}

func TestAFailoverBeforeTheSubscriptionRestartsTheCopy(t *testing.T) {
	testset.OnlyAll(t)
	w := start(t, pgtest.BinDir(t), sandbox.Options{Sync: true}).with(t, "", shop)
	_, err := w.AwaitSyncStandby(w.Ctx)
	w.Must(err)
	w.member = w.Standbys()[0]
	commit := w.session(w.sourceAs("app", w.database), "BEGIN; SELECT txid_current()")
	r := w.begin()
	r.prints("Creating the slot")
	w.failOver()
	commit()
	r.ends(true, "The copy has caught up")
	w.does("The import is complete", "--cut-over")
	w.moved()
}

func TestRowsThatAFailoverHasLostAreCopiedAgain(t *testing.T) {
	testset.OnlyAll(t)
	w := start(t, pgtest.BinDir(t), sandbox.Options{}).with(t, "", shop)
	w.does("caught up")
	// With the senders stopped, the standbys get nothing more.
	for pid := range strings.FieldsSeq(w.SQL(w.Leader, "SELECT string_agg(pid::text, ' ') FROM pg_stat_replication")) {
		w.run("sh", "-c", "kill -STOP "+pid)
	}
	w.app("UPDATE customers SET name = 'lost' WHERE id = 1")
	w.onSource("SELECT confirmed_flush_lsn >= '" + w.app("SELECT pg_current_wal_lsn()") + "' FROM pg_replication_slots")
	w.failOver()
	w.member = w.Leader
	w.app(order)
	w.does("Copied again, because they had differed: public.customers.", "--cut-over")
	w.moved()
}

// derived has objects from which each version derives others in its own way.
const derived = `CREATE PROCEDURE pr(INOUT n int) LANGUAGE sql AS 'SELECT 1';
CREATE TABLE tree (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, up int, s span, CHECK (id > 0)) PARTITION BY HASH (id);
CREATE TABLE leaf PARTITION OF tree FOR VALUES WITH (MODULUS 1, REMAINDER 0); CREATE INDEX ON tree (up); CREATE INDEX ON ONLY tree (s);
CREATE TABLE twig (id int REFERENCES tree, v varchar(3) CHECK (v IN ('a', 'b'))) PARTITION BY LIST (id);
CREATE TABLE twig1 PARTITION OF twig DEFAULT; CREATE TABLE old (n int NOT NULL CHECK (n > 0), s span, EXCLUDE USING gist (s WITH &&));
CREATE TABLE young () INHERITS (old); CREATE RULE r AS ON DELETE TO young DO NOTHING;
CREATE FUNCTION nop() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE TRIGGER a AFTER INSERT ON tree FOR EACH ROW EXECUTE FUNCTION nop();
CREATE CONSTRAINT TRIGGER b AFTER INSERT ON twig FOR EACH ROW EXECUTE FUNCTION nop();`

func TestEachPairOfVersionsMoves(t *testing.T) {
	testset.OnlyAll(t)
	for _, pair := range [][2]int{{12, 12}, {12, 14}, {13, 18}, {14, 16}, {16, 17}, {17, 17}, {17, 18}, {18, 19}} {
		t.Run(fmt.Sprintf("%d to %d", pair[0], pair[1]), func(t *testing.T) {
			all := start(t, pgtest.BinDirOf(t, pair[0]), sandbox.Options{PGBin: pgtest.BinDirOf(t, pair[1]), Nodes: 1})
			schema := strings.Replace(shop, "AFTER INSERT ON orders", "AFTER INSERT ON orders_0", 1) + ";" + derived
			w := all.with(t, "", schema+big)
			w.evenOut(pair[1])
			wr := w.write(order)
			w.does("caught up")
			w.does("complete", "--cut-over")
			w.keptAllOrders(wr)
			w.moved()
			w = all.with(t, "", schema)
			w.evenOut(pair[1])
			w.does("complete", "--dump", "--owner", "heir")
			w.moved()
			w.ownedBy("heir")
		})
	}
}

// evenOut works around packages of different ages. An operator would get this refusal, and install a newer minor release.
func (w *world) evenOut(major int) {
	w.T.Helper()
	const marked = " WHERE attoptions::text ~ 'pg_attver=' AND attrelid IN (SELECT oid FROM pg_class WHERE relkind <> 'c')"
	known := strings.Contains(w.Read(pgtest.BinDirOf(w.T, major)+"/postgres"), "pg_attver")
	if !known && w.admin("SELECT count(*) FROM pg_attribute"+marked) != "0" {
		w.refuses("Install its latest minor release", "--check")
		w.admin("UPDATE pg_attribute SET attoptions = NULL" + marked)
	}
}

func (w *world) ownedBy(role string) {
	w.T.Helper()
	w.equal("the owners", w.imported(`SELECT DISTINCT pg_get_userbyid(owner) FROM (SELECT tableoid, oid, relowner FROM pg_class
		UNION ALL SELECT tableoid, oid, proowner FROM pg_proc WHERE prolang <> 12 UNION ALL SELECT tableoid, oid, typowner FROM pg_type
		  WHERE typtype <> 'm' AND typcategory <> 'A'
		UNION ALL SELECT tableoid, oid, nspowner FROM pg_namespace UNION ALL SELECT tableoid, oid, stxowner FROM pg_statistic_ext
		UNION ALL SELECT tableoid, oid, lomowner FROM pg_largeobject_metadata
		UNION ALL SELECT tableoid, oid, datdba FROM pg_database WHERE datname = current_database()) AS o (catalog, id, owner)
		WHERE id >= 16384`), role)
}

func TestAnInterruptedImportGoesOnOrIsAbandoned(t *testing.T) {
	testset.OnlyAll(t)
	all := start(t, pgtest.BinDir(t), sandbox.Options{Nodes: 1})
	for name, signal := range map[string]os.Signal{"Ctrl-C": os.Interrupt, "kill": os.Kill} {
		t.Run(name+" before the subscription", func(t *testing.T) {
			w := all.with(t, "", shop)
			commit := w.session(w.sourceAs("app", w.database), "BEGIN; SELECT txid_current()")
			r := w.begin()
			w.onSource("SELECT count(*) = 1 FROM pg_replication_slots")
			w.refuses("Another `regent import` is running", "--abandon")
			w.Must(r.cmd.Process.Signal(signal))
			r.ends(false, "")
			if signal == os.Interrupt {
				w.nothingLeft()
			}
			commit()
			w.refuses("No copy is under way", "--cut-over")
			w.does("caught up")
			w.does("complete", "--cut-over")
			w.moved()
		})
		t.Run(name+" while a large table is copied", func(t *testing.T) {
			w := all.with(t, "", shop+big)
			r, release := w.holdCopy()
			w.Must(r.cmd.Process.Signal(signal))
			r.ends(false, "")
			release()
			w.does("caught up")
			w.does("complete", "--cut-over")
			w.moved()
		})
		t.Run(name+" while the source is closed", func(t *testing.T) {
			w := all.with(t, "", shop)
			w.app("ALTER DATABASE " + w.database + " CONNECTION LIMIT 50")
			r, release := w.holdCutOver()
			w.Must(r.cmd.Process.Signal(signal))
			r.ends(false, "CONNECTION LIMIT 50")
			release()
			if signal == os.Kill {
				w.does("The source is open again")
			}
			w.equal("the former limit is back", w.app(order+w.limitIs(50)), "t")
			w.does("complete", "--cut-over")
			w.moved()
		})
	}
	t.Run("kill after the rename", func(t *testing.T) {
		w := all.with(t, "", shop)
		w.killAfterTheRename()
		w.refuses("The cut-over has happened", "--abandon")
		w.does("may still have the publications", "--cut-over")
		w.admin("BEGIN READ WRITE;" + w.admin("SELECT format('DROP PUBLICATION %I;', pubname) FROM pg_publication") + "COMMIT")
		w.moved()
	})
	t.Run("abandon while the source refuses the login", func(t *testing.T) {
		w := all.with(t, "", shop)
		w.does("caught up")
		w.admin("ALTER ROLE app NOLOGIN")
		w.refuses("Fix the login", "--abandon")
		w.equal("the subscriptions", w.SQL(w.Leader, "SELECT count(*) FROM pg_subscription WHERE subenabled"), "1")
		cmd := w.command("--abandon", "--force=false")
		cmd.Stdin = strings.NewReader("y\n")
		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "The copy is deleted, but the source keeps WAL") {
			t.Errorf("%v: %s", err, out)
		}
		w.admin("ALTER ROLE app LOGIN")
		w.does("abandoned", "--abandon")
		w.nothingLeft()
	})
	t.Run("abandon removes only its own", func(t *testing.T) {
		w := all.with(t, "", shop+big+"CREATE PUBLICATION mine")
		w.app("SELECT pg_create_logical_replication_slot('mine', 'pgoutput')")
		w.SQL(w.Leader, "CREATE DATABASE "+w.database)
		r, _ := w.holdCopy()
		w.Must(r.cmd.Process.Kill())
		all.with(t, "", "").refuses("An import of another database", "--abandon")
		w.does("abandoned", "--abandon")
		w.does("abandoned", "--abandon")
		w.app("SELECT pg_drop_replication_slot('mine'); DROP PUBLICATION mine")
		w.imported("SELECT")
		w.nothingLeft()
	})
}

// killAfterTheRename copies, and kills a cut-over that has happened, before its clean-up.
func (w *world) killAfterTheRename() {
	w.T.Helper()
	w.does("caught up")
	release := w.session(w.clusterDSN("postgres"), "BEGIN; LOCK pg_replication_origin IN SHARE MODE")
	r := w.begin("--cut-over")
	r.prints("Point the application to")
	w.Must(r.cmd.Process.Kill())
	release()
}

// holdCutOver copies, and begins a cut-over that waits with the source closed, for a lock on a sequence in the copy.
func (w *world) holdCutOver(flags ...string) (r running, release func()) {
	w.T.Helper()
	w.does("caught up")
	release = w.session(w.clusterDSN("regent_import"), "BEGIN; ALTER SEQUENCE restarted RESTART")
	r = w.begin(append(flags, "--cut-over")...)
	w.Answers(w.Leader, "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query ~ 'setval'", "1")
	return r, release
}
