package activity

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/pgclient"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

type server struct {
	*testing.T
	socket string
	admin  *pgconn.PgConn
}

func start(t *testing.T) *server {
	s, data := &server{T: t, socket: pgtest.SocketDir(t)}, pgtest.DataDir(t)
	control := func(args ...string) {
		cmd := exec.Command(filepath.Join(pgtest.BinDir(t), "pg_ctl"), append(args, "-D", data, "-l", filepath.Join(s.socket, "log"))...)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	control("start", "-o", "-h '' -p 5432 -N 23 -c max_prepared_transactions=5 -c deadlock_timeout=1h -k "+s.socket)
	t.Cleanup(func() { control("stop", "-m", "immediate") })
	s.admin = s.login("postgres", "Patroni restapi")
	s.run(s.admin, "CREATE ROLE shop LOGIN; CREATE TABLE a AS SELECT 1 AS id; CREATE TABLE b (); GRANT ALL ON a, b TO shop")
	return s
}

func (s *server) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *server) config(user, application string) *pgconn.Config {
	s.Helper()
	cfg, err := pgclient.Params{"host": s.socket, "port": "5432", "dbname": "postgres", "user": user, "application_name": application}.Config()
	s.must(err)
	return cfg
}

func (s *server) login(user, application string) *pgconn.PgConn {
	s.Helper()
	conn, err := pgclient.ConnectPastLimit(s.Context(), s.config(user, application))
	s.must(err)
	s.Cleanup(func() { _ = conn.Conn().Close() })
	return conn
}

func (s *server) run(conn *pgconn.PgConn, sql string) (value string) {
	s.Helper()
	results, err := conn.Exec(s.Context(), sql).ReadAll()
	s.must(err)
	if rows := results[len(results)-1].Rows; len(rows) > 0 {
		value = string(rows[0][0])
	}
	return value
}

// begin starts the statements in a new session, and returns when they have ended or wait for a lock.
func (s *server) begin(application, sql string) (pid int) {
	conn, done := s.login("shop", application), make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() { _, _ = conn.Exec(s.Context(), sql).ReadAll(); close(done) })
	s.Cleanup(running.Wait)
	for s.run(s.admin, fmt.Sprintf("SELECT count(*) FROM pg_locks WHERE NOT granted AND pid = %d", conn.PID())) == "0" {
		select {
		case <-done:
			return int(conn.PID())
		case <-time.After(time.Millisecond):
		}
	}
	return int(conn.PID())
}

// top returns the screen once its likeliest cause has that code.
func (s *server) top(code health.Code) Summary {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), time.Minute)
	defer cancel()
	for top, tick := new(Top), time.Tick(50*time.Millisecond); ; <-tick {
		sample, err := Read(ctx, s.admin, true)
		s.must(err)
		top.Add(sample)
		if summary := top.Summary("pg1", events.Ages{}); summary.Causes[0].Code == code {
			return summary
		}
	}
}

// obey runs the advised SQL as a shell would pass it on.
func (s *server) obey(c Cause) string {
	s.Helper()
	sql, err := exec.Command("bash", "-c", `printf %s "`+c.SQL+`"`).Output()
	s.must(err)
	return s.run(s.admin, string(sql))
}

func (s *server) says(text string, words ...string) {
	s.Helper()
	for _, w := range words {
		if !strings.Contains(text, w) {
			s.Errorf("%q lacks %q", text, w)
		}
	}
}

func TestAForgottenTransactionIsNamedAndEnded(t *testing.T) {
	s := start(t)
	forgotten := s.begin("psql", "BEGIN; SELECT 'private' FROM a")
	s.begin("report", "BEGIN; SELECT 'private' FROM a")
	migration := s.begin("migrate", "BEGIN; LOCK a; COMMIT")
	for i := range 3 {
		s.begin("web", fmt.Sprintf("INSERT INTO a VALUES (%d) -- private", i))
	}
	summary := s.top(health.LockQueue)
	q, c := summary.Queues[0], summary.Causes[0]
	if q.PID != forgotten || len(q.Others) != 1 || q.Blocks[0].PID != migration || len(q.Blocks[0].Blocks) != 3 {
		t.Errorf("the tree: %+v", q)
	}
	s.says(c.Sentence, "4 sessions wait", fmt.Sprintf(`process %d (role "shop", application "psql"), which is idle`, forgotten), "and by 1 more")
	if got := summary.Costly[0]; got.Statement != "INSERT INTO a VALUES (?) -- private" || got.Wait != "Lock:relation" || got.Sessions != 3 {
		t.Errorf("the costliest: %+v", got)
	}
	sample, err := Read(t.Context(), s.admin, false)
	if text, _ := json.Marshal(sample); err != nil || strings.Contains(string(text), "private") {
		t.Errorf("the agent reads statements: %v: %s", err, text)
	}
	s.obey(c)
	if left := s.top(""); len(left.Queues) > 0 {
		t.Errorf("left: %+v", left.Queues)
	}
}

func TestAWorkingHolderIsSparedIfAMigrationHoldsTheOthersUp(t *testing.T) {
	s := start(t)
	dump := s.login("shop", "pg_dump")
	s.run(dump, "BEGIN; TABLE a")
	dump.Exec(t.Context(), "SELECT pg_sleep(600)")
	s.begin("migrate", "BEGIN; LOCK a; COMMIT")
	s.begin("web", "TABLE a")
	c := s.top(health.LockQueue).Causes[0]
	s.says(c.Sentence, `"pg_dump"), which is busy`, `application "migrate") asks for a stronger lock`)
	s.obey(c)
	s.awaitNone("count(*) FROM pg_locks WHERE NOT granted")
	s.says(s.run(s.admin, "SELECT string_agg(application_name, ' ') FROM pg_stat_activity WHERE state = 'active'"), "pg_dump")
}

func TestTheCommandSparesALaterTransactionOfTheSameProcess(t *testing.T) {
	s := start(t)
	pooled := s.login("shop", "pool")
	s.run(pooled, "BEGIN; UPDATE a SET id = 2")
	s.begin("web", "UPDATE a SET id = 3")
	c := s.top(health.LockQueue).Causes[0]
	s.run(pooled, "COMMIT")
	s.run(pooled, "BEGIN")
	if ended := s.obey(c); ended != "" {
		t.Errorf("%s has ended %s", c.SQL, ended)
	}
}

func TestASessionsLockIsEndedOnlyWhileItHoldsOthersUp(t *testing.T) {
	s := start(t)
	pooled, inTransaction := s.login("shop", "pool"), s.login("shop", "pool")
	s.run(pooled, "SELECT pg_advisory_lock_shared(1)")
	s.run(inTransaction, "BEGIN; SELECT pg_advisory_xact_lock_shared(1)")
	for range fewByDesign + 1 {
		s.begin("web", "SELECT pg_advisory_xact_lock(1)")
	}
	c := s.top(health.LockQueue).Causes[0]
	s.run(inTransaction, "COMMIT")
	s.run(inTransaction, "BEGIN")
	if ended := s.obey(c); ended != fmt.Sprint(pooled.PID()) {
		t.Errorf("%s has ended %q", c.SQL, ended)
	}
	s.run(inTransaction, "COMMIT; SELECT pg_advisory_lock(2)")
	for range fewByDesign + 1 {
		s.begin("web", "SELECT pg_advisory_xact_lock(2)")
	}
	c = s.top(health.LockQueue).Causes[0]
	s.run(inTransaction, "SELECT pg_advisory_unlock(2), pg_advisory_lock(3)")
	if ended := s.obey(c); ended != "" {
		t.Errorf("%s has ended %s", c.SQL, ended)
	}
}

func TestTheLastWALSenderIsLeftToAStandby(t *testing.T) {
	s := start(t)
	in := 1
	for ; in < 100; in++ {
		conn, err := pgclient.ConnectPastLimit(t.Context(), s.config("postgres", "psql"))
		if err != nil {
			s.says(err.Error(), "too many clients")
			break
		}
		t.Cleanup(func() { _ = conn.Conn().Close() })
	}
	if senders := s.run(s.admin, "SHOW max_wal_senders"); fmt.Sprint(in-23+1) != senders {
		t.Errorf("%d sessions got in, with 23 connections and %s senders", in, senders)
	}
}

func TestUsersTextStaysTextInTheCommand(t *testing.T) {
	s := start(t)
	const name = "it's $(exit 1) `x` \"!\\ \x1b[2J\n é😀"
	s.begin("xa", "BEGIN; LOCK b IN ACCESS SHARE MODE; PREPARE TRANSACTION 'harmless'")
	s.begin("xa", "BEGIN; LOCK b IN SHARE MODE; PREPARE TRANSACTION $q$"+name+"$q$")
	s.begin("web", "BEGIN; LOCK b IN ROW EXCLUSIVE MODE; COMMIT")
	c := s.top(health.LockQueue).Causes[0]
	s.says(c.Sentence, "the prepared transaction", `role "shop"`)
	s.obey(c)
	if left := s.run(s.admin, "SELECT string_agg(gid, ' ') FROM pg_prepared_xacts"); left != "harmless" || c.Database != "postgres" {
		t.Errorf("after %+v there is %q", c, left)
	}

	for s.run(s.admin, "SELECT count(client_port) FROM pg_stat_activity") != "23" {
		s.login("postgres", "it's $HOME")
	}
	s.admin = s.login("postgres", "regent top") // past the limit
	c = s.top(health.ConnectionsNearLimit).Causes[0]
	s.says(c.Sentence, "20 ordinary and 3 reserved connections", `19 are idle, of the role "postgres" and the application "it's $HOME"`)
	s.obey(c)
	s.top("")
}

func TestOnlyWhatHoldsVacuumBackIsEndedAfterHours(t *testing.T) {
	s := start(t)
	s.begin("harmless", "BEGIN; TABLE a")
	s.begin("writer", "BEGIN; UPDATE a SET id = 2")
	s.begin("reader", "BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE a")
	s.begin("xa", "BEGIN; INSERT INTO b DEFAULT VALUES; PREPARE TRANSACTION 'old'")
	for _, culprit := range []string{`"writer"`, `"reader"`, "the prepared transaction"} {
		sample, err := Read(t.Context(), s.admin, true)
		s.must(err)
		for _, one := range sample.Sessions {
			one.Open += 3 * 3600
		}
		var top Top
		top.Add(sample)
		c := top.Summary("pg1", events.Ages{}).Causes[0]
		s.says(c.Sentence, "holds vacuum back", culprit)
		s.obey(c)
		s.awaitNone("count(*) FROM pg_stat_activity WHERE application_name = '" + strings.Trim(culprit, `"`) + "'")
	}
	s.awaitNone("count(*) FROM pg_prepared_xacts")
}

func TestARoleAtItsOwnLimitIsNamed(t *testing.T) {
	s := start(t)
	s.run(s.admin, "ALTER ROLE shop CONNECTION LIMIT 2")
	s.begin("web", "")
	s.begin("web", "")
	c := s.top("").Causes[0]
	s.says(c.Sentence, `role "shop" has reached its CONNECTION LIMIT of 2`)
	s.obey(c)
	s.awaitNone("count(*) FROM pg_stat_activity WHERE usename = 'shop'")
}

// PostgreSQL is the judge of who blocks whom.
func TestEachBlockerIsOneOfPostgreSQLs(t *testing.T) {
	s, random := start(t), rand.New(rand.NewPCG(1, 2))
	modes := []string{
		"ACCESS SHARE", "ROW SHARE", "ROW EXCLUSIVE", "SHARE UPDATE EXCLUSIVE", "SHARE", "SHARE ROW EXCLUSIVE", "EXCLUSIVE", "ACCESS EXCLUSIVE",
	}
	for range 12 {
		for range 12 {
			lock := fmt.Sprintf("BEGIN; LOCK %c IN %s MODE;", "ab"[random.IntN(2)], modes[random.IntN(1+random.IntN(8))])
			then := []string{"", "", "UPDATE a SET id = 1", "SELECT pg_advisory_xact_lock(1)", "LOCK b IN " + modes[random.IntN(8)] + " MODE"}
			s.begin("random", lock+then[random.IntN(len(then))])
		}
		s.awaitNone("count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query_start > now() - interval '0.1 s'")
		sample, err := Read(t.Context(), s.admin, false)
		s.must(err)
		for _, one := range sample.Sessions {
			var want []int
			s.must(json.Unmarshal([]byte(s.run(s.admin, fmt.Sprintf("SELECT to_json(pg_blocking_pids(%d))", one.PID))), &want))
			if (len(want) == 0) != (len(one.blockers) == 0) || slices.ContainsFunc(one.blockers, func(b *Session) bool {
				return !slices.Contains(want, b.PID)
			}) {
				t.Errorf("%d is blocked by %v, and not by %v", one.PID, want, one.blockers)
			}
		}
		s.awaitNone("count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE application_name = 'random'")
	}
}

func (s *server) awaitNone(count string) {
	for tick := time.Tick(10 * time.Millisecond); s.run(s.admin, "SELECT "+count) != "0"; {
		<-tick
	}
}
