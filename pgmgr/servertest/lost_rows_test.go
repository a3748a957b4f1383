package servertest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// secret is in the lost rows, and in the names of their tables.
const secret = "s3cret"

// savingRows makes a primary that saves lost rows, and its standby.
func savingRows(t *testing.T) (a, b *node) {
	t.Helper()
	a = newNode(t, "a").with(func(c *pgmgr.Config) { c.SaveLostRows = waitLimit })
	a.param("max_prepared_transactions", "5")
	a.startPrimary()
	return a, replicaOf(t, "b", a)
}

// fork promotes the standby. What the old primary writes from now on is lost.
func fork(a, b *node) {
	a.t.Helper()
	a.insert(1) // its commit flushes the WAL of open transactions
	b.awaitReplayed(a)
	b.detach()
	b.promote()
	b.checkpointed()
}

// lose rewinds the old primary, makes it stream again, and returns what it reports.
func (n *node) lose(to *node) events.GivenUp {
	n.t.Helper()
	return n.loseBy(n.Rewind, to)
}

func (n *node) loseBy(rewind func(context.Context, events.Upstream) error, to *node) events.GivenUp {
	n.t.Helper()
	n.must("rewind", rewind(n.ctx(), to.upstream()))
	if !n.observe().Data.Standby {
		n.t.Error("after the rewind, pg_ctl would start a second primary")
	}
	n.rejoin(to)
	g := n.observe().Data.GivenUp
	if g == nil {
		n.t.Fatal("no loss is reported")
	}
	told := n.logs.String() + fmt.Sprintf("%#v", *g)
	if strings.Contains(told, secret) || strings.Contains(told, fmt.Sprintf("% X", secret)) {
		n.t.Errorf("a value or a table's name is logged or reported: %#v", *g)
	}
	return *g
}

// tryPsql runs psql in a directory, with a script on its standard input.
func (n *node) tryPsql(dir, database, script string, args ...string) (string, error) {
	cfg := n.Config()
	args = append([]string{"-XqAt", "-v", "ON_ERROR_STOP=1"}, args...)
	cmd := exec.CommandContext(n.ctx(), filepath.Join(pgtest.BinDir(n.t), "psql"), args...)
	cmd.Env = append(os.Environ(), "PGHOST="+cfg.RunDir, fmt.Sprint("PGPORT=", cfg.Port), "PGUSER=postgres", "PGDATABASE="+database,
		"PGCLIENTENCODING=UTF8")
	cmd.Dir, cmd.Stdin = dir, strings.NewReader(script)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (n *node) psql(database, script string) string {
	n.t.Helper()
	out, err := n.tryPsql("/", database, script)
	n.must("psql: "+out, err)
	return out
}

func summaryOf(t *testing.T, g events.GivenUp) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(g.Rows.Folder, "summary.txt"))
	if err != nil {
		t.Fatalf("%s: %v", g.Loss(), err)
	}
	return string(b)
}

func wantIn(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

// textLikeRecords makes pg_waldump print lines that are no records.
const textLikeRecords = `SELECT pg_create_restore_point(E'x\nrmgr: hello'), pg_logical_emit_message(false, E'note\nrmgr: hello\n'
	'rmgr: Transaction len (rec/tot): 34/ 34, tx: 9, lsn: 7/00000028, prev 0/28, desc: COMMIT 2020-01-02 10:02:11.000001 UTC\n', 'x')`

// A primary that was cut off has run as a standby before it is rewound.
func TestLostRowsAreSavedAndLoaded(t *testing.T) {
	t.Parallel()
	a, b := savingRows(t)
	a.sql("CREATE TABLE s3cret (v text); INSERT INTO s3cret VALUES ('old')")
	fork(a, b)
	began := time.Now().Unix()
	for i := range 3 {
		a.sql(fmt.Sprintf("INSERT INTO s3cret VALUES ('s3cret%d')", i))
	}
	a.sql("BEGIN; INSERT INTO s3cret VALUES ('rolled back'); ROLLBACK")
	a.sql("SELECT pg_logical_emit_message(false, 'outbox', 's3cret')") // pg_waldump prints it in hex
	a.sql(textLikeRecords)
	ended := time.Now().Unix()
	a.stop()
	a.must("start as a standby", a.Start(a.ctx(), pgmgr.StartOptions{Standby: true}))
	a.stop()
	g := a.lose(b)
	if c := g.Commits; c.Count != 3 || c.First < began || c.Last < c.First || c.Last > ended || g.Rows.Count != 3 || g.Rows.Unsaved != 0 {
		t.Fatalf("%+v:\n%s", g, summaryOf(t, g))
	}
	b.sql("CREATE ROLE app; GRANT ALL ON DATABASE postgres TO app; ALTER DATABASE postgres SET role = app")
	b.sql("SET ROLE NONE; ALTER DATABASE postgres SET default_transaction_read_only = on")
	out, err := b.tryPsql(g.Rows.Folder, "postgres", "", "-f", "load.sql")
	b.must("load: "+out, err)
	if out, err := b.tryPsql("/", "postgres", "TABLE lost_rows.s3cret"); err == nil {
		t.Errorf("the database's default role reads the rows: %s", out)
	}
	b.psql("template1", "ALTER DATABASE postgres RESET role")
	got := b.sql("SELECT string_agg(v, ' ' ORDER BY committed_at) FROM lost_rows.s3cret JOIN lost_rows.lost_commits USING (lost_xid)")
	if got != "s3cret0 s3cret1 s3cret2" || b.sql("SELECT count(*) FROM s3cret") != "1" {
		t.Errorf("loaded %q, or the rows were applied", got)
	}
	files, _ := filepath.Glob(g.Rows.Folder + "/*")
	for _, file := range files {
		if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s is not private (%v)", file, err)
		}
	}
}

const (
	oddDatabase = "-l'atin \\ \"1\""
	// pairDatabase looks like a connection string.
	pairDatabase = `port='1" \`
	oddTable     = "\"s3cret \"\"'\\\n;:x é\""

	everyTable = `
CREATE TYPE mood AS ENUM ('sad');
CREATE DOMAIN positive AS int CHECK (VALUE > 0);
CREATE TABLE plain (id int PRIMARY KEY, v text);
INSERT INTO plain SELECT i, 'old' FROM generate_series(1, 1000) i;
CREATE TABLE keyless (v text);
CREATE TABLE heir () INHERITS (keyless);
CREATE TABLE early (v text);
CREATE TABLE parted (id int) PARTITION BY RANGE (id);
CREATE TABLE low PARTITION OF parted FOR VALUES FROM (0) TO (10);
CREATE TABLE high PARTITION OF parted DEFAULT;
CREATE TABLE typed (gone int, m mood, p positive, twice int GENERATED ALWAYS AS (p * 2) STORED, id int GENERATED ALWAYS AS IDENTITY,
	lost_xid float8, j jsonb, b bytea, at timestamptz, i interval, cash money, list text[], rel regclass, n numeric(5,2));
ALTER TABLE typed DROP gone;
CREATE TABLE bare ();
CREATE ROLE shop;
CREATE TABLE guarded (v text);
ALTER TABLE guarded OWNER TO shop, ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
CREATE FUNCTION trap() RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN 1; END';
CREATE TABLE indexed (id int CHECK (id > -trap()));
CREATE INDEX ON indexed ((id + trap()));
CREATE SCHEMA other;
CREATE TABLE other.twin (v text);
CREATE TABLE twin (v text);
CREATE TABLE rewritten AS SELECT 1 AS id;
CREATE TABLE emptied AS SELECT 1 AS id;
CREATE TABLE locked (id int);
BEGIN; INSERT INTO early VALUES ('prepared before the fork'); PREPARE TRANSACTION 'before';
CREATE DATABASE "-l'atin \ ""1""" TEMPLATE template0 ENCODING 'LATIN1' LC_COLLATE 'C' LC_CTYPE 'C';`

	everyWrite = `
INSERT INTO plain VALUES (1001, E's3cret\t\n\\.\nbackend> done');
UPDATE plain SET v = 'once' WHERE id IN (1, 500);
UPDATE plain SET v = 'twice' WHERE id = 1;
UPDATE plain SET id = -2 WHERE id = 2;
DELETE FROM plain WHERE id IN (3, 4);
INSERT INTO plain VALUES (5, 'upsert'), (1002, 'upsert') ON CONFLICT (id) DO UPDATE SET v = excluded.v;
INSERT INTO plain SELECT 1003, string_agg(md5(i::text), '') FROM generate_series(1, 10000) i;
COPY plain FROM STDIN;
1004	copied
1005	\N
\.
BEGIN; SAVEPOINT a; INSERT INTO keyless VALUES ('released'); RELEASE a;
SAVEPOINT b; INSERT INTO keyless VALUES ('rolled back'); ROLLBACK TO b; COMMIT;
DO $$BEGIN FOR i IN 1..15000 LOOP BEGIN INSERT INTO keyless VALUES ('same'); EXCEPTION WHEN OTHERS THEN END; END LOOP; END$$;
INSERT INTO heir VALUES ('inherited');
BEGIN; SAVEPOINT a; INSERT INTO keyless VALUES ('two-phase'); PREPARE TRANSACTION 'x'; COMMIT PREPARED 'x';
BEGIN; INSERT INTO keyless VALUES ('never'); PREPARE TRANSACTION 'y'; ROLLBACK PREPARED 'y';
COMMIT PREPARED 'before';
INSERT INTO parted VALUES (1), (20);
ALTER TYPE mood ADD VALUE 'new';
CREATE TABLE fresh AS SELECT 'new'::mood AS m;
CREATE TABLE other.unborn ();
INSERT INTO typed (m, p, lost_xid, j, b, at, i, cash, list, rel, n)
	VALUES ('new', 7, 0.1::float8 + 0.2, '{"a": "\n"}', '\x00ff', now(), '-1 day 2 hours', 1.5, '{NULL,"a b"}', 'other.unborn', 1.25);
INSERT INTO bare DEFAULT VALUES;
INSERT INTO guarded VALUES ('hidden');
INSERT INTO indexed VALUES (1);
INSERT INTO twin VALUES ('one'); INSERT INTO other.twin VALUES ('two');
VACUUM FREEZE plain;
INSERT INTO rewritten VALUES (2); VACUUM FULL rewritten;
TRUNCATE emptied;
SELECT lo_from_bytea(0, 'large');
CREATE ROLE late;
INSERT INTO locked VALUES (1);
BEGIN; LOCK locked; PREPARE TRANSACTION 'holds';
CREATE DATABASE newborn;`
)

func TestTheSavedRowsAreTheDifferenceBetweenTheServers(t *testing.T) {
	t.Parallel()
	testset.OnlyAll(t)
	a, b := savingRows(t)
	a.psql("postgres", everyTable)
	a.psql("postgres", `CREATE DATABASE "port='1"" \"`)
	for _, database := range []string{oddDatabase, pairDatabase} {
		a.psql(database, "CREATE TABLE "+oddTable+" ("+oddTable+" text)")
	}
	open, err := a.session()
	a.must("connect", err)
	defer pgmgr.HangUp(open)
	_, err = open.Exec(a.ctx(), "BEGIN; INSERT INTO early VALUES ('written before the fork')").ReadAll()
	a.must("begin", err)
	a.psql("postgres", "SELECT pg_switch_wal(); CHECKPOINT; SELECT pg_switch_wal()")
	fork(a, b)
	_, err = open.Exec(a.ctx(), "COMMIT").ReadAll()
	a.must("commit", err)
	a.psql("postgres", everyWrite)
	a.psql(oddDatabase, "INSERT INTO "+oddTable+" VALUES ('crème')")
	a.psql(pairDatabase, "INSERT INTO "+oddTable+" VALUES ('pair')")
	a.psql("newborn", "CREATE TABLE t AS SELECT 1 AS i")

	rowsOf := func(n *node, database, table string) []string {
		return slices.Sorted(strings.Lines(n.psql(database, "SELECT to_json(r::text) FROM ONLY "+table+" r")))
	}
	type source struct{ database, table, loaded string }
	sources := []source{{oddDatabase, oddTable, oddTable}, {pairDatabase, oddTable, oddTable}}
	for name := range strings.FieldsSeq("plain keyless heir early low high typed bare guarded indexed fresh") {
		sources = append(sources, source{"postgres", name, name})
	}
	for _, name := range []string{"twin", "other.twin"} {
		sources = append(sources, source{"postgres", name, `"` + a.sql("SELECT '"+name+"'::regclass::oid") + `_twin"`})
	}
	want, total := map[source][]string{}, 1 // and the row in newborn
	for _, s := range sources {
		want[s] = rowsOf(a, s.database, s.table)
		if s.table != "fresh" {
			theirs := rowsOf(b, s.database, s.table)
			want[s] = slices.DeleteFunc(want[s], func(row string) bool { return slices.Contains(theirs, row) })
		}
		total += len(want[s])
	}
	a.sql("CREATE OR REPLACE FUNCTION trap() RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RAISE ''the owner''''s code ran''; END'")
	a.kill()
	g := a.lose(b)
	summary := summaryOf(t, g)
	t.Log(g.Loss(), "\n", summary)
	wantIn(t, summary, "postgres.public.plain: deleted rows: 2", "whose table was then dropped, truncated or rewritten",
		"postgres.public.rewritten: it was", "postgres.public.emptied: it was", "postgres: changes of large objects",
		"postgres: changes of the schema", "changes of roles", "not committed: 1", "public.locked: any rows beyond the 0", "lock timeout")
	if g.Rows.Count != total || strings.Contains(summary, "long before the fork") {
		t.Errorf("%d rows are saved, and the servers differ in %d", g.Rows.Count, total)
	}

	out, err := b.tryPsql(g.Rows.Folder, "postgres", "", "-f", "load.sql")
	wantIn(t, out, "The database newborn does not exist")
	if err == nil {
		t.Error("the script succeeds although it has left out a database")
	}
	for _, s := range sources {
		b.psql(s.database, "ALTER TABLE lost_rows."+s.loaded+" DROP "+map[bool]string{true: "_"}[s.table == "typed"]+"lost_xid")
		if got := rowsOf(b, s.database, "lost_rows."+s.loaded); len(got) == 0 || !slices.Equal(got, want[s]) {
			t.Errorf("%s: loaded %.500q, want %.500q", s.table, strings.Join(got, ""), strings.Join(want[s], ""))
		}
	}
	script, _, _ := strings.Cut(out[strings.LastIndex(out, "load-"):], ".\n")
	out, err = b.tryPsql(g.Rows.Folder, "postgres", "", "-v", "schema=New born", "-f", script)
	b.must("load into another database: "+out, err)
	if got := b.psql("postgres", `TABLE "New born".t; GRANT USAGE ON SCHEMA lost_rows TO shop; GRANT ALL ON lost_rows.guarded TO shop;
		SET ROLE shop; SELECT count(*) FROM lost_rows.guarded`); !strings.HasSuffix(got, "|1\n0\n") {
		t.Errorf("the other database's row is missing, or another role reads the loaded rows: %q", got)
	}
}
