package cli

import (
	"path/filepath"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/pgregent/regent/internal/lab/sandbox"
	"github.com/pgregent/regent/internal/lab/testset"
)

// admits reports whether the role app can log in to a member.
func (l *live) admits(n *sandbox.Node) bool {
	cfg, err := pgx.ParseConfig(n.DSN())
	l.must(err)
	cfg.User, cfg.Password = "app", "secret"
	conn, err := pgx.ConnectConfig(l.ctx, cfg)
	if err == nil {
		l.must(conn.Close(l.ctx))
	}
	return err == nil
}

func (l *live) keepsOut(nodes ...*sandbox.Node) {
	l.t.Helper()
	for _, n := range nodes {
		if l.admits(n) || l.health(n, "/primary") == 200 || l.health(n, "/replica") == 200 {
			l.t.Errorf("%s is open: login %t, /primary %d, /replica %d", n.Name(), l.admits(n), l.health(n, "/primary"), l.health(n, "/replica"))
		}
	}
}

// laterTimelines are the archive's files of other timelines than the first.
func (l *live) laterTimelines(archive string) []string {
	all, err := filepath.Glob(archive + "/0000000[2-9]*")
	l.must(err)
	return all
}

// heldAndMoved is a held restore that has had a switchover and a failover, with WAL written under each primary.
func heldAndMoved(t *testing.T) (l *live, archive string, first *sandbox.Node) {
	l, archive = backedUp(t, sandbox.RaftStore)
	l.onPrimary("CREATE ROLE app LOGIN PASSWORD 'secret'", "SELECT pg_create_restore_point('mark')", "INSERT INTO t VALUES (10)")
	l.dialogue("", 0, "", "restore", "--to-name", "mark", "--hold", "--force")
	write := func(sum string) {
		l.onPrimary("INSERT INTO t VALUES (100)", "SELECT pg_switch_wal()", "CHECKPOINT")
		l.allAnswer(sumOfRows, sum)
		l.keepsOut(l.c.Nodes()...)
	}
	l.whole()
	first = l.primary
	write("101")
	l.switchOver()
	l.whole()
	write("201")
	lost := l.primary
	lost.PowerOff()
	l.must(lost.KillNode())
	_, err := l.c.AwaitPrimary(l.ctx)
	l.must(err)
	l.must(lost.PowerOn())
	l.whole()
	write("301")
	if found := l.laterTimelines(archive); len(found) > 0 {
		t.Errorf("archived during the hold: %v", found)
	}
	return l, archive, first
}

func TestHeldDataThatChangedItsPrimaryIsRevertedWithoutATrace(t *testing.T) {
	testset.OnlyAll(t)
	l, archive, _ := heldAndMoved(t)
	l.dialogue("", 0, "is back at its data", "restore", "--revert", "--force")
	l.allAnswer(sumOfRows, "11")
	last := l.sql(l.primary, "pg_walfile_name(pg_switch_wal())")
	l.await("the old data archives", fileHas(filepath.Join(archive, last), ""))
	for _, n := range l.c.Nodes() {
		l.await(n.Name()+" lets applications in", func() bool { return l.admits(n) })
	}
	l.dialogue("", 0, "Finished", "restore", "--finish", "--force")
	if found := l.laterTimelines(archive); len(found) > 0 {
		t.Errorf("archived after the revert: %v", found)
	}
}

// A second restore from the first backup shows that the archive has all that was written during the hold.
func TestHeldDataThatChangedItsPrimaryIsArchivedWhenItIsOpened(t *testing.T) {
	testset.OnlyAll(t)
	l, archive, late := heldAndMoved(t) // only late has the first segments
	if late == l.primary {
		l.switchOver()
		l.whole()
	}
	l.must(late.StopAgent(l.ctx))
	l.dialogue("", 0, "", "restore", "--open", "--force")
	l.must(late.PowerOn())
	l.allAnswer(sumOfRows, "301")
	for _, n := range l.c.Nodes() {
		l.await(n.Name()+" lets applications in", func() bool { return l.admits(n) })
	}
	last := l.sql(l.primary, "pg_walfile_name(pg_switch_wal())")
	l.await("the new data archives", fileHas(filepath.Join(archive, last), ""))
	l.await("the spools are empty", func() bool {
		queued, _ := filepath.Glob(l.c.Dir() + "/*/data.unarchived/pg_wal/0*")
		linked, _ := filepath.Glob(l.c.Dir() + "/*/data/pg_wal/unarchived/0*")
		return len(queued)+len(linked) == 0
	})
	l.dialogue("", 0, "Finished", "restore", "--finish", "--force")
	l.dialogue("", 0, "is restored", "restore", "--force")
	l.allAnswer(sumOfRows, "301")
}
