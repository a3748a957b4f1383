package synchronous

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/chaos/production"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// trouble is something that ails PostgreSQL on a bad day.
type trouble string

const (
	// longCheckpoint is many dirty buffers on slow disks.
	longCheckpoint trouble = "long checkpoint"
	// noFreeConnection is a pool of superuser sessions that uses up max_connections on both members.
	noFreeConnection trouble = "no free connection"
	// lockedCatalog is an exclusive lock on pg_class, as in VACUUM FULL. It blocks every login on both members.
	lockedCatalog trouble = "locked catalog"
	// heldReplay is a report on the standby, whose lock replay waits for.
	heldReplay trouble = "held replay"
)

const (
	// dirtyPages is the size of the table wide.
	dirtyPages = 2500
	// With slowPage a checkpoint at full speed takes 10 s, which a case can wait for. With slowestPage it takes 100 s, and
	// outlasts the case.
	slowPage, slowestPage = 4 * time.Millisecond, 40 * time.Millisecond
)

// troubles is the state of a pair's trouble.
type troubles struct {
	trouble trouble
	disks   map[*sandbox.Node]*production.SlowDisk
	pool    pool
	report  *pgx.Conn
}

func startPair(t *testing.T, o sandbox.Options, with trouble) *pair {
	t.Helper()
	o.Nodes, o.SharedBuffers = 2, 128 // a scan of wide must not use a ring of buffers
	o.Parameters = []string{"max_connections: 25", "max_standby_streaming_delay: -1", "max_standby_archive_delay: -1"}
	p := &pair{trouble: with, disks: map[*sandbox.Node]*production.SlowDisk{}}
	p.cluster = start(t, onEtcd(t, o), func(c *cluster) {
		if with != longCheckpoint {
			return
		}
		disk, err := production.NewSlowDisk(c.Ctx, pgtest.SocketDir(t))
		c.Must(err)
		for _, n := range c.Nodes() {
			p.disks[n], err = disk.Another()
			c.Must(err)
			n.SetEnv(p.disks[n].Env()...)
		}
	})
	t.Cleanup(p.pool.drain)
	_, p.standby, _ = p.roles()
	// With its table, the standby's writer keeps one session instead of logging in again and again.
	p.Must(p.exec(p.Leader, "CREATE TABLE "+table(p.standby)+" (seq bigint PRIMARY KEY)",
		"CREATE TABLE wide (n int, pad text) WITH (fillfactor = 10, autovacuum_enabled = off)"))
	if with == longCheckpoint {
		p.Must(p.exec(p.Leader, fmt.Sprintf("INSERT INTO wide SELECT 0, repeat('x', 500) FROM generate_series(1, %d)", dirtyPages)))
	}
	return p
}

// beginTrouble returns when the trouble is seen to be in effect. For a long checkpoint, stopsPrimary and
// firstCheckpointLasts see that later.
func (p *pair) beginTrouble() {
	p.T.Helper()
	switch p.trouble {
	case longCheckpoint:
		p.Must(p.exec(p.Leader, "UPDATE wide SET n = n + 1"))
		p.replayed()
		p.slow(p.Leader, slowestPage)
		p.slow(p.standby, slowestPage)
	case noFreeConnection:
		p.pool.fill(p.cluster)
		for _, n := range p.Nodes() {
			p.Await(n.Name()+" has no free connection", func() bool { return tooManyClients(p.logIn(n)) })
		}
	case lockedCatalog:
		p.replayed()
		p.session(p.Leader, "BEGIN; LOCK pg_class IN ACCESS EXCLUSIVE MODE")
		for _, n := range p.Nodes() {
			p.Await("logins to "+n.Name()+" hang", func() bool { return errors.Is(p.logIn(n), context.DeadlineExceeded) })
		}
	case heldReplay:
		p.replayed()
		p.report = p.session(p.standby, "BEGIN; SELECT count(*) FROM wide")
		p.Must(p.exec(p.Leader, "BEGIN; LOCK wide; COMMIT"))
		p.Await("replay waits for the report", func() bool {
			return p.Holds(p.standby, "SELECT wait_event = 'relation' FROM pg_stat_activity WHERE backend_type = 'startup'")
		})
	}
	p.goesOn(p.Leader)
}

// easeTrouble ends what can keep a standby from streaming.
func (p *pair) easeTrouble() {
	p.T.Helper()
	p.step("the trouble eases")
	switch p.trouble {
	case longCheckpoint:
		p.slow(p.Leader, slowPage)
		p.slow(p.standby, 0) // for its crash recovery
	case noFreeConnection:
		p.pool.drain()
	case heldReplay:
		_ = p.report.Close(p.Ctx) // a promotion has ended it already
	case lockedCatalog: // the lock has ended with the former primary
	}
}

// replayed waits until the standby has replayed what the primary has written so far.
func (p *pair) replayed() {
	p.T.Helper()
	sql := fmt.Sprintf("SELECT pg_last_wal_replay_lsn() - '0/0' >= %d", uint64(p.position()))
	p.Await("the standby has replayed everything", func() bool { return p.Holds(p.standby, sql) })
}

// session runs statements in a session that stays open.
func (p *pair) session(n *sandbox.Node, sql string) *pgx.Conn {
	p.T.Helper()
	conn, err := pgx.Connect(p.Ctx, n.DSN())
	p.Must(err)
	p.T.Cleanup(func() { _ = conn.Close(p.Ctx) }) // its server is usually dead
	_, err = conn.Exec(p.Ctx, sql)
	p.Must(err)
	return conn
}

func (p *pair) logIn(n *sandbox.Node) error {
	ctx, cancel := context.WithTimeout(p.Ctx, time.Second)
	defer cancel()
	conn, err := pgx.Connect(ctx, n.DSN())
	if err != nil {
		return err
	}
	return conn.Close(ctx)
}

func tooManyClients(err error) bool {
	refusal, ok := errors.AsType[*pgconn.PgError](err)
	return ok && refusal.Code == "53300"
}

func (p *pair) slow(n *sandbox.Node, page time.Duration) {
	p.T.Helper()
	p.Must(p.disks[n].Set(production.Delays{Write: page}))
}

func (p *pair) slowWrites(n *sandbox.Node) int64 {
	p.T.Helper()
	pages, err := p.disks[n].Delayed()
	p.Must(err)
	return pages.Written
}

// stopsPrimary runs an act that shuts the primary down cleanly. A long checkpoint must end for that, and must have been long.
func (p *pair) stopsPrimary(act func()) {
	p.T.Helper()
	if p.trouble != longCheckpoint {
		act()
		return
	}
	p.slow(p.Leader, slowPage)
	before := p.slowWrites(p.Leader)
	act()
	if pages := p.slowWrites(p.Leader) - before; pages < dirtyPages*9/10 {
		p.T.Fatalf("the primary wrote only %d pages to its slow disk", pages)
	}
}

// firstCheckpointLasts checks, in a case with a long checkpoint, that the one after the promotion is still writing.
func (p *pair) firstCheckpointLasts() {
	p.T.Helper()
	if p.trouble != longCheckpoint {
		return
	}
	before := p.slowWrites(p.Leader)
	p.Await("the new primary writes to its slow disk", func() bool { return p.slowWrites(p.Leader) > before+3 })
	if !p.Holds(p.Leader, `SELECT lpad(upper(to_hex(timeline_id)), 8, '0') < left(pg_walfile_name(pg_current_wal_lsn()), 8)
		FROM pg_control_checkpoint()`) {
		p.T.Fatal("the first checkpoint after the promotion has ended already")
	}
}

// pool takes every connection that is or becomes free on a member. After a start of PostgreSQL it waits for the agent's
// health check, as behind a load balancer, and lets the member's writer in first.
type pool struct {
	stop    context.CancelFunc // nil while the pool is empty
	running sync.WaitGroup
}

func (p *pool) fill(c *cluster) {
	if p.stop != nil {
		return
	}
	ctx, cancel := context.WithCancel(c.Ctx)
	p.stop = cancel
	for _, n := range c.Nodes() {
		p.running.Go(func() {
			for again(ctx) {
				if code, _, _ := n.Get(ctx, "/health"); code == http.StatusOK {
					occupy(ctx, n)
				}
			}
		})
	}
}

// drain closes all sessions of the pool.
func (p *pool) drain() {
	if p.stop != nil {
		p.stop()
		p.running.Wait()
		p.stop = nil
	}
}

// occupy holds all free connections until ctx or the server ends. It returns at once if the member's writer has none yet.
func occupy(ctx context.Context, n *sandbox.Node) {
	first, err := pgx.Connect(ctx, n.DSN())
	if err != nil {
		return
	}
	defer func() { _ = first.Close(ctx) }() // it has only read
	var writes bool
	err = first.QueryRow(ctx, "SELECT count(*) > 0 FROM pg_stat_activity WHERE query LIKE 'INSERT INTO rows_of_%'").Scan(&writes)
	for err == nil && writes && first.Ping(ctx) == nil {
		if conn, err := pgx.Connect(ctx, n.DSN()); err == nil {
			defer func() { _ = conn.Close(ctx) }() // it is idle
		} else if !again(ctx) {
			return
		}
	}
}

// again waits for the pool's next attempt, and reports whether there is to be one.
func again(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(200 * time.Millisecond):
		return true
	}
}
