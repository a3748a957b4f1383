package cli

import (
	"path/filepath"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// admits reports whether the role app can log in to a member.
func (l *live) admits(n *sandbox.Node) bool {
	cfg, err := pgx.ParseConfig(n.DSN())
	l.Must(err)
	cfg.User, cfg.Password = "app", "secret"
	conn, err := pgx.ConnectConfig(l.Ctx, cfg)
	if err == nil {
		l.Must(conn.Close(l.Ctx))
	}
	return err == nil
}

func (l *live) keepsOut(nodes ...*sandbox.Node) {
	l.T.Helper()
	for _, n := range nodes {
		if l.admits(n) || l.health(n, "/primary") == 200 || l.health(n, "/replica") == 200 {
			l.T.Errorf("%s is open: login %t, /primary %d, /replica %d", n.Name(), l.admits(n), l.health(n, "/primary"), l.health(n, "/replica"))
		}
	}
}

// laterTimelines are the archive's files of other timelines than the first.
func (l *live) laterTimelines(archive string) []string {
	all, err := filepath.Glob(archive + "/0000000[2-9]*")
	l.Must(err)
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
		l.keepsOut(l.Nodes()...)
	}
	l.Whole()
	first = l.Leader
	write("101")
	l.switchOver()
	l.Whole()
	write("201")
	lost := l.Leader
	lost.PowerOff()
	l.Must(lost.KillNode())
	_, err := l.AwaitPrimary(l.Ctx)
	l.Must(err)
	l.Must(lost.PowerOn())
	l.Whole()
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
	last := l.sql(l.Leader, "pg_walfile_name(pg_switch_wal())")
	l.Await("the old data archives", fileHas(filepath.Join(archive, last), ""))
	for _, n := range l.Nodes() {
		l.Await(n.Name()+" lets applications in", func() bool { return l.admits(n) })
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
	if late == l.Leader {
		l.switchOver()
		l.Whole()
	}
	l.Must(late.StopAgent(l.Ctx))
	l.dialogue("", 0, "", "restore", "--open", "--force")
	l.Must(late.PowerOn())
	l.allAnswer(sumOfRows, "301")
	for _, n := range l.Nodes() {
		l.Await(n.Name()+" lets applications in", func() bool { return l.admits(n) })
	}
	last := l.sql(l.Leader, "pg_walfile_name(pg_switch_wal())")
	l.Await("the new data archives", fileHas(filepath.Join(archive, last), ""))
	l.Await("the spools are empty", func() bool {
		queued, _ := filepath.Glob(l.Dir() + "/*/data.unarchived/pg_wal/0*")
		linked, _ := filepath.Glob(l.Dir() + "/*/data/pg_wal/unarchived/0*")
		return len(queued)+len(linked) == 0
	})
	l.dialogue("", 0, "Finished", "restore", "--finish", "--force")
	l.dialogue("", 0, "is restored", "restore", "--force")
	l.allAnswer(sumOfRows, "301")
}
