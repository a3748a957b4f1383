package pooler

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/proxy/link"
)

// primary accepts logins, and tells them the time zone. b.onLogin runs before each answer.
func (b *bench) primary(zone *atomic.Value) *link.Notice {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	b.must(err)
	var running sync.WaitGroup
	b.Cleanup(func() { _ = l.Close(); running.Wait() })
	running.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			running.Go(func() {
				defer conn.Close()
				wire := pgproto3.NewBackend(conn, conn)
				if m, _ := wire.ReceiveStartupMessage(); fmt.Sprintf("%T", m) == "*pgproto3.SSLRequest" {
					_, _ = conn.Write([]byte("N"))
					_, _ = wire.ReceiveStartupMessage()
				}
				if b.onLogin != nil {
					b.onLogin()
				}
				wire.Send(&pgproto3.AuthenticationOk{})
				wire.Send(&pgproto3.ParameterStatus{Name: "TimeZone", Value: zone.Load().(string)})
				wire.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
				_ = wire.Flush()
				_, _ = io.Copy(io.Discard, conn)
			})
		}
	})
	return &link.Notice{Name: "a", Host: "127.0.0.1", Port: l.Addr().(*net.TCPAddr).Port}
}

func TestThePoolForgetsItsTimeZoneOnlyWhenThePrimaryHasOtherDefaults(t *testing.T) {
	for _, database := range []string{"app", everyDatabase} {
		var zone atomic.Value
		b := newBench(t)
		leader, sockets := b.primary(&zone), b.pgbouncer("one")
		s := b.sidecar(database, sockets)
		for i, step := range []struct {
			restarts        bool
			defaults, evict string
			zone, clients   string
		}{
			{false, "a", "", "0", "1"},
			{false, "a", "", "0", "2"},
			{false, "", "", "0", "3"},
			{false, "b", "", "3", "4"},
			{false, "b", "other", "4", "5"},
			{true, "b", "", "4", "6"},
			{true, "c", "", "6", "7"},
			{false, "c", "app", "7", "1"},
			{false, "c", "app", "7", "2"},
			{false, "", "", "9", "3"}, // on another timeline
			{false, "", "", "9", "4"},
		} {
			if step.restarts {
				s = b.sidecar(database, sockets)
			}
			leader.Timeline = events.Timeline(1 + i/9)
			zone.Store(fmt.Sprint(i))
			leader.Defaults, leader.Evict = step.defaults, link.Eviction{ID: step.evict, Database: step.evict}
			b.must(s.reconcile(t.Context(), link.Situation{Leader: leader}))
			client, err := pgconn.Connect(t.Context(), fmt.Sprint("host=127.0.0.1 user=admin dbname=app sslmode=disable port=", b.port))
			b.must(err)
			defer client.Close(t.Context())
			pools, err := s.console.run(t.Context(), "SHOW POOLS")
			b.must(err)
			if got := client.ParameterStatus("TimeZone"); got != step.zone || pools[0]["cl_active"] != step.clients {
				t.Errorf("%s, step %d: the time zone of step %s, and the pool %v", database, i, got, pools[0])
			}
		}
	}
}

func TestAPoolWithoutConnectionsForgetsItsTimeZoneToo(t *testing.T) {
	var zone atomic.Value
	b := newBench(t)
	leader, s := b.primary(&zone), b.sidecar(everyDatabase, b.pgbouncer("one"))
	for _, want := range []string{"UTC", "Asia/Tokyo"} {
		zone.Store(want)
		leader.Defaults = want
		b.must(s.reconcile(t.Context(), link.Situation{Leader: leader}))
		client, err := pgconn.Connect(t.Context(), fmt.Sprint("host=127.0.0.1 user=admin dbname=app sslmode=disable port=", b.port))
		b.must(err)
		if got := client.ParameterStatus("TimeZone"); got != want {
			t.Errorf("%s instead of %s", got, want)
		}
		b.must(errors.Join(client.Close(t.Context()), s.kill(t.Context(), []string{"app"})))
		for tick, end := time.Tick(10*time.Millisecond), time.Now().Add(20*time.Second); time.Now().Before(end); <-tick {
			if have, _ := s.console.databases(t.Context()); have["app"] == nil {
				break
			}
		}
	}
}

// After a login that was cut short, PgBouncer turns clients away until another has succeeded, and waits 15 s before it tries.
func TestNoLoginToThePrimaryIsCutShort(t *testing.T) {
	for name, disturb := range map[string]func(*sidecar, link.Notice) error{
		"a reload": func(s *sidecar, leader link.Notice) error {
			s.loaded, s.leader = "", "" // as after SIGHUP
			return s.reconcile(t.Context(), link.Situation{Leader: &leader})
		},
		"other defaults": func(s *sidecar, leader link.Notice) error {
			leader.Defaults = "b"
			return s.reconcile(t.Context(), link.Situation{Leader: &leader})
		},
		"a pause": func(s *sidecar, leader link.Notice) error {
			return errors.Join(s.reconcile(t.Context(), link.Situation{Hold: "1"}), s.reconcile(t.Context(), link.Situation{Leader: &leader}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			var zone atomic.Value
			zone.Store("UTC")
			b, begun := newBench(t), make(chan struct{})
			b.onLogin = sync.OnceFunc(func() { close(begun); <-time.After(200 * time.Millisecond) })
			leader, sockets := b.primary(&zone), b.pgbouncer("one")
			leader.Defaults = "a"
			b.configure(sockets, "", "server_tls_sslmode = prefer\n") // a reload then replaces all connections
			s := b.sidecar("app", sockets)
			b.must(s.reconcile(t.Context(), link.Situation{Leader: leader}))
			var client sync.WaitGroup
			defer client.Wait()
			client.Go(func() {
				const login = "host=127.0.0.1 user=admin dbname=app sslmode=disable connect_timeout=8 port="
				conn, err := pgconn.Connect(t.Context(), fmt.Sprint(login, b.port))
				if err != nil {
					t.Error(err)
					return
				}
				_ = conn.Close(t.Context())
			})
			<-begun
			b.must(disturb(s, *leader))
			if size, retry := s.console.setting(t.Context(), poolSize), s.console.setting(t.Context(), loginRetry); size != "20" || retry != "15" {
				t.Errorf("the pool's size is %s, and it retries after %s s", size, retry)
			}
		})
	}
}
