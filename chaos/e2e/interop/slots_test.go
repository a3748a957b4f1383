package interop

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// A logical decoding consumer gets every row that the cluster has at the end, across switchovers and across failovers
// with a rewind. Throughout, transactions are open, and the catalog is changed and vacuumed.
func TestAConsumerMissesNoChange(t *testing.T) {
	testcluster.Parallel(t)
	failovers, ttl := 1, 10*time.Second
	if testset.Extra(t, "twenty failovers") {
		failovers, ttl = 20, 3*time.Second
	}
	w := newSlotStory(t, Options{Store: "raft", Members: []sandbox.Program{r, r, r}, TTL: ttl, LoopWait: time.Second / 2,
		RetryTimeout: (ttl / 3).Truncate(time.Second)})
	for i := range failovers {
		if i%4 == 0 {
			w.switchover()
		}
		w.failover()
	}
	w.judge()
	w.prints(w.ready(), "missed changes", true, "list") // it has read what the killed leaders lost
	w.releases()
	w.must(w.ready().PatchConfig(w.ctx, `{"slots":null}`))
	for _, n := range w.Nodes() {
		w.holds(n, "SELECT count(*) = 2 AND bool_and(slot_name LIKE 'n_') FROM pg_replication_slots")
	}
}

// If PostgreSQL synchronizes the slots, no agent copies them, and the consumer still misses nothing.
func TestPostgreSQLSynchronizesSlotsItself(t *testing.T) {
	testcluster.Parallel(t)
	w := newSlotStory(t, Options{Store: "raft", Members: []sandbox.Program{r, r, r}, Postgres: 17, TTL: 5 * time.Second,
		LoopWait: time.Second / 2, RetryTimeout: time.Second})
	leader := w.copied()
	for _, n := range w.Nodes() {
		w.holds(n, fmt.Sprintf("SELECT failover AND synced = %t FROM pg_replication_slots WHERE slot_name = 'cdc'", n != leader))
		if w.said(n, "a logical slot was copied") > 0 {
			t.Errorf("%s has copied the slot", n.Name())
		}
	}
	w.switchover()
	w.failover()
	w.judge()
}

// Patroni and Regent copy and advance each other's slots.
func TestSlotsAreSharedWithPatroni(t *testing.T) {
	testcluster.Parallel(t)
	for i, s := range []Options{{Store: "etcd3", Members: []sandbox.Program{p, r}}, {Store: "consul", Members: []sandbox.Program{r, p}}} {
		t.Run(s.Store, func(t *testing.T) {
			if i > 0 {
				testset.OnlyAll(t)
			}
			w := newSlotStory(t, s)
			w.switchover()
			w.switchover()
			w.judge()
		})
	}
}

// A member that can never be leader has no copy of the slot, and forwards the feedback of a member that has one. A
// missing slot is re-created, and that is reported.
func TestACopyBehindAMemberThatNeverLeads(t *testing.T) {
	testset.OnlyAll(t)
	testcluster.Parallel(t)
	w := newSlotStory(t, Options{Store: "etcd3", Members: []sandbox.Program{r, r, r}}, "", "nofailover: true", "replicatefrom: n2")
	leader, middle, last := w.Nodes()[0], w.Nodes()[1], w.Nodes()[2]
	w.says(last, "is safe to be used after a failover")
	w.holds(leader, "SELECT bool_and((catalog_xmin IS NULL) = (slot_name = 'n3')) FROM pg_replication_slots WHERE slot_name LIKE 'n_'")
	w.holds(middle, "SELECT string_agg(slot_name, ',') = 'n3' FROM pg_replication_slots")
	_, err := w.ask(leader.DSN(), "CREATE DATABASE shop")
	w.must(err)
	_, err = w.Regent(w.ctx, leader, edit("-s", "slots.orders.database=shop", "-s", "slots.orders.plugin=pgoutput")...)
	w.must(err)
	w.holds(last, "SELECT database = 'shop' FROM pg_replication_slots WHERE slot_name = 'orders'")
	w.stop()
	w.holds(leader, "SELECT true FROM pg_drop_replication_slot('cdc')")
	w.says(leader, "has to be re-created")
	w.holds(leader, "SELECT true FROM pg_replication_slots WHERE slot_name = 'cdc'")
}

// slotStory is a cluster with the logical slot cdc and the physical one backup, writers and a consumer.
type slotStory struct {
	*Cluster
	t    *testing.T
	ctx  context.Context
	stop func()
	// stopped makes the consumer read nothing. slow makes it read more slowly than the writers write.
	stopped, slow atomic.Bool
	// unread leaves the slot backup where it is. Otherwise it follows the WAL, as it would with a reader.
	unread bool

	mu   sync.Mutex
	seen map[string]int
}

// copiedByRegent, passed instead of the tags, leaves sync_replication_slots off.
const copiedByRegent = "copied by Regent"

// newSlotStory gives the nth member the nth tag. If the options ask for PostgreSQL 17, PostgreSQL synchronizes the
// slots itself.
func newSlotStory(t *testing.T, o Options, tags ...string) *slotStory {
	t.Helper()
	if testing.Short() {
		t.Skip("real clusters are left out of -short")
	}
	w := &slotStory{Cluster: Start(t, o), t: t, ctx: t.Context(), seen: map[string]int{}}
	parameters := "        wal_level: logical\n        wal_receiver_status_interval: 1s\n        wal_retrieve_retry_interval: 500ms\n" +
		"        max_prepared_transactions: 4\n"
	if o.Postgres >= 17 && !slices.Contains(tags, copiedByRegent) {
		parameters += "        sync_replication_slots: 'on'\n"
	}
	for i, n := range w.Nodes() {
		w.must(n.AmendConfig("        shared_buffers:", parameters+"        shared_buffers:"))
		w.must(n.AmendConfig("  dcs:\n",
			"  dcs:\n    slots: {backup: {type: physical}, cdc: {type: logical, database: postgres, plugin: test_decoding}}\n"))
		if i < len(tags) && tags[i] != copiedByRegent {
			w.must(n.AmendConfig("\nrestapi:", "\ntags: {"+tags[i]+"}\nrestapi:"))
		}
		w.must(n.PowerOn())
		if i == 0 && o.Store != "raft" {
			w.holds(n, "SELECT true FROM pg_replication_slots WHERE slot_name = 'cdc'")
		}
	}
	w.await("the slot is made", func() error {
		return w.isTrue(w.DSN(), "SELECT confirmed_flush_lsn IS NOT NULL FROM pg_replication_slots WHERE slot_name = 'cdc'")
	})
	w.await("the table is made", func() error {
		return w.isTrue(w.DSN(), "CREATE TABLE IF NOT EXISTS changes (id text DEFAULT md5(random()::text || clock_timestamp())); SELECT true")
	})
	w.work()
	return w
}

// work starts the writers and the consumer.
func (w *slotStory) work() {
	ctx, cancel := context.WithCancel(w.ctx)
	var all sync.WaitGroup
	w.stop = func() { cancel(); all.Wait() }
	w.t.Cleanup(w.stop)
	repeat := func(pace time.Duration, step func(*pgconn.PgConn) error) {
		all.Go(func() {
			for sandbox.Pause(ctx, 50*time.Millisecond) == nil {
				if conn, err := pgconn.Connect(ctx, w.DSN()); err == nil {
					for step(conn) == nil && sandbox.Pause(ctx, pace) == nil {
					}
					_ = conn.Close(ctx)
				}
			}
		})
	}
	run := func(statements ...string) func(*pgconn.PgConn) error {
		return func(conn *pgconn.PgConn) (err error) {
			for _, sql := range statements {
				err = errors.Join(err, conn.Exec(ctx, sql).Close())
			}
			return err
		}
	}
	const insert = "INSERT INTO changes DEFAULT VALUES"
	repeat(10*time.Millisecond, run(insert))
	repeat(time.Millisecond, run(insert+"; SELECT pg_sleep(0.3)"))
	repeat(time.Second, run("CREATE TABLE brief AS SELECT 1 AS n", "DROP TABLE brief", "VACUUM pg_class, pg_attribute", "CHECKPOINT"))
	repeat(200*time.Millisecond, func(conn *pgconn.PgConn) error { return w.consume(ctx, conn) })
	if !w.unread {
		repeat(500*time.Millisecond, run("SELECT pg_replication_slot_advance('backup', pg_current_wal_lsn())"))
	}
}

// consume reads changes, and confirms only those that it has processed.
func (w *slotStory) consume(ctx context.Context, conn *pgconn.PgConn) error {
	if w.stopped.Load() {
		return nil
	}
	atMost := "NULL"
	if w.slow.Load() {
		atMost = "5"
	}
	got := conn.ExecParams(ctx, "SELECT lsn, data FROM pg_logical_slot_peek_changes('cdc', NULL, "+atMost+")", nil, nil, nil, nil).Read()
	if got.Err != nil || len(got.Rows) == 0 {
		return got.Err
	}
	w.mu.Lock()
	for _, row := range got.Rows {
		if id, ok := strings.CutPrefix(string(row[1]), "table public.changes: INSERT: id[text]:"); ok {
			w.seen[strings.Trim(id, "'")]++
		}
	}
	w.mu.Unlock()
	return conn.Exec(ctx,
		fmt.Sprintf("SELECT count(*) FROM pg_logical_slot_get_changes('cdc', '%s', NULL)", got.Rows[len(got.Rows)-1][0])).Close()
}

func (w *slotStory) count() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.seen)
}

func (w *slotStory) await(what string, check func() error) {
	w.t.Helper()
	k := testcluster.Kit{T: w.t, Ctx: w.ctx, Timeout: 150 * time.Second} // a failed copy is retried after a minute
	k.Eventually(what, check)
}

// ask returns the first column of the last statement.
func (w *slotStory) ask(dsn, sql string) (values []string, err error) {
	ctx, cancel := context.WithTimeout(w.ctx, 30*time.Second)
	defer cancel()
	conn, err := pgconn.Connect(ctx, dsn)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(ctx) }()
	results, err := conn.Exec(ctx, sql).ReadAll()
	if err != nil {
		return nil, err
	}
	for _, row := range results[len(results)-1].Rows {
		values = append(values, string(row[0]))
	}
	return values, nil
}

func (w *slotStory) isTrue(dsn, sql string) error {
	got, err := w.ask(dsn, sql)
	if err == nil && strings.Join(got, "") != "t" {
		return fmt.Errorf("the answer is %q", got)
	}
	return err
}

func (w *slotStory) holds(n *sandbox.Node, sql string) {
	w.t.Helper()
	w.await(n.Name()+": "+sql, func() error { return w.isTrue(n.DSN(), sql) })
}

func (w *slotStory) said(n *sandbox.Node, words string) int {
	w.t.Helper()
	log, err := os.ReadFile(n.LogFile())
	w.must(err)
	return strings.Count(string(log), words)
}

func (w *slotStory) says(n *sandbox.Node, words string) {
	w.t.Helper()
	w.await(n.Name()+" says "+words, func() error {
		if w.said(n, words) == 0 {
			return errors.New("it doesn't")
		}
		return nil
	})
}

// ready returns the leader when all others stream from it.
func (w *slotStory) ready() (leader *sandbox.Node) {
	w.t.Helper()
	w.await("all stream", func() (err error) {
		leader, err = w.StreamingNow(w.ctx)
		return err
	})
	return leader
}

// copied returns the leader once every standby has a copy of the slot, the leader retains catalog rows for it, and it
// has advanced since.
func (w *slotStory) copied() *sandbox.Node {
	w.t.Helper()
	leader := w.ready()
	w.holds(leader, "SELECT bool_and(active AND catalog_xmin IS NOT NULL) FROM pg_replication_slots WHERE slot_name LIKE 'n_'")
	now, err := w.ask(leader.DSN(), "SELECT pg_current_wal_lsn()")
	w.must(err)
	for _, n := range w.Nodes() {
		position := "confirmed_flush_lsn"
		if n.Program() == p { // its copy comes without a snapshot, and leaves changes out until it has made one
			position = "restart_lsn"
		}
		w.holds(n, "SELECT "+position+" > '"+now[0]+"' FROM pg_replication_slots WHERE slot_name = 'cdc' AND NOT temporary")
	}
	return w.ready()
}

func (w *slotStory) switchover() {
	w.t.Helper()
	from, to := w.copied(), w.Nodes()[0]
	if to == from {
		to = w.Nodes()[1]
	}
	w.moveLead(from, to)
}

func (w *slotStory) moveLead(from, to *sandbox.Node) {
	w.t.Helper()
	w.await("switch over", func() error {
		if w.isTrue(to.DSN(), "SELECT NOT pg_is_in_recovery()") == nil {
			return nil
		}
		_, err := from.Switchover(w.ctx, from.Name(), to.Name())
		return err
	})
}

// failover kills the leader when its consumer has read what no standby has.
func (w *slotStory) failover() {
	w.t.Helper()
	leader := w.copied()
	senders, err := w.ask(leader.DSN(), "SELECT pid FROM pg_stat_replication")
	w.must(err)
	for _, pid := range leader.Servers() {
		if slices.Contains(senders, strconv.Itoa(pid)) {
			w.must(syscall.Kill(pid, syscall.SIGSTOP))
		}
	}
	// A frozen walsender may hold a lock that the others need, so a failure is tolerated.
	ctx, cancel := context.WithTimeout(w.ctx, 2*time.Second)
	defer cancel()
	for before := w.count(); w.count() < before+50 && wait(ctx); {
	}
	w.must(leader.KillNode())
	w.await("another leads", func() error { return w.isTrue(w.DSN(), "SELECT true") })
	w.must(leader.PowerOn())
}

func (w *slotStory) judge() {
	w.t.Helper()
	leader := w.copied()
	rows, err := w.ask(leader.DSN(), "SELECT id FROM changes")
	w.must(err)
	w.copied() // the consumer has confirmed all of them
	w.stop()
	missing, again, copies := 0, 0, 0
	for _, id := range rows {
		if w.seen[id] == 0 {
			missing++
		} else if w.seen[id] > 1 {
			again++
		}
	}
	for _, n := range w.Nodes() {
		copies += w.said(n, "a logical slot was copied")
		if w.said(n, "has to be re-created")+w.said(n, "invariant violated") > 0 {
			w.t.Errorf("%s made a slot again, or violated an invariant", n.Name())
		}
	}
	w.t.Logf("%d rows, %d missing, %d seen more than once; %d copies were made", len(rows), missing, again, copies)
	if missing > 0 || len(rows) == 0 {
		w.t.Error("the consumer has not seen every row")
	}
}

// releases checks that no physical slot on a standby retains rows, or WAL that its reader already has.
func (w *slotStory) releases() {
	w.t.Helper()
	leader := w.ready()
	end, err := w.ask(leader.DSN(), "SELECT pg_switch_wal()")
	w.must(err)
	w.holds(leader, "INSERT INTO changes DEFAULT VALUES RETURNING true")
	w.holds(leader, "SELECT true FROM pg_replication_slot_advance('backup', pg_current_wal_lsn())")
	for _, n := range w.Nodes() {
		w.holds(n, "SELECT count(*) = 3 FROM pg_replication_slots WHERE slot_type = 'physical' AND restart_lsn > '"+end[0]+
			"' AND (active OR xmin IS NULL AND catalog_xmin IS NULL)")
	}
}
