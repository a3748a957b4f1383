package servertest

import (
	"os"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
)

// namesakes returns two primaries that have begun timeline 2 at one position, and have written several segments since.
func namesakes(t *testing.T) (a, b *node, first string) {
	t.Helper()
	a = newNode(t, "a").startPrimary()
	b = replicaOf(t, "b", a)
	a.stop()
	b.detach()
	a.startsAlone()
	for i, n := range []*node{a, b} {
		n.promote()
		first = n.sql("SELECT pg_walfile_name(pg_switch_wal() - 1)")
		n.insert(100 + 1000*i)
		n.checkpointed().insert(10)
	}
	return a, b, first
}

func (n *node) startsAlone() {
	n.t.Helper()
	n.must("start as a standby", n.Start(n.ctx(), pgmgr.StartOptions{Standby: true}))
}

func TestNoRewindBeginsAtAFalseFork(t *testing.T) {
	testset.OnlyAll(t)
	for _, name := range []string{"this side went on", "the other side went on", "this side went on, and the first record is gone"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b, first := namesakes(t)
			next := b
			if strings.HasPrefix(name, "this") {
				next = a
			}
			next.stop()
			next.startsAlone()
			next.promote()
			next.checkpointed()
			a.stop()
			if strings.HasSuffix(name, "gone") {
				a.must("recycle", os.Remove(a.Config().WALPath(first)))
			}
			history, err := a.TimelineHistory(2)
			a.must("read the history", err)
			if d := a.wantVerdict(b, events.VerdictClone); d.ForkLSN != history[0].LSN {
				t.Errorf("the true fork is %s: %+v", history[0].LSN, d)
			}
			a.wantClass("rewind", a.Rewind(a.ctx(), b.upstream()), pgmgr.ErrUnusable)
			a.startsAlone()
			a.must("count", wants(a.sql("SELECT count(*) FROM t"), "110"))
		})
	}
}

func TestNoRewindBeginsWithoutTheWALAtTheFork(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	diverge(t, a, b)
	a.stop()
	b.promote()
	first := b.sql("SELECT pg_walfile_name(pg_switch_wal() - 1)")
	b.checkpointed().must("recycle", os.Remove(b.Config().WALPath(first)))
	a.wantClass("rewind", a.Rewind(a.ctx(), b.upstream()), pgmgr.ErrUnusable)
	a.startsAlone()
}

func TestTheRemotesArchiveOverwritesNoLocalWAL(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a, b, _ := namesakes(t)
	a.stop()
	a.with(func(c *pgmgr.Config) {
		c.Standby, c.RecoveryConf = &pgmgr.StandbyCluster{}, map[string]string{"restore_command": "cp " + b.Config().WALPath("%f") + " %p"}
	})
	a.startsAlone()
	a.must("count", wants(a.sql("SELECT count(*) FROM t"), "110"))
}

func (n *node) wantObjection(remote *node, want string) {
	n.t.Helper()
	st := n.observe()
	servers, err := n.ExamineRemote(n.ctx(), remote.upstream())
	if _, got := succession.CheckRemote(servers, st); !strings.Contains(got, want) || want == "" && got != "" {
		n.t.Errorf("got %q, want %q: %+v, %v", got, want, servers, err)
	}
}

func TestTheRemoteIsExaminedBeforeAPromotion(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	named, leader := replicaOf(t, "named", a), replicaOf(t, "leader", a)
	leader.wantObjection(named, a.upstream().Addr()+" is still a primary")
	a.stop()
	leader.wantObjection(named, "")

	leader.promote()
	leader.insert(1000)
	leader.stop()
	leader.startsAlone()
	leader.wantObjection(named, "")
	a.startPrimary().insert(1)
	a.stop()
	a.startsAlone()
	leader.wantObjection(a, "has WAL that this cluster can't receive")
}

func TestARemoteThatFailsALoginIsNotTakenForDead(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	leader := replicaOf(t, "leader", a)
	login := leader.Config().Replication
	for _, spoil := range []func(*pgmgr.Credentials){
		func(c *pgmgr.Credentials) { c.Username = "nobody" },
		func(c *pgmgr.Credentials) { c.SSLMode = "require" },
		func(c *pgmgr.Credentials) { c.ChannelBinding = "require" },
		func(c *pgmgr.Credentials) {
			c.SSLMode, c.SSLRootCert = "verify-full", leader.Config().DataPath("missing.crt")
		},
	} {
		leader.with(func(c *pgmgr.Config) {
			c.Replication = login
			spoil(&c.Replication)
		})
		leader.wantObjection(a, "is running, and can't be checked")
	}
}

func TestAnIdlePrimaryIsNoticedWithoutTheSuperuser(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	a.sql("CREATE USER weak PASSWORD 'weak'")
	named, leader := replicaOf(t, "named", a), replicaOf(t, "leader", a)
	leader.observe() // its connection outlasts the change of the login
	leader.with(func(c *pgmgr.Config) {
		c.Superuser.Username, c.Rewind = "nobody", pgmgr.Credentials{Username: "weak", Password: "weak"}
	})
	leader.wantObjection(named, "has not shut down")
	a.stop()
	leader.wantObjection(named, "")
	a.startsAlone() // as after a demotion by Patroni
	named.eventually("it streams", func() error { return wants(named.sql("SELECT count(*) FROM pg_stat_wal_receiver"), "1") })
	leader.wantObjection(named, "")
}

func TestARecordWithALongDescriptionAtTheForkIsRead(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	b := replicaOf(t, "b", a)
	b.awaitReplayed(a)
	b.promote()
	a.sql("SELECT pg_logical_emit_message(true, 'outbox', repeat('x', 100000))")
	a.kill()
	a.wantVerdict(b.checkpointed(), events.VerdictRewind)
}
