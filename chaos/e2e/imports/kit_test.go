package imports

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) {
	pgtest.Main(m, append(testcluster.Former(), "./cmd/regent", "./cmd/regent-keeper")...)
}

// password is that of app on the source. It needs quoting everywhere. Tests look for secret, which no quoting changes.
const (
	secret   = "Hush7349"
	password = secret + `'s \ "x`
)

// world is a cluster and a source. The role app owns the source's databases, and may replicate. Only the cluster has heir.
type world struct {
	testcluster.Kit
	port      int
	sourceLog string
	// database is the name on both sides, and member is where the command runs.
	database string
	member   *sandbox.Node
	// user is the command's on the source, if it is not app.
	user string
}

// start runs a source with the binaries in sourceBin, and a cluster.
func start(tb testing.TB, sourceBin string, o sandbox.Options) *world {
	tb.Helper()
	o.TTL, o.LoopWait, o.RetryTimeout = 10*time.Second, time.Second, 3*time.Second
	ctx, cancel := context.WithTimeout(tb.Context(), 20*time.Minute)
	tb.Cleanup(cancel)
	w := &world{Cluster: testcluster.New(tb, o), T: tb, Ctx: ctx, Timeout: 2 * time.Minute}
	w.Must(w.PowerOn())
	w.startSource(sourceBin)
	w.member = w.Whole()
	w.SQL(w.Leader, "CREATE ROLE app LOGIN PASSWORD '"+w.Password()+"'; CREATE ROLE reader; CREATE ROLE heir")
	return w
}

func (w *world) startSource(bin string, settings ...string) {
	w.T.Helper()
	dir := pgtest.EmptyDataDir(w.T)
	w.port, w.sourceLog = pgtest.FreePort(w.T), filepath.Join(dir, "log")
	w.run(filepath.Join(bin, "initdb"), "-D", dir, "-U", "postgres", "--no-sync", "-E", "UTF8", "--locale=C", "-A", "trust")
	const rules = "host all postgres 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 md5\n"
	w.Must(os.WriteFile(filepath.Join(dir, "pg_hba.conf"), []byte(rules), 0o600))
	w.run(filepath.Join(bin, "pg_ctl"), "start", "-D", dir, "-l", w.sourceLog, "-o", fmt.Sprintf("-p %d -c wal_level=logical "+
		"-c listen_addresses=127.0.0.1 -c unix_socket_directories= -c fsync=off -c max_prepared_transactions=2 "+
		"-c dynamic_shared_memory_type=mmap %s", w.port, strings.Join(settings, " ")))
	w.T.Cleanup(func() { _ = exec.Command(filepath.Join(bin, "pg_ctl"), "stop", "-D", dir, "-m", "immediate").Run() }) // or it is killed
	login := " LOGIN PASSWORD '" + strings.ReplaceAll(password, "'", "''") + "';"
	w.ask(w.sourceAs("postgres", "postgres"), "CREATE ROLE app REPLICATION"+login+"CREATE ROLE reader"+login)
}

func (w *world) run(program string, args ...string) {
	w.T.Helper()
	if out, err := exec.CommandContext(w.Ctx, program, args...).CombinedOutput(); err != nil {
		w.T.Fatalf("%s: %v\n%s", program, err, out)
	}
}

// from returns the world for a test with another source, whose server has the options.
func (w *world) from(tb testing.TB, bin string, options ...string) *world {
	tb.Helper()
	other := *w
	other.T = tb
	other.startSource(bin, options...)
	return &other
}

// with returns the world for a test with a new database on the source, in which app has run the statements. What is left of its
// import is abandoned at the end.
func (w *world) with(tb testing.TB, options, statements string) *world {
	tb.Helper()
	sub := *w
	sub.T, sub.database = tb, "shop"+w.ask(w.sourceAs("postgres", "postgres"), "SELECT count(*) FROM pg_database")
	sub.ask(sub.sourceAs("postgres", "postgres"), "CREATE DATABASE "+sub.database+" OWNER app TEMPLATE template0 "+options)
	sub.app(statements)
	tb.Cleanup(func() {
		if tb.Failed() {
			_, _ = sub.try("--abandon") // for the sake of the next test
		}
	})
	return &sub
}

func (w *world) sourceAs(user, database string) string {
	return fmt.Sprintf("host=127.0.0.1 port=%d user=%s dbname=%s password='%s'", w.port, user, database,
		strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(password))
}

func (w *world) clusterDSN(database string) string {
	port, _, _ := w.Leader.Ports()
	return fmt.Sprintf("host=127.0.0.1 port=%d user=postgres dbname=%s password='%s'", port, database, w.Password())
}

// query returns the rows of all statements, a line each, with | between the values.
func query(ctx context.Context, dsn, sql string) (string, error) {
	c, err := pgconn.Connect(ctx, dsn)
	if err != nil {
		return "", err
	}
	defer func() { _ = c.Close(ctx) }()
	results, err := c.Exec(ctx, sql).ReadAll()
	var lines []string
	for _, r := range results {
		for _, row := range r.Rows {
			var values []string
			for _, v := range row {
				values = append(values, string(v))
			}
			lines = append(lines, strings.Join(values, "|"))
		}
	}
	return strings.Join(lines, "\n"), err
}

func (w *world) ask(dsn, sql string) string {
	w.T.Helper()
	text, err := query(w.Ctx, dsn, sql)
	if err != nil {
		w.T.Fatalf("%.200s: %v", sql, err)
	}
	return text
}

// app and admin run statements on the source, as its owner and as its superuser. imported runs them in the new database.
func (w *world) app(sql string) string {
	w.T.Helper()
	return w.ask(w.sourceAs("app", w.database), sql)
}
func (w *world) admin(sql string) string {
	w.T.Helper()
	return w.ask(w.sourceAs("postgres", w.database), sql)
}
func (w *world) imported(sql string) string {
	w.T.Helper()
	return w.ask(w.clusterDSN(w.database), sql)
}

// session runs statements in a session that stays open.
func (w *world) session(dsn, sql string) (end func()) {
	w.T.Helper()
	c, err := pgconn.Connect(w.Ctx, dsn)
	w.Must(err)
	end = func() { _ = c.Close(context.Background()) }
	w.T.Cleanup(end)
	w.Must(c.Exec(w.Ctx, sql).Close())
	return end
}

func (w *world) equal(what, got, want string) {
	w.T.Helper()
	if got != want {
		w.T.Errorf("%s:\n%s\nwant:\n%s", what, got, want)
	}
}

func (w *world) command(flags ...string) *exec.Cmd {
	uri := fmt.Sprintf("postgresql://%s@127.0.0.1:%d/%s", cmp.Or(w.user, "app"), w.port, w.database)
	cmd := exec.CommandContext(w.Ctx, pgtest.Binary(w.T, "regent"), append([]string{"import", uri, "--force"}, flags...)...)
	// With the file in its command line, it would count as a process of the node, and be killed with that.
	cmd.Env = append(os.Environ(), "PGPASSWORD="+password, "PATRONICTL_CONFIG_FILE="+w.member.ConfigFile())
	return cmd
}

func (w *world) try(flags ...string) (string, error) {
	out, err := w.command(flags...).CombinedOutput()
	if strings.Contains(string(out), secret) {
		w.T.Errorf("the output has the password:\n%s", out)
	}
	return w.Printed(out), err
}

// does runs the command, which must succeed and print want.
func (w *world) does(want string, flags ...string) string {
	w.T.Helper()
	out, err := w.try(flags...)
	if err != nil || !strings.Contains(out, want) {
		w.T.Fatalf("import %v: %v; want %q in:\n%s", flags, err, want, out)
	}
	return out
}

// refuses runs the command, which must fail and print want.
func (w *world) refuses(want string, flags ...string) string {
	w.T.Helper()
	out, err := w.try(flags...)
	if err == nil || !strings.Contains(out, want) {
		w.T.Fatalf("import %v: %v; want a failure with %q in:\n%s", flags, err, want, out)
	}
	return out
}

// running is a command in the background.
type running struct {
	*world
	cmd *exec.Cmd
	log string
}

func (w *world) begin(flags ...string) running {
	w.T.Helper()
	return w.background(w.command(flags...))
}

func (w *world) background(cmd *exec.Cmd) running {
	w.T.Helper()
	r := running{w, cmd, filepath.Join(w.T.TempDir(), "output")}
	f, err := os.Create(r.log)
	w.Must(err)
	r.cmd.Stdout, r.cmd.Stderr = f, f
	w.Must(r.cmd.Start(), f.Close())
	w.T.Cleanup(func() {
		_, _ = r.cmd.Process.Kill(), r.cmd.Wait() // it has usually ended
		if w.T.Failed() {
			w.T.Logf("%v:\n%s", cmd.Args[1:], w.Read(r.log))
		}
	})
	return r
}

func (r running) prints(text string) {
	r.T.Helper()
	r.Await("the command prints "+text, func() bool { return strings.Contains(r.Read(r.log), text) })
}

func (r running) ends(succeeds bool, text string) {
	r.T.Helper()
	if err := r.cmd.Wait(); (err == nil) != succeeds || !strings.Contains(r.Read(r.log), text) {
		r.T.Fatalf("the command has ended with %v; want %q", err, text)
	}
}

// onSource waits until the source's superuser gets true.
func (w *world) onSource(sql string) {
	w.T.Helper()
	w.Await(sql, func() bool { return w.ask(w.sourceAs("postgres", "postgres"), sql) == "t" })
}

func (w *world) limitIs(limit int) string {
	return fmt.Sprintf("SELECT datconnlimit = %d FROM pg_database WHERE datname = '%s'", limit, w.database)
}

// checksums has a line for each table and sequence.
func (w *world) checksums(dsn string) string {
	w.T.Helper()
	return w.ask(dsn, "SET TimeZone = GMT;"+w.ask(dsn, `SELECT format(CASE relkind
		  WHEN 'S' THEN 'SELECT %L, last_value, is_called FROM %1$s;'
		  ELSE 'SELECT %L, count(*), sum(hashtext(to_jsonb(r)::text)) FROM ONLY %1$s AS r;' END, c.oid::regclass)
		FROM pg_class c WHERE relkind IN ('r', 'S') AND c.oid >= 16384 ORDER BY c.oid::regclass::text COLLATE "C"`))
}

// moved checks the state after a cut-over.
func (w *world) moved() {
	w.T.Helper()
	w.equal("the checksums", w.checksums(w.clusterDSN(w.database)), w.checksums(w.sourceAs("postgres", w.database)))
	if _, err := query(w.Ctx, w.sourceAs("app", w.database), "SELECT"); err == nil {
		w.T.Error("the owner can still connect to the source")
	}
	w.nothingLeft()
}

// nothingLeft checks that neither side has anything of an import.
func (w *world) nothingLeft() {
	w.T.Helper()
	w.equal("on the source", w.admin("SELECT slot_name FROM pg_replication_slots; SELECT pubname FROM pg_publication"), "")
	w.equal("in the cluster", w.ask(w.clusterDSN("postgres"), `SELECT datname FROM pg_database
		WHERE datname || coalesce(shobj_description(oid, 'pg_database'), '') ~ 'regent.import';
		SELECT subname FROM pg_subscription; SELECT roname FROM pg_replication_origin`), "")
}

// writer runs a transaction on the source again and again, and reconnects after an error, as a pool does.
type writer struct {
	commits, failures atomic.Int64
	stop              func()
}

func (w *world) write(sql string) *writer {
	ctx, cancel := context.WithCancel(w.Ctx)
	var done sync.WaitGroup
	wr := &writer{stop: func() { cancel(); done.Wait() }}
	w.T.Cleanup(wr.stop)
	done.Go(func() {
		for ctx.Err() == nil {
			c, err := pgconn.Connect(ctx, w.sourceAs("app", w.database))
			for err == nil {
				if err = c.Exec(ctx, sql).Close(); err == nil {
					wr.commits.Add(1)
					err = sandbox.Pause(ctx, 5*time.Millisecond)
				}
			}
			if c != nil {
				_ = c.Close(context.Background())
			}
			if sandbox.Pause(ctx, 5*time.Millisecond) == nil {
				wr.failures.Add(1)
			}
		}
	})
	w.Await("the writer commits", func() bool { return wr.commits.Load() > 0 })
	return wr
}
