package cli

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// longLease has timings under which a busy host causes no failover.
var longLease = sandbox.Options{TTL: 20 * time.Second, LoopWait: time.Second, RetryTimeout: 5 * time.Second}

// bouncer is a PgBouncer in front of the cluster.
type bouncer struct {
	*live
	dir, password    string
	port             int
	process, sidecar *exec.Cmd
}

func (l *live) newBouncer() *bouncer {
	cfg, err := pgconn.ParseConfig(l.DSN())
	l.Must(err)
	b := &bouncer{live: l, dir: pgtest.SocketDir(l.T), port: pgtest.FreePort(l.T), password: cfg.Password}
	b.write("databases.ini", "")
	// Use the SCRAM secret, as the manual does. With a plain password, PgBouncer derives the keys at each server login and
	// blocks all clients meanwhile.
	secret, err := l.Leader.Ask(l.Ctx, "SELECT rolpassword FROM pg_authid WHERE rolname = 'postgres'")
	l.Must(err)
	b.write("users", fmt.Sprintf("%q %q\n", "postgres", secret))
	b.write("pgbouncer.ini", fmt.Sprintf(`[databases]
%%include %[1]s/databases.ini
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %[2]d
unix_socket_dir = %[1]s
auth_type = scram-sha-256
auth_file = %[1]s/users
admin_users = postgres
pool_mode = transaction
server_login_retry = 1
log_connections = 0
log_disconnections = 0
`, b.dir, b.port))
	l.T.Cleanup(func() {
		pgtest.KillIn(l.T, b.dir) // the sidecars' watchdog processes
		if log, err := os.ReadFile(filepath.Join(b.dir, "log")); err == nil && l.T.Failed() {
			l.T.Logf("PgBouncer and its steward:\n%s", log[max(0, len(log)-6000):])
		}
	})
	b.start()
	return b
}

func (b *bouncer) write(name, text string) {
	b.Must(os.WriteFile(filepath.Join(b.dir, name), []byte(text), 0o600))
}

func (b *bouncer) spawn(program string, args ...string) *exec.Cmd {
	log, err := os.OpenFile(filepath.Join(b.dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	b.Must(err)
	defer log.Close()
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stderr = b.dir, log
	b.Must(cmd.Start())
	b.T.Cleanup(func() { slay(cmd) })
	return cmd
}

// slay kills a process that may already have exited.
func slay(cmd *exec.Cmd) {
	_ = cmd.Process.Signal(syscall.SIGKILL)
	_ = cmd.Wait()
}

func (b *bouncer) start() {
	b.process = b.spawn(pgtest.Tool(b.T, "pgbouncer", "/usr/sbin/pgbouncer"), "pgbouncer.ini")
}

// section returns the start of a file's regent section.
func (b *bouncer) section(more string) string {
	return fmt.Sprintf("regent:\n  pgbouncer: {file: %s/databases.ini, %s}\n", b.dir, more)
}

// attend runs `regent pgbouncer` with the address of one member.
func (b *bouncer) attend(timeouts string) {
	b.write("regent.yml", "scope: demo\n"+b.section(fmt.Sprintf(
		`admin: "%s:%d", databases: [postgres, other-one = dbname=postgres], members: ["%s"], %s`, b.dir, b.port, b.replica().
			RESTURL(), timeouts)))
	b.sidecar = b.spawn(pgtest.Binary(b.T, "regent"), "pgbouncer", "regent.yml")
}

// known waits until the primary reports the pooler in that state.
func (b *bouncer) known(as string) {
	b.T.Helper()
	b.Await("the primary knows the pooler as "+as, func() bool {
		poolers, _ := own(b.member(b.Leader), "poolers").(map[string]any)
		for name, state := range poolers {
			if strings.HasSuffix(name, ":"+strconv.Itoa(b.port)) && strings.HasPrefix(fmt.Sprint(state), as) {
				return true
			}
		}
		return false
	})
}

func (b *bouncer) dsn(database string) string {
	return fmt.Sprintf("host=127.0.0.1 port=%d user=postgres password=%s sslmode=disable dbname=%s", b.port, b.password, database)
}

// ask returns the result of one statement on a new connection.
func (b *bouncer) ask(database, sql string) (*pgconn.Result, error) {
	ctx, cancel := context.WithTimeout(b.Ctx, 20*time.Second)
	defer cancel()
	conn, err := pgconn.Connect(ctx, b.dsn(database))
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	results, err := conn.Exec(ctx, sql).ReadAll()
	if err != nil {
		return nil, err
	}
	return results[0], nil
}

func (b *bouncer) tell(database, sql string) *pgconn.Result {
	b.T.Helper()
	r, err := b.ask(database, sql)
	b.Must(err)
	return r
}

func (b *bouncer) paused(database string) bool {
	r := b.tell("pgbouncer", "SHOW DATABASES")
	for _, row := range r.Rows {
		for i, f := range r.FieldDescriptions {
			if string(row[0]) == database && f.Name == "paused" {
				return string(row[i]) == "1"
			}
		}
	}
	b.T.Fatalf("PgBouncer has no database %s", database)
	return false
}

// writable waits until the pooler leads to a primary.
func (b *bouncer) writable() {
	b.T.Helper()
	b.Await("a write through the pooler", func() bool {
		_, err := b.ask("postgres", "SELECT txid_current()")
		return err == nil
	})
}

// linger opens a transaction and leaves it open.
func (b *bouncer) linger() *pgconn.PgConn {
	conn, err := pgconn.Connect(b.Ctx, b.dsn("postgres"))
	b.Must(err)
	b.T.Cleanup(func() { _ = conn.Conn().Close() })
	b.Must(conn.Exec(b.Ctx, "BEGIN; SELECT 1").Close())
	return conn
}

// crowd is a set of clients that write in transactions of three round trips and never retry.
type crowd struct {
	running sync.WaitGroup
	leave   chan struct{}

	mu        sync.Mutex
	committed int
	errors    []error
	longest   time.Duration
}

// join adds clients, each of which begins up to fifty transactions a second.
func (c *crowd) join(ctx context.Context, dsn string, clients int) {
	for range clients {
		c.running.Go(func() {
			var conn *pgconn.PgConn
			for pace := time.Tick(20 * time.Millisecond); ctx.Err() == nil; {
				var err error
				if conn == nil {
					conn, err = pgconn.Connect(ctx, dsn)
				}
				began := time.Now()
				for _, sql := range []string{"BEGIN", "INSERT INTO orders DEFAULT VALUES", "COMMIT"} {
					if err == nil {
						err = conn.Exec(ctx, sql).Close()
					}
				}
				c.note(time.Since(began), err)
				leaves := false
				select {
				case <-c.leave:
					leaves = true
				case <-pace:
				}
				if conn != nil && (err != nil || leaves) {
					_, conn = conn.Close(ctx), nil
				}
				if leaves {
					return
				}
			}
		})
	}
}

func (c *crowd) note(took time.Duration, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.longest = max(c.longest, took)
	if err != nil {
		c.errors = append(c.errors, err)
	} else {
		c.committed++
	}
}

// goesOn waits for more transactions, and returns the longest transaction time since the previous call.
func (c *crowd) goesOn(l *live) (longest time.Duration) {
	l.T.Helper()
	from := -1
	l.Await("clients write", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		if from < 0 {
			from = c.committed
		}
		longest, c.longest = max(longest, c.longest), 0
		return c.committed >= from+200
	})
	return longest
}
