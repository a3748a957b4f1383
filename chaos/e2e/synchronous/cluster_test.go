package synchronous

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/embedded"
	"github.com/pgregent/regent/dcs/etcd3/etcdtest"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/client/stores"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/procs"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/workload"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) {
	pgtest.MainIn(m, testbed.Run, append([]string{"./cmd/regent", "./cmd/regent-keeper"}, storeTools()...)...)
}

const quorumMode = "synchronous_mode: quorum"

// cluster is a running site with a writer on each member.
type cluster struct {
	testcluster.Kit
	site *testbed.Testbed
	// primary and key are the values that whole last found.
	key events.Sync

	origin      time.Time
	writers     map[*sandbox.Node]*workload.Writer
	stopWriters func()
}

func need(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("real clusters are left out of -short")
	}
	if err := testbed.Refused(); err != nil {
		pgtest.Need(t, err.Error())
	}
}

// onEtcd is for tests that kill most members, or the store alone.
func onEtcd(t *testing.T, o sandbox.Options) testbed.Options {
	t.Helper()
	need(t)
	return testbed.Options{Store: sandbox.Etcd3Store, Server: etcdtest.Binary(t, etcdtest.V34), Cluster: o}
}

// start returns when all members stream, commits wait for standbys, and rows are being written.
func start(t *testing.T, o testbed.Options, prepare ...func(*cluster)) *cluster {
	t.Helper()
	need(t)
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
	t.Cleanup(cancel)
	o.Dir = filepath.Join(pgtest.SocketDir(t), "site")
	o.Cluster.Bin, o.Cluster.PGBin = filepath.Dir(pgtest.Binary(t, "regent")), pgtest.BinDir(t)
	o.Cluster.Sync, o.Cluster.SmallSegments = !strings.HasPrefix(o.Cluster.Shared, quorumMode), true
	if o.Cluster.TTL == 0 {
		o.Cluster.TTL, o.Cluster.LoopWait, o.Cluster.RetryTimeout = 6*time.Second, time.Second, 2*time.Second
	}
	site, err := testbed.New(ctx, o)
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{Cluster: site.Cluster, T: t, Ctx: ctx, Timeout: 90 * time.Second, site: site, origin: time.Now()}
	t.Cleanup(c.close)
	for _, step := range prepare {
		step(c)
	}
	c.Must(c.PowerOn())
	c.whole()
	c.write()
	return c
}

func (c *cluster) close() {
	for _, n := range c.Nodes() {
		if os.Getenv("REGENT_HOSTS_LOGS") != "" {
			c.T.Logf("%s:\n%s\n%s", n.Name(), n.Tail(40), procs.Tail(serverLog(n), 15))
		}
	}
	testcluster.Inspect(c.T, c.Cluster)
	if err := c.site.Close(); err != nil {
		c.T.Error(err)
	}
}

func serverLog(n *sandbox.Node) string { return filepath.Join(n.RunDir(), "postgresql.log") }

// throughout checks that a condition keeps holding for d, which should exceed the timeouts that could end it.
func (c *cluster) throughout(d time.Duration, what string, holds func() bool) {
	c.T.Helper()
	end := time.Now().Add(d)
	c.Await(what, func() bool {
		c.T.Helper()
		if !holds() {
			c.T.Fatalf("no longer true: %s", what)
		}
		return time.Now().After(end)
	})
}

// view reads the store that the first member's file names; it is empty if that can't be read.
func (c *cluster) view() events.ClusterView {
	c.T.Helper()
	cfg, err := config.Load(c.Nodes()[0].ConfigFile(), nil)
	c.Must(err)
	ctx, cancel := context.WithTimeout(c.Ctx, 3*time.Second)
	defer cancel()
	store, err := dial(ctx, cfg)
	if err != nil {
		return events.ClusterView{}
	}
	defer func() { _ = store.Close() }() // it was only read
	v, err := store.View(ctx, dcs.Linearizable)
	if err != nil {
		return events.ClusterView{}
	}
	return dcs.Decode(v)
}

func dial(ctx context.Context, cfg *config.Config) (dcs.Store, error) {
	base := dcs.BasePath(cfg.Namespace, cfg.Scope)
	if cfg.Store != "raft" {
		return stores.Dial(ctx, cfg, base, nil)
	}
	secured, err := stores.RaftSecurity(cfg.Raft).TLS("client")
	if err != nil {
		return nil, err
	}
	var addrs []string
	for _, a := range append(cfg.Raft.PartnerAddrs, cfg.Raft.SelfAddr) {
		addrs = append(addrs, a.String())
	}
	return embedded.Dial(ctx, embedded.ClientConfig{Addrs: addrs, Cluster: base, TLS: secured})
}

// whole waits until all members stream, and the sync key records the data of as many standbys as the mode requires.
func (c *cluster) whole() {
	c.T.Helper()
	c.Await("all members stream, and the sync key names their data", func() bool {
		p, err := c.StreamingNow(c.Ctx)
		if err != nil || !c.SolePrimary(c.Ctx, p) {
			return false
		}
		v := c.view()
		c.Leader, c.key = p, v.Sync
		return c.keyIsWhole(v)
	})
}

// keyIsWhole reports whether the sync key is the primary's, and records the data of as many standbys as the mode requires.
func (c *cluster) keyIsWhole(v events.ClusterView) bool {
	want, key := 1, v.Sync
	if !c.Synchronous() {
		want = len(c.Nodes()) - 1
	}
	other := func(d events.SyncData) bool { m, _ := v.Member(d.Member); return m.DataID != d.ID }
	return string(key.Leader) == c.Leader.Name() && len(key.Standbys) == want && key.Quorum == want-1 &&
		len(key.Data) == want+1 && !slices.ContainsFunc(key.Data, other)
}

// roles returns the primary, the first standby of the sync key, and the third member if there is one.
func (c *cluster) roles() (primary, named, third *sandbox.Node) {
	named = c.Node(string(c.key.Standbys[0]))
	for _, n := range c.Nodes() {
		if n != c.Leader && n != named {
			third = n
		}
	}
	return c.Leader, named, third
}

func (c *cluster) serves(n *sandbox.Node) bool { return c.Holds(n, "SELECT NOT pg_is_in_recovery()") }

func (c *cluster) nobodyServes() bool { return !slices.ContainsFunc(c.Nodes(), c.serves) }

func (c *cluster) exec(n *sandbox.Node, statements ...string) error {
	conn, err := pgx.Connect(c.Ctx, n.DSN())
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(c.Ctx) }() // each statement was answered
	for _, sql := range statements {
		if _, err := conn.Exec(c.Ctx, sql); err != nil {
			return err
		}
	}
	return nil
}

// position is the end of the primary's WAL.
func (c *cluster) position() (at events.LSN) {
	c.T.Helper()
	c.Must(c.Leader.Look(c.Ctx, &at, "SELECT (pg_current_wal_flush_lsn() - '0/0')::bigint"))
	return at
}

func (c *cluster) run(program string, args ...string) {
	c.T.Helper()
	if out, err := exec.CommandContext(c.Ctx, program, args...).CombinedOutput(); err != nil {
		c.T.Fatalf("%s: %v\n%s", program, err, out)
	}
}

// regent runs a command with a member's file, and returns all that it printed.
func (c *cluster) regent(n *sandbox.Node, args ...string) string {
	out, _ := c.Command(n, args...).CombinedOutput()
	return strings.Join(strings.Fields(c.Printed(out)), " ")
}

// awaitWords repeats a command until it prints the words.
func (c *cluster) awaitWords(n *sandbox.Node, words string, args ...string) {
	c.T.Helper()
	var out string
	defer func() {
		if c.T.Failed() {
			c.T.Logf("%s on %s: %s", args, n.Name(), out)
		}
	}()
	c.Await(fmt.Sprintf("%s says %q", args, words), func() bool {
		out = c.regent(n, args...)
		return strings.Contains(out, words)
	})
}

// health is the status code of a health check; 0 without an answer.
func (c *cluster) health(n *sandbox.Node, path string) int {
	req, err := http.NewRequestWithContext(c.Ctx, http.MethodGet, n.RESTURL()+path, nil)
	c.Must(err)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0
	}
	_ = resp.Body.Close()
	return resp.StatusCode
}

// kill is a power failure of several members at the same moment: none of them sees another one die.
func (c *cluster) kill(nodes ...*sandbox.Node) {
	c.T.Helper()
	for _, n := range nodes {
		_, err := n.Freeze(sandbox.Agent)
		c.Must(err)
	}
	for _, n := range nodes {
		c.Must(n.KillNode())
	}
}

func (c *cluster) cut(p testbed.Partition) *testbed.Link {
	c.T.Helper()
	l, err := c.site.Cut(p)
	c.Must(err)
	return l
}

// starve freezes a standby's walsender, and waits until rows are acknowledged that the standby lacks.
func (c *cluster) starve(n *sandbox.Node) {
	c.T.Helper()
	var pid int
	c.Must(c.Leader.Look(c.Ctx, &pid, "SELECT pid FROM pg_stat_replication WHERE application_name = $1", n.Name()))
	c.Must(syscall.Kill(pid, syscall.SIGSTOP))
	c.goesOn(c.Leader)
}

func table(n *sandbox.Node) string { return "rows_of_" + n.Name() }

// write starts one writer for each member. It connects only to that member, and reaches it in any partition.
func (c *cluster) write() {
	c.T.Helper()
	ctx, cancel := context.WithCancel(c.Ctx)
	var running sync.WaitGroup
	c.writers = map[*sandbox.Node]*workload.Writer{}
	for _, n := range c.Nodes() {
		w := workload.NewWriter(workload.WriterConfig{
			DSN: n.DSN(), Nodes: c.PortNames(), Origin: c.origin, Table: table(n), Own: true,
			Every: 20 * time.Millisecond, Pause: 200 * time.Millisecond, Patience: time.Minute,
		})
		c.writers[n] = w
		running.Go(func() { _ = w.Run(ctx) }) // it ends with ctx alone
	}
	c.stopWriters = func() { cancel(); running.Wait() }
	c.T.Cleanup(c.stopWriters)
	c.goesOn(c.Leader)
}

// goesOn waits until a member has acknowledged rows that are sent from now on.
func (c *cluster) goesOn(n *sandbox.Node) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.Ctx, 90*time.Second)
	defer cancel()
	c.Must(c.writers[n].Await(ctx, 10, time.Since(c.origin)))
}

// lostNothing waits until the cluster is whole, and checks that its primary has every row that any member has acknowledged.
func (c *cluster) lostNothing() {
	c.T.Helper()
	c.whole()
	c.goesOn(c.Leader)
	c.hasAllRows(c.Leader)
}

func (c *cluster) hasAllRows(primary *sandbox.Node) {
	c.T.Helper()
	for n, w := range c.writers {
		log := w.Log()
		if len(log.Acks) == 0 {
			continue
		}
		ctx, cancel := context.WithTimeout(c.Ctx, 30*time.Second)
		rows, err := workload.Rows(ctx, primary.DSN(), table(n))
		cancel()
		c.Must(err)
		if lost := log.Missing(rows); len(lost) > 0 {
			c.T.Fatalf("%s lacks %d of the %d rows that %s acknowledged", primary.Name(), len(lost), len(log.Acks), n.Name())
		}
	}
}
