package clients

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgregent/regent/dcs/consul/consultest"
	"github.com/pgregent/regent/dcs/etcd3/etcdtest"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) { testcluster.Main(m) }

// world is a cluster, with clients in front of it.
type world struct {
	testcluster.Kit
	*testing.T
	clients map[string]database
}

// Each client follows a switchover and the death of the primary's node.
func TestClientsFollowThePrimary(t *testing.T) {
	if testing.Short() {
		t.Skip("takes minutes: real clusters are left out of -short")
	}
	for i, kind := range sandbox.StoreKinds() {
		t.Run(string(kind), func(t *testing.T) {
			if i > 0 {
				testset.OnlyAll(t)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
			defer cancel()
			w := &world{T: t, Kit: testcluster.Kit{T: t, Ctx: ctx}, clients: map[string]database{}}
			store := w.startStore(kind)
			w.startCluster(kind, store, "")
			w.clients["DSN with three hosts"] = database{w, w.DSN()}
			w.clients["HAProxy"] = database{w, w.DSNAt(w.startHAProxy())}
			w.follow()
		})
	}
}

func (w *world) startStore(kind sandbox.StoreKind) *sandbox.StoreServer {
	w.Helper()
	if kind.Program() == "" {
		return nil
	}
	program := ""
	if kind == sandbox.Etcd3Store {
		program = etcdtest.Binary(w.T, etcdtest.V37)
	} else {
		program = consultest.Binary(w.T)
	}
	server, err := sandbox.StartStore(w.Ctx, kind, program, filepath.Join(pgtest.SocketDir(w.T), "store"))
	if err != nil {
		w.Fatal(err)
	}
	w.Cleanup(func() {
		if err := server.Close(); err != nil {
			w.Error(err)
		}
	})
	return server
}

func (w *world) startCluster(kind sandbox.StoreKind, store *sandbox.StoreServer, postgres string) {
	w.Helper()
	set := sandbox.Options{Postgres: postgres}
	set.TTL, set.LoopWait, set.RetryTimeout = kind.Timings()
	if store != nil {
		set.Store = store.Section()
	}
	cluster := testcluster.New(w.T, set)
	w.Cluster = cluster
	if err := cluster.PowerOn(); err != nil {
		w.Fatal(err)
	}
	if _, err := cluster.AwaitStreaming(w.Ctx); err != nil {
		w.Fatal(err)
	}
}

// follow does a switchover and a failover, and waits for every client after each.
func (w *world) follow() {
	primary, err := w.AwaitPrimary(w.Ctx) // a single query times out after a second
	if err != nil {
		w.Fatal(err)
	}
	w.await("at first", primary.Name(), time.Now())
	to := w.other(primary)
	began := time.Now()
	if answer, err := primary.Switchover(w.Ctx, primary.Name(), to.Name()); err != nil {
		w.Fatalf("switchover: %v: %s", err, answer)
	}
	w.await("switchover", to.Name(), began)
	if _, err := w.AwaitStreaming(w.Ctx); err != nil {
		w.Fatal(err)
	}
	began = time.Now()
	to.PowerOff()
	if err := to.KillNode(); err != nil {
		w.Fatal(err)
	}
	w.await("the primary's node dies", w.next(to).Name(), began)
}

func (w *world) other(than *sandbox.Node) *sandbox.Node {
	for _, n := range w.Nodes() {
		if n != than {
			return n
		}
	}
	return nil
}

// next waits for a primary other than the one that is gone.
func (w *world) next(gone *sandbox.Node) *sandbox.Node {
	w.Helper()
	for {
		n, err := w.AwaitPrimary(w.Ctx)
		if err != nil {
			w.Fatal(err)
		}
		if n != gone {
			return n
		}
	}
}

// await waits until every client leads to the member.
func (w *world) await(what, member string, since time.Time) {
	w.Helper()
	for name, c := range w.clients {
		for {
			got, err := c.leadsTo(w.Ctx)
			if err == nil && got == member {
				break
			}
			select {
			case <-time.After(20 * time.Millisecond):
			case <-w.Ctx.Done():
				w.Fatalf("%s: %s leads to %q, not to %s: %v", what, name, got, member, errors.Join(err, context.Cause(w.Ctx)))
			}
		}
		w.Logf("%-24s %-21s leads to %s after %.1f s", what+":", name, member, time.Since(since).Seconds())
	}
}

// database is a client that connects with a DSN.
type database struct {
	w   *world
	dsn string
}

// leadsTo returns the member that the client currently reaches.
func (d database) leadsTo(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	conn, err := pgx.Connect(ctx, d.dsn)
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }() // it has served its purpose
	var port int
	err = conn.QueryRow(ctx,
		"WITH w AS (SELECT pg_logical_emit_message(true, 'clients', 'a write')) SELECT inet_server_port() FROM w").Scan(&port)
	return d.w.PortNames()[port], err
}

// startHAProxy starts one as the example that comes with Patroni configures it, and returns the address
// that leads to the primary.
func (w *world) startHAProxy() string {
	w.Helper()
	program := pgtest.Tool(w.T, "haproxy", "/usr/sbin/haproxy")
	dir := w.TempDir()
	addr := fmt.Sprintf("127.0.0.1:%d", pgtest.FreePort(w.T))
	conf := "global\n    maxconn 100\n\ndefaults\n    log global\n    mode tcp\n    retries 2\n    timeout client 30m\n" +
		"    timeout connect 4s\n    timeout server 30m\n    timeout check 5s\n\nlisten demo\n    bind " + addr + "\n" +
		"    option httpchk\n    http-check expect status 200\n    default-server inter 3s fall 3 rise 2 on-marked-down shutdown-sessions\n"
	for port, name := range w.PortNames() {
		rest := strings.TrimPrefix(w.Node(name).RESTURL(), "http://127.0.0.1:")
		conf += fmt.Sprintf("    server %s 127.0.0.1:%d maxconn 100 check port %s\n", name, port, rest)
	}
	file := filepath.Join(dir, "haproxy.cfg")
	if err := os.WriteFile(file, []byte(conf), 0o600); err != nil {
		w.Fatal(err)
	}
	w.run(exec.Command(program, "-f", file, "-db"), filepath.Join(dir, "log"))
	return addr
}

// run runs a process until the test ends, and prints its output if the test fails.
func (w *world) run(cmd *exec.Cmd, log string) {
	w.Helper()
	f, err := os.Create(log)
	if err != nil {
		w.Fatal(err)
	}
	cmd.Stdout, cmd.Stderr = f, f
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		w.Fatalf("start %s: %v", cmd.Path, errors.Join(err, f.Close()))
	}
	w.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // it was killed
		_ = f.Close()
		if said, err := os.ReadFile(log); err == nil && w.Failed() {
			w.Logf("%s said:\n%s", filepath.Base(cmd.Path), said[max(0, len(said)-2000):])
		}
	})
}
