package etcd3

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/dcstest"
	"github.com/pgregent/regent/dcs/etcd3/etcdtest"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

// eventually polls until the condition holds, with a timeout that suits a busy host.
func eventually(t *testing.T, what string, is func() bool) {
	t.Helper()
	for end := time.Now().Add(20 * time.Second); !is(); {
		if time.Now().After(end) {
			t.Fatalf("it never came about: %s", what)
		}
		routines.Pause(t.Context(), 20*time.Millisecond)
	}
}

func put(t *testing.T, s *Store, value string) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	_, err := s.Commit(ctx, dcs.Txn{Writes: []dcs.Write{dcs.Put("k", []byte(value))}})
	return err
}

// A store that was told of one server finds the others, and outlives it.
func TestOtherServersAreFound(t *testing.T) {
	slow(t)
	c := etcdtest.Start(t, etcdtest.Options{Version: etcdtest.V37, Servers: 3})
	cfg := testConfig("/service/found/", c.URLs()[0])
	cfg.Fixed = false
	s, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	eventually(t, "three servers are known", func() bool { return len(s.pool.order()) == 3 })
	c.Kill(0)
	eventually(t, "a write without the server that was configured", func() bool { return put(t, s, "1") == nil })
	eventually(t, "one of three servers is said to be down", func() bool {
		servers, err := s.Servers(t.Context())
		up := slices.DeleteFunc(slices.Clone(servers), func(x dcs.Server) bool { return x.Down != "" || !x.Voter })
		return err == nil && len(servers) == 3 && len(up) == 2
	})
}

// A frozen server costs a renewal only a fraction of its time (S7).
func TestSilentServersAreNotWaitedOut(t *testing.T) {
	slow(t)
	c := etcdtest.Start(t, etcdtest.Options{Version: etcdtest.V37, Servers: 3})
	s := open(t, "/service/silent/", c.URLs()...)
	l, err := s.Grant(t.Context(), "", 10*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	leader, err := c.Leader(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	silent := (leader + 1) % 3
	for i, e := range s.pool.order() { // make the frozen server the preferred one
		if e.url == c.URLs()[silent] {
			s.pool.answered(s.pool.order()[i], s.cfg.now(), s.cfg.now())
			break
		}
	}
	if err := c.Signal(silent, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Signal(silent, syscall.SIGCONT) }()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	if _, err := s.Renew(ctx, l.ID); err != nil {
		t.Errorf("renewing while the favourite stands still: %v", err)
	}
	if err := put(t, s, "1"); err != nil {
		t.Errorf("writing afterwards: %v", err)
	}
}

// A watch would wait for hours here before it asks for a keepalive.
func TestTheWatchLeavesAServerThatACallFindsSilent(t *testing.T) {
	slow(t)
	c := etcdtest.Start(t, etcdtest.Options{Version: etcdtest.V37, Servers: 3})
	leader, err := c.Leader(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	urls, silent := c.URLs(), (leader+1)%3
	cfg := testConfig("/service/moved/", urls[silent], urls[leader])
	cfg.quiet = time.Hour
	s, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	views, err := s.Watch(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	<-views
	other := open(t, "/service/moved/", urls[leader])
	seesPut := func(value string) {
		t.Helper()
		if err := put(t, other, value); err != nil {
			t.Fatal(err)
		}
		select {
		case <-views:
		case <-time.After(8 * time.Second): // before gRPC's own keepalive gives up
			t.Fatalf("the watch doesn't report value %s", value)
		}
	}
	seesPut("1")
	if err := c.Signal(silent, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Signal(silent, syscall.SIGCONT) }()
	if _, err := s.View(t.Context(), dcs.Linearizable); err != nil {
		t.Fatal(err)
	}
	seesPut("2")
	seesPut("3")
}

// An idle watch is not restarted, however long nothing changes.
func TestAnIdleWatchGoesOn(t *testing.T) {
	slow(t)
	for _, v := range []etcdtest.Version{etcdtest.V34, etcdtest.V37} {
		t.Run(string(v), func(t *testing.T) {
			t.Parallel()
			c := etcdtest.Start(t, etcdtest.Options{Version: v})
			cfg := testConfig("/service/idle/", c.URLs()...)
			s, views, said := watched(t, &cfg)
			defer s.Close()
			<-views
			routines.Pause(t.Context(), (idleQuiets+3)*cfg.quiet)
			if text := said.String(); strings.Contains(text, "restarting the watch") {
				t.Errorf("the watch didn't last:\n%s", text)
			}
		})
	}
}

// Etcd's own proxy renews leases by itself, and answers some questions without asking etcd.
func TestByWayOfEtcdsProxy(t *testing.T) {
	slow(t)
	c := etcdtest.Start(t, etcdtest.Options{Version: etcdtest.V37})
	cfg := testConfig("/service/proxied/", c.Proxy(t))
	cfg.Proxied = true
	s, views, said := watched(t, &cfg)
	defer s.Close()
	<-views
	l, err := s.Grant(t.Context(), "", 10*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Commit(t.Context(), dcs.Txn{Writes: []dcs.Write{{Key: "leader", Value: []byte("pg01"), Lease: l.ID}}}); err != nil {
		t.Fatal(err)
	}
	if v := <-views; len(v.KVs) != 1 {
		t.Errorf("the watch shows %+v", v.KVs)
	}
	for range 3 {
		r, err := s.Renew(t.Context(), l.ID)
		if err != nil || !slices.Equal(r.Keys, []string{"leader"}) || r.TTL >= 10*time.Second || r.TTL < 8*time.Second {
			t.Errorf("renewed: %+v, %v", r, err)
		}
	}
	routines.Pause(t.Context(), 4*cfg.quiet)
	if text := said.String(); strings.Contains(text, "restarting the watch") {
		t.Errorf("the watch didn't last:\n%s", text)
	}
	if err := s.Revoke(t.Context(), l.ID); err != nil {
		t.Error(err)
	}
	if _, err := s.Renew(t.Context(), l.ID); !errors.Is(err, dcs.ErrRefused) {
		t.Errorf("a revoked lease was renewed: %v", err)
	}
}

// watched opens a store whose watch has a short timeout, and returns its log too.
func watched(t *testing.T, cfg *Config) (*Store, <-chan dcs.View, *syncLog) {
	t.Helper()
	said := &syncLog{}
	cfg.Logger, cfg.quiet = slog.New(slog.NewTextHandler(said, nil)), 500*time.Millisecond
	s, err := Open(*cfg)
	if err != nil {
		t.Fatal(err)
	}
	views, err := s.Watch(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return s, views, said
}

// syncLog is a log that is read while it is written.
type syncLog struct {
	mu   sync.Mutex // guards text
	text strings.Builder
}

func (l *syncLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *syncLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// Clients do not notice when etcd moves its leadership.
func TestMovedLeader(t *testing.T) {
	slow(t)
	c := etcdtest.Start(t, etcdtest.Options{Version: etcdtest.V37, Servers: 3})
	s := open(t, "/service/moved/", c.URLs()...)
	l, err := s.Grant(t.Context(), "", 5*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Commit(t.Context(), dcs.Txn{Writes: []dcs.Write{{Key: "leader", Value: []byte("pg01"), Lease: l.ID}}}); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if err := c.MoveLeader(t.Context()); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		r, err := s.Renew(ctx, l.ID)
		cancel()
		if err != nil || !slices.Equal(r.Keys, []string{"leader"}) {
			t.Errorf("renewed with keys %v, err %v", r.Keys, err)
		}
	}
}

// secured turns on users: root, and regent, who may use one prefix.
func secured(t *testing.T, c *etcdtest.Cluster, prefix string) {
	t.Helper()
	err := c.Use(t.Context(), 0, func(_ context.Context, conn *grpc.ClientConn) error {
		// Password hashing is slow, and on a busy host exceeds the timeout of other requests.
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		a := pb.NewAuthClient(conn)
		var errs []error
		did := func(err error) { errs = append(errs, err) }
		for _, user := range []string{"root", "regent"} {
			_, err := a.UserAdd(ctx, &pb.AuthUserAddRequest{Name: user, Password: "secret-of-" + user, Options: &authpb.UserAddOptions{}})
			did(err)
			_, err = a.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: user})
			did(err)
			_, err = a.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: user, Role: user})
			did(err)
		}
		_, err := a.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: "regent", Perm: &authpb.Permission{
			PermType: authpb.Permission_READWRITE, Key: []byte(prefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(prefix)),
		}})
		did(err)
		_, err = a.AuthEnable(ctx, &pb.AuthEnableRequest{})
		did(err)
		return errors.Join(errs...)
	})
	if err != nil {
		t.Fatal(err)
	}
}

// Errors about users, passwords and permissions name their cause. A token that the server has forgotten is fetched
// again, even during a watch and a lease.
func TestLogins(t *testing.T) {
	slow(t)
	for _, v := range []etcdtest.Version{etcdtest.V34, etcdtest.V37} {
		t.Run(string(v), func(t *testing.T) {
			dcstest.Shows(t, "etcd "+string(v), dcstest.ForgottenLogin, dcstest.DeniedPrefix)
			c := etcdtest.Start(t, etcdtest.Options{Version: v})
			secured(t, c, "/service/mine/")
			as := func(user, password, prefix string) *Store {
				cfg := testConfig(prefix, c.URLs()...)
				cfg.Username, cfg.Password = user, password
				s, err := Open(cfg)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = s.Close() })
				return s
			}
			for what, tc := range map[string]struct {
				store *Store
				todo  string
			}{
				"no user":          {as("", "", "/service/mine/"), "set etcd3.username and etcd3.password"},
				"a wrong password": {as("regent", "guess", "/service/mine/"), "correct etcd3.username and etcd3.password"},
				"another prefix":   {as("regent", "secret-of-regent", "/service/theirs/"), "etcdctl role grant-permission"},
			} {
				err := put(t, tc.store, "1")
				if class := dcs.ClassOf(err); err == nil || class != events.Unavailable || strings.Contains(err.Error(), "guess") {
					t.Errorf("%s: %v", what, err)
				}
				if !errors.Is(err, dcs.ErrBroken) {
					t.Errorf("%s needs an operator, and the error doesn't say so: %v", what, err)
				}
				if err != nil && !strings.Contains(err.Error(), tc.todo) {
					t.Errorf("%s: it doesn't say what to do: %v", what, err)
				}
			}
			s := as("regent", "secret-of-regent", "/service/mine/")
			keepsGoing(t, c, s)
			s.Login("regent", "guess")
			if err := put(t, s, "3"); !errors.Is(err, dcs.ErrBroken) {
				t.Errorf("the password was changed to a wrong one: %v", err)
			}
			s.Login("regent", "secret-of-regent")
			if err := put(t, s, "4"); err != nil {
				t.Errorf("the password was put right: %v", err)
			}
		})
	}
}

// keepsGoing checks that the store keeps working after the server restarts and forgets every token.
func keepsGoing(t *testing.T, c *etcdtest.Cluster, s *Store) {
	t.Helper()
	if err := put(t, s, "1"); err != nil {
		t.Fatal(err)
	}
	l, err := s.Grant(t.Context(), "", time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	views, err := s.Watch(ctx)
	if err != nil {
		t.Fatal(err)
	}
	<-views
	c.Kill(0)
	if err := c.Run(0); err != nil {
		t.Fatal(err)
	}
	eventually(t, "a write after the server forgot who we are", func() bool { return put(t, s, "2") == nil })
	if _, err := s.Renew(t.Context(), l.ID); err != nil {
		t.Errorf("renew: %v", err)
	}
	for end := time.After(20 * time.Second); ; {
		select {
		case v := <-views:
			if kv, _ := v.Get("k"); string(kv.Value) == "2" {
				return
			}
		case <-end:
			t.Fatal("the watch didn't go on")
		}
	}
}
