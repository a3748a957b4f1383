package imports

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestTheSourcesSettingsAndLoginsAreRespected(t *testing.T) {
	testset.OnlyAll(t)
	all := start(t, pgtest.BinDir(t), sandbox.Options{Nodes: 1})
	for _, mode := range []string{"--cut-over", "--dump"} {
		t.Run("a view in the source's time zone "+mode, func(t *testing.T) {
			w := all.with(t, "", `CREATE TABLE s (at timestamptz PRIMARY KEY); INSERT INTO s VALUES ('2026-01-01 23:30+00')`)
			w.app("ALTER DATABASE " + w.database + " SET timezone = 'Europe/Berlin'")
			w.app("CREATE MATERIALIZED VIEW days AS SELECT at::date FROM s")
			if mode == "--cut-over" {
				w.does("caught up")
			}
			w.does("The import is complete", mode)
			w.equal("the view", w.imported("TABLE days"), "2026-01-02")
		})
	}
	t.Run("a view that can't be refreshed moves empty", func(t *testing.T) {
		w := all.with(t, "", plain+"CREATE MATERIALIZED VIEW m AS SELECT 1 / (current_database() <> 'regent_import')::int")
		w.does("caught up")
		w.refuses("WITH NO DATA", "--cut-over")
		w.app("REFRESH MATERIALIZED VIEW m WITH NO DATA")
		w.does("The import is complete", "--cut-over")
		w.moved()
	})
	t.Run("a default role", func(t *testing.T) {
		w := all.with(t, "", plain)
		w.admin("CREATE ROLE team; GRANT team TO app; GRANT ALL ON t TO team; ALTER ROLE app SET role = team")
		defer w.admin("ALTER ROLE app RESET role")
		w.admin("ALTER TABLE t OWNER TO team; ALTER SEQUENCE restarted OWNER TO team")
		w.SQL(w.Leader, "CREATE ROLE team ROLE app")
		w.does("caught up")
		w.does("Nothing of it is left", "--abandon")
		w.nothingLeft()
	})
	t.Run("a new password", func(t *testing.T) {
		w := all.with(t, "", plain)
		w.does("caught up")
		w.admin("ALTER ROLE app PASSWORD 'rotated'; SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots")
		w.admin("INSERT INTO t (n) VALUES (3)")
		cmd := w.command("--cut-over")
		cmd.Env = append(cmd.Env, "PGPASSWORD=rotated")
		out, err := cmd.CombinedOutput()
		w.ask(w.sourceAs("postgres", "postgres"), "ALTER ROLE app PASSWORD '"+strings.ReplaceAll(password, "'", "''")+"'")
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		w.moved()
	})
}

func TestNoEndOfAnImportLeavesHarm(t *testing.T) {
	testset.OnlyAll(t)
	all := start(t, pgtest.BinDir(t), sandbox.Options{Nodes: 1})
	t.Run("a session from the time of a failed dump", func(t *testing.T) {
		w := all.with(t, "", plain+`SELECT lo_from_bytea(4711, 'x')`)
		// The first lock delays the closing until the second is there. That holds up the large objects, for which the source takes logins.
		hold := w.session(w.sourceAs("postgres", "postgres"), "BEGIN; ALTER DATABASE "+w.database+" CONNECTION LIMIT -1")
		r := w.begin("--dump")
		r.prints("Closing the source")
		w.session(w.clusterDSN("regent_import"), "BEGIN; LOCK pg_largeobject_metadata IN SHARE MODE")
		hold()
		r.prints("Copying the large objects")
		var c *pgconn.PgConn
		w.Eventually("the source takes a login", func() (err error) {
			c, err = pgconn.Connect(w.Ctx, w.sourceAs("app", w.database))
			return err
		})
		defer func() { _ = c.Close(context.Background()) }()
		// The first try to end the session fails.
		w.ask(w.sourceAs("postgres", "postgres"), "REVOKE ALL ON FUNCTION pg_sleep FROM PUBLIC")
		w.Must(r.cmd.Process.Signal(os.Interrupt))
		w.Await("a try fails", func() bool { return strings.Contains(w.Read(w.sourceLog), "permission denied for function pg_sleep") })
		w.ask(w.sourceAs("postgres", "postgres"), "GRANT ALL ON FUNCTION pg_sleep TO PUBLIC")
		r.ends(false, "The source is open again")
		if err := c.Exec(w.Ctx, "INSERT INTO t (n) VALUES (5)").Close(); err == nil || !c.IsClosed() {
			t.Errorf("the read-only session goes on: %v", err)
		}
		w.app("INSERT INTO t (n) VALUES (5)")
	})
	t.Run("changes that no table shows", func(t *testing.T) {
		w := all.with(t, "", plain+"CREATE TEXT SEARCH CONFIGURATION ts (COPY = english); CREATE PROCEDURE p() LANGUAGE sql AS 'SELECT'")
		w.does("caught up")
		w.app("ALTER TEXT SEARCH CONFIGURATION ts ALTER MAPPING FOR asciiword WITH simple; COMMENT ON PROCEDURE p IS 'x';" +
			"ALTER SEQUENCE restarted OWNED BY t.n; ALTER TABLE t ALTER id SET STATISTICS 500")
		out := w.refuses("schema has changed", "--cut-over")
		if strings.Count(out, "(changed)") != 4 {
			t.Errorf("want four changes in:\n%s", out)
		}
		w.does("Nothing of it is left", "--abandon")
	})
	t.Run("another address", func(t *testing.T) {
		w := all.with(t, "", plain)
		w.does("caught up")
		cmd := w.command("--abandon")
		cmd.Args[2] = strings.Replace(cmd.Args[2], "127.0.0.1", "localhost", 1)
		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "Give that address") {
			t.Errorf("%v: %s", err, out)
		}
		w.does("Nothing of it is left", "--abandon")
	})
	t.Run("the source is gone before the clean-up", func(t *testing.T) {
		w := all.with(t, "", plain)
		w.killAfterTheRename()
		w.ask(w.sourceAs("postgres", "postgres"), "DROP DATABASE "+w.database+" WITH (FORCE)")
		w.refuses("--abandon finishes the clean-up", "--cut-over")
		w.refuses("is imported", "--abandon")
		w.equal("the database", w.imported("SELECT count(*) FROM t; SELECT subname FROM pg_subscription; "+
			"SELECT nspname FROM pg_namespace WHERE nspname ~ 'import'"), "2")
	})
}
