package pooler

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/proxy/link"
)

// bench is a sidecar, its log, and a directory for PgBouncers.
type bench struct {
	*testing.T
	dir     string
	port    int
	log     bytes.Buffer
	onLogin func()
}

var (
	first  = &link.Notice{Name: "a", Host: "127.0.0.1", Port: 1}
	second = &link.Notice{Name: "b", Host: "127.0.0.1", Port: 2}
)

func newBench(t *testing.T) *bench {
	dir, err := os.MkdirTemp("", "pooler") // short, for sockets, and open to PgBouncer's user
	b := &bench{T: t, dir: dir}
	b.must(err)
	t.Cleanup(func() { b.must(os.RemoveAll(dir)) })
	b.must(errors.Join(os.Chmod(dir, 0o755), Prepare(b.file())))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	b.must(err)
	b.port = l.Addr().(*net.TCPAddr).Port
	b.must(l.Close())
	return b
}

func (b *bench) must(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func (b *bench) file() string { return filepath.Join(b.dir, "databases.ini") }

// sidecar returns a sidecar for the first of the consoles.
func (b *bench) sidecar(database string, consoles ...string) *sidecar {
	o := Options{Log: slog.New(slog.NewTextHandler(&b.log, nil)), Guard: func() *exec.Cmd { return exec.Command("echo") },
		PgBouncer: config.PgBouncer{
			Username: "admin", File: b.file(), Databases: []config.PooledDatabase{{Name: database}}, DrainTimeout: 5 * time.Second,
			PauseTimeout: time.Minute,
		}}
	for _, host := range consoles {
		o.Admin = append(o.Admin, config.Address{Host: host, Port: b.port})
	}
	s := newSidecar(o, o.Admin[0])
	b.Cleanup(s.console.close)
	return s
}

// configure writes the file of the PgBouncer with that socket directory, with lines before and after the databases.
func (b *bench) configure(sockets, before, after string) {
	b.must(os.WriteFile(sockets+"/users", []byte(`"admin" ""`+"\n"), 0o644))
	b.must(os.WriteFile(sockets+"/pgbouncer.ini",
		fmt.Appendf(nil, "%s[databases]\n%%include %s\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = %d\n"+
			"so_reuseport = 1\nunix_socket_dir = %s\nauth_type = trust\nauth_file = %[4]s/users\n%[5]sadmin_users = admin\n", before, b.file(),
			b.port, sockets, after), 0o644))
}

// pgbouncer starts the installed one, or that of REGENT_PGBOUNCER, and returns the directory of its socket.
func (b *bench) pgbouncer(name string) string {
	program, err := exec.LookPath(cmp.Or(os.Getenv("REGENT_PGBOUNCER"), "/usr/sbin/pgbouncer"))
	if err != nil && os.Getenv("CI") == "" {
		b.Skip(err)
	}
	b.must(err)
	sockets := filepath.Join(b.dir, name)
	b.must(errors.Join(os.Mkdir(sockets, 0o777), os.Chmod(sockets, 0o777)))
	b.configure(sockets, "", "")
	cmd := exec.Command(program, sockets+"/pgbouncer.ini")
	if os.Geteuid() == 0 { // which PgBouncer refuses
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	}
	b.must(cmd.Start())
	b.Cleanup(func() { dismiss(cmd) })
	c := b.sidecar("app", sockets).console
	defer c.close()
	for tick, end := time.Tick(10*time.Millisecond), time.Now().Add(20*time.Second); ; <-tick {
		if _, err := c.databases(b.Context()); err == nil || time.Now().After(end) {
			b.must(err)
			return sockets
		}
	}
}

func TestProcessesOnOnePortAreAllReachedOrReported(t *testing.T) {
	b := newBench(t)
	one := b.pgbouncer("one")
	if err := b.sidecar("app", "127.0.0.1").reconcile(t.Context(), link.Situation{Leader: first}); err != nil {
		t.Errorf("a process that has the port to itself: %v", err)
	}
	two := b.pgbouncer("two")
	b.log.Reset()
	byPort := b.sidecar("app", "127.0.0.1")
	for _, now := range []link.Situation{{Hold: "1"}, {Leader: second}} {
		if err := byPort.reconcile(t.Context(), now); !errors.Is(err, errSharedPort) || byPort.paused != nil {
			t.Errorf("through the shared port: %v, paused: %v", err, byPort.paused)
		}
	}
	if err := b.sidecar("app", one).reconcile(t.Context(), link.Situation{Leader: second}); err == nil ||
		!strings.Contains(err.Error(), "2 processes listen") {
		t.Errorf("with one of two sockets: %v", err)
	}
	if strings.Contains(b.log.String(), "point to the primary") {
		t.Errorf("the log reports success:\n%s", &b.log)
	}
	for _, s := range []*sidecar{b.sidecar("app", one, two), b.sidecar("app", two, one)} {
		b.must(s.reconcile(t.Context(), link.Situation{Leader: second}))
		b.must(s.verify(t.Context(), second))
	}
}

// A reload can mark connections to a healthy primary as outdated too, so only a change of the primary may lead to a sweep.
func TestAFailoverThatTheSidecarHasMissedIsSwept(t *testing.T) {
	b := newBench(t)
	sockets := b.pgbouncer("one")
	for i, c := range []struct {
		leader          *link.Notice
		database, extra string
		sweeps          bool
	}{
		{first, "app", "", false},
		{first, "app", "pool_size=5", false},
		{first, everyDatabase, "", false},
		{second, everyDatabase, "", true},
		{&link.Notice{Name: "c", Host: "127.0.0.1", Port: 22}, "app", "pool_size=5", true},
		{second, "app", "", true},
	} {
		// The first of the two rewrites the file that they share.
		for _, s := range []*sidecar{b.sidecar(c.database, sockets), b.sidecar(c.database, sockets)} {
			s.Databases[0].Options = c.extra
			b.must(s.reconcile(t.Context(), link.Situation{Leader: c.leader}))
			if sweeps := s.sweepUntil != 0; sweeps != c.sweeps {
				t.Errorf("start %d: a sweep is due: %t", i+1, sweeps)
			}
		}
	}
}

// The former leader's host accepts connections and answers nothing, so a login hangs there when the next leader serves.
func TestThePoolConnectsToANewLeaderWithoutDelay(t *testing.T) {
	b := newBench(t)
	s := b.sidecar("app", b.pgbouncer("one"))
	connected := func(name events.NodeName) *link.Notice {
		l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		b.must(err)
		b.Cleanup(func() { _ = l.Close() })
		leader := &link.Notice{Name: name, Host: "127.0.0.1", Port: l.Addr().(*net.TCPAddr).Port}
		b.must(s.reconcile(t.Context(), link.Situation{Leader: leader}))
		var client sync.WaitGroup
		b.Cleanup(client.Wait)
		client.Go(func() {
			_, _ = pgconn.Connect(t.Context(), fmt.Sprint("host=127.0.0.1 user=admin dbname=app sslmode=disable port=", b.port))
		})
		b.must(l.SetDeadline(time.Now().Add(10 * time.Second))) // server_login_retry is 15 s
		conn, err := l.Accept()
		b.must(err)
		b.Cleanup(func() { _ = conn.Close() })
		return leader
	}
	connected("a")
	next := connected("b")
	s.sweepUntil = 1
	b.must(s.reconcile(t.Context(), link.Situation{Leader: next}))
	if got := s.console.setting(t.Context(), loginRetry); got != "15" {
		t.Errorf("the setting was not put back: %s", got)
	}
}

func TestTheNextSidecarUndoesASweepsSettingEvenWithoutALeader(t *testing.T) {
	b := newBench(t)
	sockets := b.pgbouncer("one")
	for line, want := range map[string]string{"": "15", "server_login_retry = 3\n": "3"} {
		b.configure(sockets, "", line)
		dead := b.sidecar("app", sockets)
		b.must(dead.reconcile(t.Context(), link.Situation{Leader: first}))
		dead.beginSweep(t.Context())
		during, next := dead.console.setting(t.Context(), loginRetry), b.sidecar("app", sockets)
		next.inherit(t.Context())
		if got := next.console.setting(t.Context(), loginRetry); during != shortRetry || got != want {
			t.Errorf("the setting was %s, and is %s instead of %s", during, got, want)
		}
	}
}

// failingReloads stands between sidecar and PgBouncer, and answers RELOAD as 1.25 and later do when the file has an error.
// It returns the directory of its socket.
func (b *bench) failingReloads(sockets string) string {
	name := fmt.Sprintf("/.s.PGSQL.%d", b.port)
	l, err := net.Listen("unix", b.dir+name)
	b.must(err)
	var running sync.WaitGroup
	b.Cleanup(func() { _ = l.Close(); running.Wait() })
	running.Go(func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			server, err := net.Dial("unix", sockets+name)
			if err != nil {
				b.Error(err, client.Close())
				return
			}
			running.Go(func() { _, _ = io.Copy(server, client); _ = server.Close() })
			running.Go(func() {
				defer client.Close()
				from, to := pgproto3.NewFrontend(server, server), pgproto3.NewBackend(client, client)
				for m, err := from.Receive(); err == nil; m, err = from.Receive() {
					if done, ok := m.(*pgproto3.CommandComplete); ok && string(done.CommandTag) == "RELOAD" {
						m = &pgproto3.ErrorResponse{Severity: "ERROR", Code: "F0000", Message: "RELOAD failed, see logs for additional details"}
					}
					to.Send(m)
					_ = to.Flush() // the sidecar may have hung up
				}
			})
		}
	})
	return b.dir
}

func TestPoolsAreResumedWhenAFailedReloadHasPointedThem(t *testing.T) {
	for _, database := range []string{"app", everyDatabase} {
		b := newBench(t)
		sockets := b.pgbouncer("one")
		s := b.sidecar(database, b.failingReloads(sockets))
		b.must(s.reconcile(t.Context(), link.Situation{Leader: first}))

		b.configure(sockets, "", "pool_mod = session\n")
		b.must(s.reconcile(t.Context(), link.Situation{Hold: "1"}))
		if s.paused == nil || s.paused.Until <= mono.Now() {
			t.Fatalf("%s: paused: %v", database, s.paused)
		}
		b.log.Reset()
		if err := s.reconcile(t.Context(), link.Situation{Leader: second}); err != nil || s.paused != nil ||
			!strings.Contains(b.log.String(), "level=WARN") {
			t.Errorf("%s, a typo after the databases: %v, paused: %v\n%s", database, err, s.paused, &b.log)
		}

		b.configure(sockets, "[pgbouncer]\npool_mod = session\n", "")
		if err := s.reconcile(t.Context(), link.Situation{Leader: first}); err == nil || !strings.Contains(err.Error(), "doesn't lead to a") {
			t.Errorf("%s, a typo before the databases: %v", database, err)
		}
	}
}
