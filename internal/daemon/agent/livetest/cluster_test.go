package livetest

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
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgregent/regent/chaos/slowdisk"
	"github.com/pgregent/regent/chaos/volume"
	"github.com/pgregent/regent/internal/lab/sandbox"
	"github.com/pgregent/regent/internal/lab/testcluster"
	"github.com/pgregent/regent/internal/lab/workload"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) {
	pgtest.MainBeside(m, volume.Serve, "./cmd/regent", "./cmd/regent-keeper")
}

// cluster is a running cluster, each member on a disk of its own that can be made slow.
type cluster struct {
	*sandbox.Cluster
	t       *testing.T
	ctx     context.Context
	primary *sandbox.Node
	disks   map[*sandbox.Node]*slowdisk.Disk
}

func needClusters(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("real clusters are left out of -short")
	}
}

// start returns when one member leads and all others stream.
func start(t *testing.T, o sandbox.Options, prepare ...func(*cluster)) *cluster {
	t.Helper()
	needClusters(t)
	dir := pgtest.SocketDir(t)
	o.Dir = filepath.Join(dir, "c")
	if o.TTL == 0 {
		o.TTL, o.LoopWait, o.RetryTimeout = 10*time.Second, time.Second, 3*time.Second
	}
	if o.Nodes == 2 {
		o.Witnesses = 1
	}
	nodes := testcluster.New(t, o)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	c := &cluster{Cluster: nodes, t: t, ctx: ctx, disks: map[*sandbox.Node]*slowdisk.Disk{}}
	disk, err := slowdisk.New(ctx, filepath.Join(dir, "disk"))
	c.must(err)
	for _, n := range c.Nodes() {
		c.disks[n], err = disk.Another()
		c.must(err)
		n.SetEnv(c.disks[n].Env()...)
	}
	for _, step := range prepare {
		step(c)
	}
	c.must(c.PowerOn())
	c.whole()
	return c
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// whole waits until one member leads and all others stream.
func (c *cluster) whole() {
	c.t.Helper()
	var err error
	c.primary, err = c.AwaitStreaming(c.ctx)
	c.must(err)
}

func (c *cluster) standbys() []*sandbox.Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes()), func(n *sandbox.Node) bool { return n == c.primary })
}

// await waits for a condition.
func (c *cluster) await(what string, until func() bool) {
	c.t.Helper()
	limit := time.After(90 * time.Second)
	for !until() {
		select {
		case <-time.After(50 * time.Millisecond):
		case <-limit:
			c.t.Fatalf("waited in vain: %s", what)
		}
	}
}

// try runs a command with a node's configuration file.
func (c *cluster) try(n *sandbox.Node, args ...string) (string, error) {
	out, err := exec.CommandContext(c.ctx, pgtest.Binary(c.t, "regent"), append([]string{"-c", n.ConfigFile()}, args...)...).CombinedOutput()
	return c.Printed(out), err
}

// regent runs a command that must succeed and say so.
func (c *cluster) regent(want string, args ...string) string {
	c.t.Helper()
	out, err := c.try(c.primary, args...)
	if err != nil || !strings.Contains(out, want) {
		c.t.Fatalf("regent %s: %v\n%s\nwant: %s", strings.Join(args, " "), err, out, want)
	}
	return out
}

// awaitWhy waits until the summary of `regent why` on a node says all of these, and returns it.
func (c *cluster) awaitWhy(n *sandbox.Node, words ...string) (out string) {
	c.t.Helper()
	defer func() { c.t.Logf("why on %s:\n%s", n.Name(), out) }()
	c.await(fmt.Sprintf("why on %s says %q", n.Name(), words), func() bool {
		out, _ = c.try(n, "why")
		out, _, _ = strings.Cut(out, "\n\n")
		flat := strings.Join(strings.Fields(out), " ")
		return !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(flat, w) })
	})
	return out
}

// health is the status code of a health check; 0 without an answer.
func (c *cluster) health(n *sandbox.Node, path string) int {
	req, err := http.NewRequestWithContext(c.ctx, http.MethodGet, n.RESTURL()+path, nil)
	c.must(err)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0
	}
	_ = resp.Body.Close()
	return resp.StatusCode
}

func (c *cluster) connect(n *sandbox.Node) *pgx.Conn {
	c.t.Helper()
	conn, err := pgx.Connect(c.ctx, n.DSN())
	c.must(err)
	c.t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

func (c *cluster) exec(n *sandbox.Node, statements ...string) {
	c.t.Helper()
	conn := c.connect(n)
	for _, sql := range statements {
		_, err := conn.Exec(c.ctx, sql)
		c.must(err)
	}
	c.must(conn.Close(c.ctx))
}

// holds reports whether a query answers true on a node.
func (c *cluster) holds(n *sandbox.Node, sql string) bool {
	var is bool
	return n.Look(c.ctx, &is, sql) == nil && is
}

// fill writes about so many megabytes of table, and as much WAL. They stay dirty in the primary's 32 MB of buffers.
func (c *cluster) fill(megabytes int) {
	c.t.Helper()
	c.exec(c.primary, "CREATE TABLE IF NOT EXISTS filler (t text)",
		fmt.Sprintf("INSERT INTO filler SELECT repeat('x', 1000) FROM generate_series(1, %d)", megabytes*1000))
}

// awaitStandbys waits until all standbys have come to the primary's present position, by a column of pg_stat_replication.
func (c *cluster) awaitStandbys(column string) {
	c.t.Helper()
	var at string
	c.must(c.primary.Look(c.ctx, &at, "SELECT pg_current_wal_flush_lsn()::text"))
	c.await("the standbys reach "+at, func() bool {
		return c.holds(c.primary, fmt.Sprintf("SELECT count(*) = %d FROM pg_stat_replication WHERE %s >= '%s'", len(c.standbys()), column, at))
	})
}

func (c *cluster) slow(n *sandbox.Node, delays slowdisk.Delays) {
	c.t.Helper()
	c.must(c.disks[n].Set(delays))
}

// serverLog is what a node's PostgreSQL has logged so far.
func (c *cluster) serverLog(n *sandbox.Node) string {
	c.t.Helper()
	b, err := os.ReadFile(filepath.Join(n.RunDir(), "postgresql.log"))
	c.must(err)
	return string(b)
}

// writer inserts rows on whichever member takes them.
type writer struct {
	*workload.Writer
	c      *cluster
	origin time.Time
	stop   func()
}

func (c *cluster) write() *writer {
	c.t.Helper()
	w := &writer{c: c, origin: time.Now()}
	w.Writer = workload.NewWriter(workload.WriterConfig{DSN: c.DSN(), Nodes: c.PortNames(), Origin: w.origin, Every: 20 * time.Millisecond,
		PerHost: time.Second})
	ctx, cancel := context.WithCancel(c.ctx)
	var running sync.WaitGroup
	running.Go(func() { _ = w.Run(ctx) }) // it ends with ctx alone
	w.stop = func() { cancel(); running.Wait() }
	c.t.Cleanup(w.stop)
	w.keepsWriting()
	return w
}

// keepsWriting waits until rows that are sent from now on are acknowledged.
func (w *writer) keepsWriting() {
	w.c.t.Helper()
	w.c.must(w.Await(w.c.ctx, 5, time.Since(w.origin)))
}

// lostNothing ends the writer, and checks that a node has every acknowledged row.
func (w *writer) lostNothing(n *sandbox.Node) {
	w.c.t.Helper()
	w.keepsWriting()
	w.stop()
	rows, err := workload.Rows(w.c.ctx, n.DSN(), workload.Table)
	w.c.must(err)
	log := w.Log()
	if lost := log.Missing(rows); len(lost) > 0 {
		w.c.t.Errorf("%s lacks %d of %d acknowledged rows", n.Name(), len(lost), len(log.Acks))
	}
	w.c.t.Logf("writes stopped for %s at most", log.LongestGap(log.Acks[0].Acked, w.Last().Acked).Length().Round(time.Millisecond))
}
