package livetest

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgregent/regent/chaos/production"
	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/workload"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestMain(m *testing.M) {
	pgtest.MainBeside(m, testbed.ServeVolumes, "./cmd/regent", "./cmd/regent-keeper")
}

// cluster is a running cluster, each member on a disk of its own that can be made slow.
type cluster struct {
	testcluster.Kit
	disks map[*sandbox.Node]*production.SlowDisk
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
	c := &cluster{Cluster: nodes, T: t, Ctx: ctx, Timeout: 90 * time.Second, disks: map[*sandbox.Node]*production.SlowDisk{}}
	disk, err := production.NewSlowDisk(ctx, filepath.Join(dir, "disk"))
	c.Must(err)
	for _, n := range c.Nodes() {
		c.disks[n], err = disk.Another()
		c.Must(err)
		n.SetEnv(c.disks[n].Env()...)
	}
	for _, step := range prepare {
		step(c)
	}
	c.Must(c.PowerOn())
	c.Whole()
	return c
}

// awaitWhy waits until the summary of `regent why` on a node says all of these, and returns it.
func (c *cluster) awaitWhy(n *sandbox.Node, words ...string) (out string) {
	c.T.Helper()
	defer func() { c.T.Logf("why on %s:\n%s", n.Name(), out) }()
	c.Await(fmt.Sprintf("why on %s says %q", n.Name(), words), func() bool {
		out, _ = c.Try(n, "why")
		out, _, _ = strings.Cut(out, "\n\n")
		flat := strings.Join(strings.Fields(out), " ")
		return !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(flat, w) })
	})
	return out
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

func (c *cluster) connect(n *sandbox.Node) *pgx.Conn {
	c.T.Helper()
	conn, err := pgx.Connect(c.Ctx, n.DSN())
	c.Must(err)
	c.T.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

func (c *cluster) exec(n *sandbox.Node, statements ...string) {
	c.T.Helper()
	conn := c.connect(n)
	for _, sql := range statements {
		_, err := conn.Exec(c.Ctx, sql)
		c.Must(err)
	}
	c.Must(conn.Close(c.Ctx))
}

// fill writes about so many megabytes of table, and as much WAL. They stay dirty in the primary's 32 MB of buffers.
func (c *cluster) fill(megabytes int) {
	c.T.Helper()
	c.exec(c.Leader, "CREATE TABLE IF NOT EXISTS filler (t text)",
		fmt.Sprintf("INSERT INTO filler SELECT repeat('x', 1000) FROM generate_series(1, %d)", megabytes*1000))
}

// awaitStandbys waits until all standbys have come to the primary's present position, by a column of pg_stat_replication.
func (c *cluster) awaitStandbys(column string) {
	c.T.Helper()
	var at string
	c.Must(c.Leader.Look(c.Ctx, &at, "SELECT pg_current_wal_flush_lsn()::text"))
	c.Await("the standbys reach "+at, func() bool {
		return c.Holds(c.Leader, fmt.Sprintf("SELECT count(*) = %d FROM pg_stat_replication WHERE %s >= '%s'", len(c.Standbys()), column, at))
	})
}

func (c *cluster) slow(n *sandbox.Node, delays production.Delays) {
	c.T.Helper()
	c.Must(c.disks[n].Set(delays))
}

// writer inserts rows on whichever member takes them.
type writer struct {
	*workload.Writer
	c      *cluster
	origin time.Time
	stop   func()
}

func (c *cluster) write() *writer {
	c.T.Helper()
	w := &writer{c: c, origin: time.Now()}
	w.Writer = workload.NewWriter(workload.WriterConfig{DSN: c.DSN(), Nodes: c.PortNames(), Origin: w.origin, Every: 20 * time.Millisecond,
		PerHost: time.Second})
	ctx, cancel := context.WithCancel(c.Ctx)
	var running sync.WaitGroup
	running.Go(func() { _ = w.Run(ctx) }) // it ends with ctx alone
	w.stop = func() { cancel(); running.Wait() }
	c.T.Cleanup(w.stop)
	w.keepsWriting()
	return w
}

// keepsWriting waits until rows that are sent from now on are acknowledged.
func (w *writer) keepsWriting() {
	w.c.T.Helper()
	w.c.Must(w.Await(w.c.Ctx, 5, time.Since(w.origin)))
}

// lostNothing ends the writer, and checks that a node has every acknowledged row.
func (w *writer) lostNothing(n *sandbox.Node) {
	w.c.T.Helper()
	w.keepsWriting()
	w.stop()
	rows, err := workload.Rows(w.c.Ctx, n.DSN(), workload.Table)
	w.c.Must(err)
	log := w.Log()
	if lost := log.Missing(rows); len(lost) > 0 {
		w.c.T.Errorf("%s lacks %d of %d acknowledged rows", n.Name(), len(lost), len(log.Acks))
	}
	w.c.T.Logf("writes stopped for %s at most", log.LongestGap(log.Acks[0].Acked, w.Last().Acked).Length().Round(time.Millisecond))
}
