package imports

import (
	"regexp"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// tenants has a right of each kind for reader.
const tenants = `CREATE TABLE t (id serial PRIMARY KEY, tenant int, secret text); INSERT INTO t (tenant) SELECT g % 10 FROM generate_series(1, 100) g;
ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY one ON t USING (tenant = 1);
GRANT SELECT (id, tenant), INSERT ON t TO reader; GRANT USAGE ON t_id_seq TO reader WITH GRANT OPTION; REVOKE TRUNCATE ON t FROM app;
CREATE FUNCTION wipe() RETURNS bool SECURITY DEFINER LANGUAGE sql AS 'SELECT rolsuper FROM pg_roles WHERE rolname = current_user';
REVOKE ALL ON FUNCTION wipe FROM PUBLIC; CREATE TYPE mood AS ENUM (); REVOKE ALL ON TYPE mood FROM PUBLIC; CREATE SCHEMA "user";
ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC; ALTER DEFAULT PRIVILEGES IN SCHEMA "user" GRANT SELECT ON TABLES TO reader;`

// abilities lists what reader and the database's owner can do, also with new objects.
const abilities = `BEGIN READ WRITE; SELECT set_config('role', pg_get_userbyid(datdba), true) IS NULL FROM pg_database WHERE datname = current_database();
CREATE TABLE "user".later (); CREATE FUNCTION "user".later() RETURNS int LANGUAGE sql AS 'SELECT 1';
SELECT wipe(), has_table_privilege('t', 'TRUNCATE'), count(*) FROM t;
SELECT has_table_privilege('reader', '"user".later', 'SELECT'), has_function_privilege('reader', '"user".later()', 'EXECUTE');
SET LOCAL ROLE reader; SELECT count(id), has_column_privilege('t', 'secret', 'SELECT'), has_table_privilege('t', 'INSERT'),
  has_sequence_privilege('t_id_seq', 'USAGE WITH GRANT OPTION'), has_function_privilege('wipe()', 'EXECUTE'), has_type_privilege('mood', 'USAGE'),
  has_function_privilege('pg_sleep(float8)', 'EXECUTE'), has_schema_privilege('public', 'CREATE') FROM t; ROLLBACK`

// imports runs the command in a mode, which is --cut-over or --dump.
func (w *world) imports(mode string, flags ...string) string {
	w.T.Helper()
	if mode == "--cut-over" {
		w.does("caught up", flags...)
	}
	return w.does("The import is complete", append(flags, mode)...)
}

func TestEachRoleCanDoWhatItCouldBefore(t *testing.T) {
	testset.OnlyAll(t)
	all := start(t, pgtest.BinDir(t), sandbox.Options{Nodes: 1})
	for _, flags := range [][]string{{"--cut-over"}, {"--cut-over", "--owner", "heir"}, {"--dump", "--owner", "heir"}} {
		t.Run(strings.Join(flags, " "), func(t *testing.T) {
			w := all.with(t, "", tenants)
			w.admin("REVOKE EXECUTE ON FUNCTION pg_sleep FROM PUBLIC")
			w.imports(flags[0], flags[1:]...)
			w.equal("the abilities", w.imported(abilities), w.admin(abilities))
		})
	}
	t.Run("an owner that had fewer rights", func(t *testing.T) {
		all.with(t, "", tenants).refuses("reader has fewer rights than the owner app", "--owner", "reader")
	})
	t.Run("a policy that names the owner", func(t *testing.T) {
		w := all.with(t, "", tenants+"CREATE POLICY mine ON t TO app USING (true)")
		w.refuses("by its name: policy mine on table public.t", "--owner", "heir")
	})
	t.Run("a schema that is named after the owner", func(t *testing.T) {
		all.with(t, "", "CREATE SCHEMA app").refuses("by its name: the schema app", "--owner", "heir")
	})
	t.Run("a superuser's view of another role's table", func(t *testing.T) {
		w := all.with(t, "", plain)
		w.admin("ALTER DATABASE " + w.database + " OWNER TO postgres; CREATE VIEW v AS TABLE t")
		w.user = "postgres"
		w.refuses("can read the tables of other roles", "--owner", "heir")
	})
	t.Run("roles that only a policy's text or a setting names", func(t *testing.T) {
		w := all.with(t, "", plain+"CREATE POLICY p ON t USING (pg_has_role('managers', 'MEMBER'))")
		w.admin("CREATE ROLE managers; CREATE ROLE guest LOGIN CREATEDB; ALTER ROLE guest IN DATABASE " + w.database + " SET work_mem = '7MB'")
		if out := w.refuses("lacks the roles guest, managers."); !strings.Contains(out, "doesn't grant them: guest: CREATEDB.") {
			t.Error(out)
		}
	})
	t.Run("an extension stays its owner's", func(t *testing.T) {
		w := all.with(t, "", "CREATE EXTENSION citext")
		w.imports("--dump", "--owner", "heir")
		w.equal("its dependency", w.imported("SELECT refobjid::regrole FROM pg_shdepend WHERE classid = 'pg_extension'::regclass"), "heir")
		w.imported("SET ROLE heir; DROP EXTENSION citext")
	})
	t.Run("roles and memberships are named", func(t *testing.T) {
		w := all.with(t, "", tenants)
		w.admin(`CREATE ROLE "Team"; CREATE ROLE ann LOGIN IN ROLE "Team"; CREATE ROLE bob LOGIN NOINHERIT BYPASSRLS IN ROLE "Team";
			CREATE ROLE unrelated LOGIN; GRANT SELECT ON t TO "Team"; ALTER ROLE ann SET work_mem = '7MB'`)
		w.SQL(w.Leader, "ALTER ROLE reader BYPASSRLS")
		out := w.refuses("lacks the roles Team, ann, bob.", "--owner", "heir")
		w.SQL(w.Leader, strings.Join(regexp.MustCompile(`(?m)^  .*;$`).FindAllString(out, -1), ""))
		w.does("caught up", "--owner", "heir")
		w.SQL(w.Leader, `GRANT "Team" TO reader`)
		w.refuses(`REVOKE "Team" FROM "reader"`, "--cut-over")
		w.SQL(w.Leader, `REVOKE "Team" FROM reader; ALTER ROLE ann PASSWORD '`+w.Password()+"'")
		w.does("complete", "--cut-over")
		w.equal("a member's session", w.ask(w.clusterDSN(w.database)+" user=ann", "SELECT count(*) FROM t; SHOW work_mem"), "10\n7MB")
	})
	t.Run("groups are created", func(t *testing.T) {
		w := all.with(t, "", plain)
		w.admin("CREATE ROLE auditors ROLE reader; GRANT SELECT ON t TO auditors")
		defer w.ask(w.sourceAs("postgres", "postgres"), "REVOKE auditors FROM reader")
		w.does("are created: auditors.")
		w.does("abandoned", "--abandon")
		w.equal("the roles left", w.SQL(w.Leader, "SELECT count(*) FROM pg_roles WHERE rolname = 'auditors'"), "0")
		w.imports("--cut-over")
		all.with(t, "", "").does("abandoned", "--abandon") // a later import leaves it alone
		w.equal("a member's rows", w.imported("SET ROLE reader; SELECT count(*) FROM t"), "2")
	})
	t.Run("temporary objects don't count", func(t *testing.T) {
		w := all.with(t, "", plain)
		w.admin("CREATE ROLE visitor LOGIN ROLE app")
		defer w.ask(w.sourceAs("postgres", "postgres"), "REVOKE visitor FROM app")
		const scratch = `SET ROLE visitor; CREATE TEMP TABLE s (n int); CREATE TYPE pg_temp.e AS ENUM ('a'); COMMENT ON TYPE pg_temp.e IS 'x';
			CREATE FUNCTION pg_temp.f() RETURNS int LANGUAGE sql AS 'SELECT 1'; CREATE POLICY p ON s TO visitor USING (true)`
		w.session(w.sourceAs("app", w.database), scratch)
		w.imports("--cut-over")
	})
	t.Run("an owner that is called postgres, and is no superuser", func(t *testing.T) {
		w := all.from(t, pgtest.BinDir(t)).with(t, "", tenants)
		w.SQL(w.Leader, "DROP DATABASE "+w.database) // of the first source
		w.admin("CREATE ROLE chief LOGIN SUPERUSER PASSWORD 'chief'")
		chief := w.sourceAs("chief", w.database) + " password=chief"
		w.ask(chief, "ALTER ROLE postgres RENAME TO rdsadmin; ALTER ROLE app RENAME TO postgres;"+
			"CREATE ROLE app LOGIN REPLICATION IN ROLE postgres PASSWORD '"+strings.ReplaceAll(password, "'", "''")+"'")
		w.refuses("The role postgres is a superuser here, but not on the source")
		w.SQL(w.Leader, "GRANT heir TO app")
		w.imports("--cut-over", "--owner", "heir")
		w.equal("the function's rights", w.imported("SELECT wipe()"), "f")
	})
}

func TestTheOptionsOfAMembershipStay(t *testing.T) {
	testset.OnlyAll(t)
	w := start(t, pgtest.BinDirOf(t, 16), sandbox.Options{Nodes: 1, PGBin: pgtest.BinDirOf(t, 18)}).with(t, "", plain)
	w.admin(`CREATE ROLE a; GRANT a TO reader WITH INHERIT TRUE, SET FALSE; CREATE ROLE b; GRANT b TO reader WITH ADMIN TRUE, INHERIT FALSE;
		GRANT SELECT ON t TO a, b`)
	w.evenOut(18)
	w.imports("--cut-over")
	const options = `SELECT roleid::regrole, inherit_option, set_option, admin_option FROM pg_auth_members WHERE member = 'reader'::regrole
		ORDER BY roleid::regrole::text`
	w.equal("the options", w.imported(options), w.admin(options))
}

func TestQueriesGiveTheSameAnswers(t *testing.T) {
	testset.OnlyAll(t)
	all := start(t, pgtest.BinDir(t), sandbox.Options{Nodes: 1}).from(t, pgtest.BinDir(t), "-c timezone=Europe/Berlin -c datestyle=ISO,DMY",
		"-c app.region=eu -c pg_trgm.similarity_threshold=0.6")
	const (
		sales = `CREATE SCHEMA mine; CREATE FUNCTION day(at timestamptz) RETURNS date IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN at::date; END';
			CREATE TABLE mine.sales (at timestamptz PRIMARY KEY, day date GENERATED ALWAYS AS (day(at)) STORED, noted date CHECK (noted = day(at)));
			CREATE INDEX ON mine.sales (day(at));`
		sell    = `INSERT INTO mine.sales (at, noted) SELECT g, g FROM generate_series(timestamptz '2026-01-01' + '%', '2026-01-11', '1 hour') g`
		answers = `SET enable_seqscan = off; SELECT count(*), sum(day - '01/02/2026') FROM sales WHERE day(at) = '2026-01-03' OR day(at) > '2026-01-09'`
	)
	all.ask(all.sourceAs("postgres", "postgres"), "ALTER ROLE app SET search_path = mine, public")
	for _, mode := range []string{"--cut-over", "--dump"} {
		t.Run(mode, func(t *testing.T) {
			w := all.with(t, "", "SET search_path = public;"+sales+strings.Replace(sell, "%", "0 minutes", 1))
			w.app("ALTER DATABASE " + w.database + " SET synchronous_commit = off")
			w.does("left out, because they would weaken the cluster, or don't work here: synchronous_commit = off.", "--check")
			if mode == "--cut-over" {
				w.does("caught up")
				w.app(strings.Replace(sell, "%", "5 minutes", 1))
			}
			want := w.app(answers)
			if out := w.does("complete", mode); strings.Contains(out, "had differed") {
				t.Error(out)
			}
			w.moved()
			w.equal("the answers", w.ask(w.clusterDSN(w.database)+" user=app", answers+"; SHOW synchronous_commit"), want+"\non")
		})
		t.Run("values that another time zone has computed "+mode, func(t *testing.T) {
			w := all.with(t, "", "SET search_path = public;"+sales+"SET timezone = 'Asia/Tokyo'; INSERT INTO mine.sales VALUES ('2026-01-02 01:00')")
			if mode == "--cut-over" {
				w.does("caught up")
			}
			w.refuses("The copy of mine.sales differs from the source", mode)
			w.app("DELETE FROM sales")
			w.does("abandoned", "--abandon")
		})
	}
	t.Run("settings of the cluster's roles, of a superuser, and of a read-only database", func(t *testing.T) {
		w := all.with(t, "", "")
		w.SQL(w.Leader, "ALTER ROLE app SET timezone = 'America/New_York'")
		defer w.SQL(w.Leader, "ALTER ROLE app RESET ALL")
		w.admin(strings.ReplaceAll(`ALTER ROLE postgres IN DATABASE @ SET search_path = s; ALTER ROLE postgres IN DATABASE @ SET timezone = 'UTC-9';
			ALTER DATABASE @ SET default_transaction_read_only = on`, "@", w.database))
		w.imports("--dump")
		const show = "SHOW timezone; SHOW search_path; SHOW default_transaction_read_only"
		w.equal("the owner's", w.ask(w.clusterDSN(w.database)+" user=app", show), "Europe/Berlin\nmine, public\non")
		w.equal("the superuser's", w.imported(show), w.admin(show))
	})
	t.Run("settings of the server that are not listed", func(t *testing.T) {
		w := all.with(t, "", `CREATE EXTENSION pg_trgm; CREATE VIEW v AS SELECT current_setting('app.region') AS a, current_setting('app.id', true)`)
		w.refuses("settings of the source's server: app.region, pg_trgm.similarity_threshold.")
		w.admin("ALTER DATABASE " + w.database + " SET app.region = eu; ALTER DATABASE " + w.database + " SET pg_trgm.similarity_threshold = 0.6")
		w.imports("--dump")
		w.equal("the values", w.imported("TABLE v; SELECT show_limit()"), "eu|\n0.6")
	})
	t.Run("a setting of the server that the user can't see", func(t *testing.T) {
		w := all.with(t, "", plain+"GRANT SELECT ON t TO reader")
		w.SQL(w.Leader, "ALTER ROLE reader LOGIN PASSWORD '"+w.Password()+"'")
		w.app("ALTER ROLE app IN DATABASE " + w.database + " SET timezone = 'Asia/Tokyo'")
		w.refuses("The user has its own timezone")
		w.app("ALTER DATABASE " + w.database + " SET timezone = 'Europe/Berlin'")
		w.imports("--dump")
		zone := func(user string) string { return w.ask(w.clusterDSN(w.database)+" user="+user, "SHOW timezone") }
		w.equal("the zones", zone("app")+" "+zone("reader")+" "+zone("postgres"), "Asia/Tokyo Europe/Berlin Europe/Berlin")
	})
}
