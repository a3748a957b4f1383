package imports

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// shown returns all that the commands and a standby's REST API say of the cluster, after it has all the texts.
func (w *world) shown(texts ...string) (all string) {
	w.T.Helper()
	w.Eventually("the cluster shows "+strings.Join(texts, ", "), func() error {
		list, _ := w.Try(w.member, "list")
		doctor, _ := w.Try(w.member, "doctor")
		all = list + doctor
		for _, path := range []string{"/ui", "/metrics", "/assessment"} {
			answer, err := http.Get(w.member.RESTURL() + path)
			w.Must(err)
			body, err := io.ReadAll(answer.Body)
			w.Must(err, answer.Body.Close())
			all += string(body)
		}
		for _, text := range texts {
			if !strings.Contains(all, text) {
				return fmt.Errorf("%q is missing:\n%s%s", text, list, doctor)
			}
		}
		return nil
	})
	if strings.Contains(all, secret) {
		w.T.Error("the password or a row is shown")
	}
	return all
}

func TestAnOpenImportShowsItsLagAndItsStallWithoutTheCommand(t *testing.T) {
	testset.OnlyAll(t)
	w := start(t, pgtest.BinDir(t), sandbox.Options{Nodes: 2}).with(t, "", "CREATE TABLE t (id int PRIMARY KEY)")
	w.does("")
	lag := []string{"Import: The copy is", "<dt>Import</dt><dd>The copy is", "regent_cluster_import_lag_bytes{"}
	if all := w.shown(lag...); strings.Contains(all, "import-stalled") || strings.Contains(all, "import-lagging") {
		t.Errorf("a healthy import is a problem:\n%s", all)
	}

	// The lag stays known with the password in a file of the data directory.
	line := "*:*:*:app:" + strings.ReplaceAll(password, `\`, `\\`)
	w.Must(os.WriteFile(filepath.Join(w.SQL(w.Leader, "SHOW data_directory"), "pg_stat_tmp/other"), []byte(line), 0o600))
	w.ask(w.clusterDSN("regent_import"), fmt.Sprintf("ALTER SUBSCRIPTION %s CONNECTION 'host=127.0.0.1 port=%d user=app dbname=%s "+
		"passfile=pg_stat_tmp/other'", w.SQL(w.Leader, "SELECT quote_ident(subname) FROM pg_subscription"), w.port, w.database))
	w.app("ALTER TABLE t ADD note text; INSERT INTO t VALUES (1, '" + secret + "')")
	began := time.Now()
	w.shown(append(lag, "WARNING [import-stalled]", `data-code="import-stalled"`, `{scope="demo",name="`+w.member.Name()+`",code="import-stalled"`,
		"a change of the source's schema")...)
	if took := time.Since(began); took > 45*time.Second && testset.Timed() {
		t.Errorf("the stall was shown after %s", took)
	}
	if out, err := w.Try(w.member, "doctor"); err == nil || !strings.Contains(out, "An import has stalled") {
		t.Errorf("doctor: %v\n%s", err, out)
	}

	w.Await("the slot is dropped", func() bool {
		_, err := query(w.Ctx, w.sourceAs("postgres", "postgres"), "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
		return err == nil
	})
	w.shown("the source has lost the replication slot")

	w.does("", "--abandon")
	w.Await("the import is forgotten", func() bool { return !strings.Contains(w.shown(), "Import: ") })
}

// pool starts a PgBouncer with its sidecar, and returns the superuser's way to the database through it.
func (w *world) pool() (dsn string) {
	dir, port := pgtest.SocketDir(w.T), pgtest.FreePort(w.T)
	for name, text := range map[string]string{
		"databases.ini": "", "users": fmt.Sprintf("%q %q\n", "postgres", w.Password()),
		"pgbouncer.ini": fmt.Sprintf("[databases]\n%%include databases.ini\n[pgbouncer]\nlisten_port = %d\nunix_socket_dir = %s\n"+
			"auth_type = trust\nauth_file = users\nadmin_users = postgres\npool_mode = transaction\nserver_login_retry = 1\n", port, dir),
		"regent.yml": fmt.Sprintf("scope: demo\nregent:\n  pgbouncer: {file: %s/databases.ini, admin: '%[1]s:%d', username: postgres, "+
			"databases: ['*'], members: ['%s']}\n", dir, port, w.member.RESTURL()),
	} {
		w.Must(os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	for _, cmd := range []*exec.Cmd{
		exec.Command(pgtest.Tool(w.T, "pgbouncer", "/usr/sbin/pgbouncer"), "pgbouncer.ini"),
		exec.Command(pgtest.Binary(w.T, "regent"), "pgbouncer", "regent.yml"),
	} {
		cmd.Dir = dir
		w.Must(cmd.Start())
		w.T.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	}
	return fmt.Sprintf("host=%s port=%d user=postgres dbname=%s", dir, port, w.database)
}

func TestThePoolAnswersAsThePrimaryDoes(t *testing.T) {
	testset.OnlyAll(t)
	w := start(t, pgtest.BinDir(t), sandbox.Options{Nodes: 2}).with(t, "", "CREATE TABLE t (id int PRIMARY KEY)")
	w.app(fmt.Sprintf("ALTER DATABASE %s SET timezone = 'Asia/Tokyo'; ALTER DATABASE %[1]s SET datestyle = 'ISO, DMY'", w.database))
	w.SQL(w.Leader, "CREATE DATABASE "+w.database)
	const date = "SELECT '03/04/2026'::timestamptz"
	pool := w.pool()
	answers := func(want string) {
		w.Eventually("the pool answers "+want, func() error {
			if got, err := query(w.Ctx, pool, date); got != want {
				return fmt.Errorf("it answers %q, %w", got, err)
			}
			return nil
		})
	}
	answers(w.imported(date))
	w.Regent(w.member, "", "edit-config", "--force", "-p", "timezone=America/Lima")
	answers("2026-03-04 00:00:00-05")

	w.does("")
	early, err := pgconn.Connect(w.Ctx, pool)
	w.Must(err)
	defer early.Close(w.Ctx)
	if out := w.does("Point the application", "--cut-over"); strings.Contains(out, "PgBouncer") {
		t.Error(out)
	}
	w.equal("the first answer", w.ask(pool, date), "2026-04-03 00:00:00+09")
	if early.Exec(w.Ctx, date).Close() == nil {
		t.Error("a client from before the cut-over goes on with the former settings")
	}
	w.imported("ALTER ROLE postgres IN DATABASE " + w.database + " SET timezone = 'Asia/Dubai'")
	answers("2026-04-03 00:00:00+04")
}
