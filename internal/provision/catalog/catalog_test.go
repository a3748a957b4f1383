package catalog_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/provision/catalog"
	"github.com/pgregent/regent/internal/provision/plan"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// server has the first application's database and user. Every role but postgres needs its password.
type server struct {
	*testing.T
	data, socket string
	plan         plan.Cluster
	secrets      plan.Secrets
}

func start(t *testing.T) *server {
	s := &server{T: t, data: pgtest.DataDir(t), socket: pgtest.SocketDir(t)}
	s.must(os.WriteFile(filepath.Join(s.data, "pg_hba.conf"), []byte("local all postgres trust\nlocal all all scram-sha-256\n"), 0o600))
	s.control("start")
	t.Cleanup(func() { s.control("stop") })
	s.sql("postgres", "postgres", "SET password_encryption = 'scram-sha-256'; CREATE ROLE shop LOGIN PASSWORD 'of shop'")
	s.sql("postgres", "postgres", "CREATE DATABASE shop OWNER shop")
	s.describe("")
	return s
}

func (s *server) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *server) control(verb string) {
	s.Helper()
	cmd := exec.Command(filepath.Join(pgtest.BinDir(s), "pg_ctl"), verb, "-D", s.data, "-l", "log", "-o", "-h '' -p 5432 -k "+s.socket)
	cmd.Dir = s.socket
	if out, err := cmd.CombinedOutput(); err != nil {
		s.Fatalf("%v\n%s", err, out)
	}
}

func (s *server) login(ctx context.Context, user, database string) (*pgconn.PgConn, error) {
	config, err := pgconn.ParseConfig("port=5432 client_encoding=UTF8 host=" + s.socket)
	s.must(err)
	config.User, config.Password, config.Database = user, "of "+user, database
	return pgconn.ConnectConfig(ctx, config)
}

func (s *server) connect(ctx context.Context, database string) (*pgconn.PgConn, error) {
	return s.login(ctx, "postgres", database)
}

// try returns the last statement's first row.
func (s *server) try(user, database, sql string) (string, error) {
	conn, err := s.login(s.Context(), user, database)
	if err != nil {
		return "", err
	}
	defer conn.Close(s.Context())
	results, err := conn.Exec(s.Context(), sql).ReadAll()
	if err != nil || len(results) == 0 || len(results[len(results)-1].Rows) == 0 {
		return "", err
	}
	return fmt.Sprintf("%s", results[len(results)-1].Rows[0]), nil
}

func (s *server) sql(user, database, sql string) string {
	s.Helper()
	row, err := s.try(user, database, sql)
	s.must(err)
	return row
}

func (s *server) expect(user, database, sql, want string) {
	s.Helper()
	if row, err := s.try(user, database, sql); !strings.Contains(fmt.Sprint(row, err), want) {
		s.Errorf("%s in %s: %s\ngot %s, %v; want %s", user, database, sql, row, err, want)
	}
}

func (s *server) describe(text string) {
	s.Helper()
	s.plan = plan.New("shop", "id")
	s.must(plan.Decode([]byte("hosts: [{name: pg1, address: 10.0.0.11}]\n"+text), &s.plan))
	s.must(s.plan.Check())
	s.secrets.Application, s.secrets.Users = "of shop", map[string]string{}
	for _, name := range s.plan.FurtherUsers() {
		s.secrets.Users[name] = "of " + name
	}
}

func (s *server) compare() catalog.Findings {
	s.Helper()
	f, err := catalog.Compare(s.Context(), s.connect, s.plan, s.secrets)
	s.must(err)
	return f
}

// apply expects exactly the steps that begin with these words.
func (s *server) apply(steps ...string) {
	s.Helper()
	if got := s.compare().Steps; !slices.EqualFunc(got, steps, strings.HasPrefix) {
		s.Fatalf("the steps are\n%s\nand not\n%s", strings.Join(got, "\n"), strings.Join(steps, "\n"))
	}
	s.converge()
}

func (s *server) converge() {
	s.Helper()
	s.must(catalog.Converge(s.Context(), s.connect, s.plan, s.secrets))
	if left := s.compare().Steps; len(left) > 0 {
		s.Fatalf("these steps are left: %q", left)
	}
}

const blog = `
databases: [{name: blog, readers: [stats], extensions: [earthdistance]}]
users: [{name: blog, connection_limit: 7, settings: {search_path: '"$user", public, later', TimeZone: JST-9, app.token: hush}}]`

func TestAnApplicationComesAndGoes(t *testing.T) {
	s := start(t)
	s.apply()
	s.expect("postgres", "postgres", "SELECT to_regrole('regent_plan') IS NULL", "[t]")
	s.describe(blog)
	s.apply("create the user blog", "set search_path", "set timezone", "set app.token of the user blog to ***", "set connection limit",
		"create the user stats", "create the database blog", "create the extension earthdistance", "let stats read")
	s.sql("shop", "shop", "CREATE TABLE orders ()")
	s.sql("blog", "blog", "CREATE SCHEMA later CREATE TABLE posts (id serial); INSERT INTO posts DEFAULT VALUES")
	s.expect("blog", "blog", "SELECT current_setting('timezone'), earth() > 0", "[JST-9 t]")
	s.expect("stats", "blog", "SELECT id, last_value FROM later.posts, later.posts_id_seq", "[1 1]")
	for _, sql := range []string{"DELETE FROM later.posts", "SELECT nextval('later.posts_id_seq')", "CREATE TABLE t ()", "CREATE SCHEMA s"} {
		s.expect("stats", "blog", sql, "permission denied")
	}
	s.expect("stats", "shop", "TABLE orders", "permission denied")
	s.expect("shop", "blog", "", "permission denied for database")
	s.apply()

	s.sql("postgres", "blog", `CREATE TABLE byhand (); CREATE VIEW passwords AS TABLE pg_authid; ALTER ROLE blog SET work_mem = '9MB';
		ALTER ROLE blog CONNECTION LIMIT 1; ALTER ROLE shop NOLOGIN; ALTER ROLE stats PASSWORD 'x' VALID UNTIL '2001-01-01'`)
	s.apply("set connection limit", "let shop log in", "change the password of stats", "let stats log in", "let stats read")
	s.expect("stats", "blog", "SELECT count(*) FROM byhand", "[0]")
	s.expect("stats", "blog", "TABLE passwords", "permission denied")

	s.describe("databases: [{name: blog}]\nusers: [{name: stats}]")
	s.apply("reset app.token", "reset connection limit", "reset search_path", "reset timezone", "stop stats from reading")
	s.expect("postgres", "postgres", "SELECT rolconnlimit, rolconfig FROM pg_roles WHERE rolname = 'blog'", "[-1 {work_mem=9MB}]")
	s.expect("postgres", "postgres", "SELECT count(*) FROM pg_shdepend WHERE refobjid = 'stats'::regrole", "[0]")

	session, err := s.login(t.Context(), "blog", "blog")
	s.must(err)
	s.describe("")
	s.apply("lock out the user blog", "lock out the user stats")
	if _, err := session.Exec(t.Context(), "SELECT pg_sleep(5)").ReadAll(); err == nil {
		t.Error("a former user's session goes on")
	}
	s.expect("blog", "blog", "", "password authentication failed")
	s.expect("postgres", "blog", "SELECT id, earth() > 0, rolcanlogin FROM later.posts, pg_roles WHERE rolname = 'blog'", "[1 t f]")
	s.sql("postgres", "postgres", "ALTER ROLE blog LOGIN")
	s.apply()
}

func TestWhatExistsIsTakenOverOrRefused(t *testing.T) {
	s := start(t)
	s.sql("postgres", "postgres", "CREATE ROLE boss SUPERUSER; CREATE ROLE old LOGIN PASSWORD 'x'; CREATE ROLE pooled LOGIN PASSWORD 'x'")
	s.sql("postgres", "postgres", "CREATE DATABASE old")
	for text, cause := range map[string]string{
		"users: [{name: boss}]":                                 "is a superuser",
		"users: [{name: a, settings: {work_mem: lots}}]":        "invalid value",
		"users: [{name: a, settings: {shared_buffers: 1GB}}]":   "without restarting",
		"databases: [{name: a, extensions: [not_in_the_shop]}]": "lacks the extension not_in_the_shop",
	} {
		s.describe(text)
		if err := catalog.Converge(t.Context(), s.connect, s.plan, s.secrets); !strings.Contains(fmt.Sprint(err), cause) {
			t.Errorf("%s: %v", text, err)
		}
	}
	s.expect("postgres", "postgres", "SELECT to_regrole('a') IS NULL", "[t]")
	s.describe("databases: [{name: a, extensions: [not_in_the_shop]}]")
	if catalog.CheckInstalled(t.Context(), pgtest.BinDir(t), s.plan) == nil {
		t.Error("a host that lacks an extension passes")
	}

	s.sql("postgres", "postgres", "ALTER ROLE old PASSWORD NULL")
	s.describe("databases: [{name: old}]")
	if _, err := catalog.Compare(t.Context(), s.connect, s.plan, s.secrets); err == nil || !strings.Contains(err.Error(), "its `owner`") {
		t.Errorf("a database changes hands by default: %v", err)
	}
	s.describe("databases: [{name: old, owner: old, extensions: [pg_trgm]}, {name: shop, readers: [old]}]\n" +
		"users: [{name: shop, connection_limit: 9}]")
	s.must(catalog.CheckInstalled(t.Context(), pgtest.BinDir(t), s.plan))
	s.secrets.PoolUsers = map[string]string{"pooled": "of pooled", "missing": "x"}
	s.sql("postgres", "postgres", "ALTER ROLE old LOGIN PASSWORD 'in use'")
	if _, err := catalog.Compare(t.Context(), s.connect, s.plan, s.secrets); err == nil || !strings.Contains(err.Error(), "role old exists") {
		t.Errorf("an application is locked out: %v", err)
	}
	s.sql("postgres", "postgres", "SET password_encryption = md5; ALTER ROLE old PASSWORD 'of old'")
	s.apply("take over the existing role old", "set connection limit", "change the password of pooled",
		"make old the owner", "create the extension", "let old read")
	s.sql("pooled", "old", "")
	s.describe("")
	s.secrets.PoolUsers = nil
	s.apply("reset connection limit", "lock out the user old", "stop old from reading")
	s.sql("shop", "shop", "")
	s.sql("pooled", "shop", "")
}

func TestNamesStayTextAndAnOwnerGainsNothing(t *testing.T) {
	const odd = `a'b"; ../%s\ 密`
	s, quoted := start(t), "'"+strings.ReplaceAll(odd, "'", "''")+"'"
	s.describe(fmt.Sprintf("databases: [{name: %[1]s}]\n"+
		"users: [{name: %[1]s, settings: {application_name: '''; --', search_path: ''}}]", quoted))
	s.converge()
	name := `"` + strings.ReplaceAll(odd, `"`, `""`) + `"`
	s.sql(odd, odd, `CREATE TABLE public.`+name+` (); CREATE FUNCTION public.format(text, text, regrole) RETURNS text LANGUAGE sql
		AS $$ SELECT 'ALTER ROLE shop SUPERUSER' $$`)
	for _, setting := range []string{"search_path = public", "role = " + name, "default_transaction_read_only = on", "lock_timeout = 0"} {
		s.sql(odd, "postgres", "ALTER DATABASE "+name+" SET "+setting)
	}
	s.describe(fmt.Sprintf("databases: [{name: %[1]s, readers: [r], extensions: [uuid-ossp]}, {name: shop, readers: [%[1]s]}]", quoted))
	s.converge()
	s.expect("r", odd, "SELECT count(*), (SELECT rolsuper FROM pg_roles WHERE rolname = 'shop') FROM "+name, "[0 f]")
}

func TestARunCanEndAtEachConnection(t *testing.T) {
	s := start(t)
	for n, cut := 0, true; cut; n++ {
		name, left := fmt.Sprint("app", n), n
		s.describe("databases: [{name: " + name + ", readers: [" + name + "_r]}]")
		cut = catalog.Converge(t.Context(), func(ctx context.Context, database string) (*pgconn.PgConn, error) {
			if left--; left < 0 {
				return nil, errors.New("cut")
			}
			return s.connect(ctx, database)
		}, s.plan, s.secrets) != nil
		s.converge()
		s.expect("shop", name, "", "permission denied for database")
		s.expect("postgres", "postgres", "SELECT count(*) FROM pg_roles WHERE rolcanlogin", "[4]")
		// By this an import tells that it may replace the database.
		s.expect(name, name, "SELECT count(*) FROM pg_depend WHERE objid >= 16384 AND refclassid = 'pg_namespace'::regclass", "[0]")
	}
}

func TestALockEndsTheRun(t *testing.T) {
	s := start(t)
	holder, err := s.login(t.Context(), "shop", "shop")
	s.must(err)
	defer holder.Close(t.Context())
	s.sql("shop", "shop", "CREATE TABLE orders ()")
	_, err = holder.Exec(t.Context(), "BEGIN; ALTER TABLE orders ADD note text").ReadAll()
	s.must(err)
	s.describe("databases: [{name: shop, readers: [stats]}]")
	if err := catalog.Converge(t.Context(), s.connect, s.plan, s.secrets); !strings.Contains(fmt.Sprint(err), "lock timeout") {
		t.Fatal(err)
	}
	_, err = holder.Exec(t.Context(), "COMMIT").ReadAll()
	s.must(err)
	s.apply("let stats read")
}

func TestTheOwnersJobsRun(t *testing.T) {
	testset.OnlyAll(t)
	s := start(t)
	s.describe("databases: [{name: blog, readers: [stats], extensions: [pg_cron, pg_stat_statements]}]")
	if err := catalog.CheckInstalled(t.Context(), pgtest.BinDir(t), s.plan); err != nil {
		pgtest.Need(t, err.Error())
	}
	s.converge()
	if f := s.compare(); fmt.Sprint(f.Waiting, f.Libraries) != "[pg_cron pg_stat_statements] []" {
		t.Fatalf("%+v", f)
	}
	conf := "shared_preload_libraries = '" + strings.Join(s.plan.Libraries(), ",") + "'\n"
	for _, v := range s.plan.LibraryParameters(s.plan.Libraries()) {
		conf += v.Name + " = " + v.Text + "\n"
	}
	s.must(os.WriteFile(filepath.Join(s.data, "postgresql.auto.conf"), []byte(conf), 0o600))
	s.control("restart")
	s.apply("create the extension pg_cron", "let blog schedule", "create the extension pg_stat_statements")
	s.expect("stats", "blog", "SELECT cron.schedule('@reboot', 'SELECT')", "permission denied")
	s.sql("blog", "blog", "SELECT cron.schedule('@reboot', 'CREATE TABLE ran ()')") // other schedules take a minute
	s.control("restart")
	tick := time.Tick(50 * time.Millisecond)
	for begun := time.Now(); s.sql("blog", "blog", "SELECT to_regclass('ran')") != "[ran]"; <-tick {
		if time.Since(begun) > 20*time.Second {
			t.Fatal(s.sql("blog", "blog", "TABLE cron.job_run_details"))
		}
	}
	s.describe("databases: [{name: blog, readers: [stats]}]")
	f := s.compare()
	if fmt.Sprint(f.Steps, f.Libraries) != "[] [pg_stat_statements pg_cron]" || f.Parameters.Get(plan.CronDatabase) != "blog" {
		t.Errorf("%+v", f)
	}
}

func TestAClosedWayInIsNamed(t *testing.T) {
	s := start(t)
	s.describe("databases: [{name: blog}, {name: shop}]")
	s.converge()
	if drift := s.compare().Drift; len(drift) > 0 {
		t.Fatal(drift)
	}
	s.sql("postgres", "postgres", "ALTER ROLE blog CONNECTION LIMIT 0; ALTER DATABASE blog CONNECTION LIMIT 0; "+
		"REVOKE CONNECT ON DATABASE blog FROM blog; ALTER DATABASE shop SET synchronous_commit = off; ALTER ROLE shop SUPERUSER")
	if drift := s.compare().Drift; len(drift) != 5 {
		t.Error(drift)
	}
}
