package cli

import (
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// contentOfShop reads the table of stock directly, and through its index and visibility map.
const contentOfShop = `SET enable_seqscan = off; SELECT concat_ws(' ', (SELECT md5(string_agg(s::text, '' ORDER BY id)) FROM stock s),
	(SELECT sum(id) FROM stock), (SELECT count(*) FROM stock WHERE tags @> '{3}'), (SELECT count(*) FROM pg_check_visible('stock')))`

// stocked creates the kinds of data that are known to break on standbys upgraded with rsync.
func (l *live) stocked() {
	l.onPrimary(`CREATE EXTENSION amcheck; CREATE EXTENSION pg_visibility; CREATE UNLOGGED TABLE scratch (id serial PRIMARY KEY);
		CREATE TABLE stock (id serial PRIMARY KEY, n int, tags int[],
s text); CREATE INDEX ON stock USING gin (tags); CREATE INDEX ON stock USING hash (n);
		INSERT INTO stock (n, tags, s) SELECT i, ARRAY[i % 7], repeat(md5(i::text), 9) FROM generate_series(1, 40000) i; INSERT INTO scratch DEFAULT VALUES`,
		"VACUUM stock",
		"BEGIN; SELECT FROM stock WHERE id < 500 FOR KEY SHARE; SAVEPOINT s; UPDATE stock SET n = -n WHERE id < 500; COMMIT") // multixacts
}

// standbysAreSound makes each standby the primary once, and compares it with the first.
func (l *live) standbysAreSound(bin string) {
	l.T.Helper()
	l.onPrimary("UPDATE stock SET n = n + 1 WHERE id % 50 = 0", "INSERT INTO stock (n) VALUES (0)")
	want, err := l.Leader.Ask(l.Ctx, contentOfShop)
	l.Must(err)
	l.allAnswer(contentOfShop, want)
	for _, n := range l.Standbys() {
		l.regent("Successfully", "switchover", "--force", "--candidate", n.Name())
		l.Whole()
		l.onPrimary("INSERT INTO scratch DEFAULT VALUES",
			"SELECT bt_index_parent_check(c.oid, true) FROM pg_class c JOIN pg_am a ON a.oid = relam WHERE amname = 'btree' AND relkind = 'i'")
		l.allAnswer("SELECT count(*) FROM verify_heapam('stock')", "0")
	}
	l.amcheck(bin)
	for _, n := range append(l.Standbys(), l.Leader) {
		l.Must(n.StopAgent(l.Ctx))
		if out, err := exec.CommandContext(l.Ctx, bin+"/pg_checksums", "-D", n.DataDir()).CombinedOutput(); err != nil {
			l.T.Errorf("%s: %v: %s", n.Name(), err, out)
		}
	}
}

func matches(pattern string) func() bool {
	return func() bool { found, _ := filepath.Glob(pattern); return len(found) > 0 }
}

func (l *live) crash(n *sandbox.Node, when func() bool) {
	l.atOnceWhen(when)
	l.Must(n.KillNode())
	l.Must(n.PowerOn())
}

// Rows are updated in place until the shutdown, so file sizes do not reveal the changes. One standby is down while the
// new primary recycles WAL.
func TestStandbysThatAreKilledWhileTheyReuseTheirFilesAreSound(t *testing.T) {
	testset.OnlyAll(t)
	to := pgtest.BinDirOf(t, 19)
	l := startWith(t, roomy(sandbox.Options{
		PGBin: pgtest.BinDirOf(t, 15), SmallSegments: true, Parameters: []string{"max_wal_size: 4MB", "min_wal_size: 2MB", "wal_keep_size: 16MB"},
	}))
	l.stocked()
	l.allRun(15)
	p, keeps, shares := l.Leader, l.Standbys()[0], l.Standbys()[1]
	var updates sync.WaitGroup
	updates.Go(func() {
		for err := error(nil); err == nil; { // until the stop
			_, err = p.Ask(l.Ctx, "UPDATE stock SET s = reverse(s) WHERE id = (SELECT (random() * 40000)::int)")
		}
	})
	l.underWrites(func() {
		l.abandoned(fileHas(p.LogFile(), "note the record"), "pg-upgrade", "--to-bin", to, "--link", "--force")
		updates.Wait()
		l.atOnceWhen(fileHas(p.LogFile(), "take the leader lock"))
		shares.PowerOff()
		l.Must(shares.KillNode())
		l.crash(keeps, matches(keeps.DataDir()+".staged-*/base/*/*"))
		l.Must(keeps.AwaitAnswer(l.Ctx, "SELECT status FROM pg_stat_wal_receiver", "streaming"))
		for range 4 { // more than wal_keep_size
			l.onPrimary("UPDATE stock SET n = n + 1 WHERE id % 3 = 0", "CHECKPOINT")
		}
		l.Must(shares.PowerOn())
		l.crash(shares, matches(shares.DataDir()+".staged-*/base/*/*"))
		l.dialogue("", 0, "runs PostgreSQL 19", "pg-upgrade", "--resume")
	})
	for _, n := range l.Standbys() {
		if !fileHas(n.LogFile(), "built from this member's own files")() {
			t.Errorf("%s was copied", n.Name())
		}
	}
	if matches(l.Dir() + "/*/data.[sm]*")() {
		t.Error("a mirror or a staging directory is left")
	}
	l.standbysAreSound(to)
}

// The standby that keeps its old data has paused its replay. The other cascades from it, and a query blocks its replay.
func TestAStandbyWithPausedReplayIsCopiedAndIsStillTheWayBack(t *testing.T) {
	testset.OnlyAll(t)
	to := pgtest.BinDirOf(t, 17)
	l := startWith(t, roomy(sandbox.Options{PGBin: pgtest.BinDirOf(t, 15), Parameters: []string{"max_standby_streaming_delay: -1"}}))
	l.stocked()
	paused, below := l.Standbys()[0], l.Standbys()[1]
	l.retag(below, "replicatefrom: "+paused.Name())
	l.Must(paused.AwaitAnswer(l.Ctx, "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'", "1"))
	l.onPrimary("CREATE TABLE t AS SELECT 1 AS id")
	l.Must(below.AwaitAnswer(l.Ctx, sumOfRows, "1"))
	conn, err := pgx.Connect(l.Ctx, below.DSN())
	l.Must(err)
	defer func() { _ = conn.Close(l.Ctx) }() // the server has ended it
	_, err = conn.Exec(l.Ctx, "BEGIN; SELECT FROM t")
	l.Must(err)
	_, err = paused.Ask(l.Ctx, "SELECT pg_wal_replay_pause()")
	l.Must(err)
	l.onPrimary("TRUNCATE t", "INSERT INTO t VALUES (10)", "UPDATE stock SET n = 0")
	l.dialogue("", 0, below.Name()+" has reused & "+paused.Name()+" makes a new copy\nclosed to applications", "pg-upgrade", "--to-bin", to,
		"--link", "--hold", "--force")
	for _, n := range l.Nodes() {
		l.Must(n.AwaitAnswer(l.Ctx, "SELECT concat_ws(' ', sum(n), (SELECT sum(id) FROM t), left(version(), 13)) FROM stock",
			"0 10 PostgreSQL 17"))
	}
	l.dialogue("", 0, "is back at its data", "pg-upgrade", "--revert", "--force")
	for _, n := range l.Nodes() {
		l.Must(n.AwaitAnswer(l.Ctx, "SELECT concat_ws(' ', sum(n), (SELECT sum(id) FROM t), left(version(), 13)) FROM stock",
			"0 10 PostgreSQL 15"))
	}
	l.amcheck(pgtest.BinDirOf(t, 15))
}

// The archive has the history of the old data's second timeline, and the new data begins at the first again.
func TestAnUpgradeAfterASwitchoverIsNotMisledByTheOldArchive(t *testing.T) {
	testset.OnlyAll(t)
	to := pgtest.BinDirOf(t, 17)
	l, _ := backedUp(t, sandbox.RaftStore)
	l.switchOver()
	l.allAnswer(sumOfRows, "1")
	l.dialogue("", 1, "give --hold", "pg-upgrade", "--to-bin", to, "--link", "--force")
	l.dialogue("", 0, "closed to applications", "pg-upgrade", "--to-bin", to, "--link", "--hold", "--force")
	l.dialogue("", 0, "is open to applications", "pg-upgrade", "--open")
	l.dialogue("", 0, "Finished", "pg-upgrade", "--finish", "--force")
	l.onPrimary("INSERT INTO t VALUES (10)")
	l.allAnswer(sumOfRows, "11")
	l.regent("", "restart", "demo", l.replica().Name(), "--force")
	l.regent("", "reinit", "demo", l.Standbys()[1].Name(), "--force", "--wait")
	l.onPrimary("INSERT INTO t VALUES (100)")
	l.allAnswer(sumOfRows, "111")
	l.switchOver()
	l.Whole()
	l.onPrimary("INSERT INTO t VALUES (1000)")
	l.allAnswer(sumOfRows, "1111")
	l.amcheck(to)
}
