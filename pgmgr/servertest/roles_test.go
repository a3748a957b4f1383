package servertest

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func (n *node) reconfigure(change func(*pgmgr.Config)) {
	n.t.Helper()
	cfg := n.Config()
	cfg.Parameters = maps.Clone(cfg.Parameters)
	change(&cfg)
	n.must("reconfigure", n.Reconfigure(cfg))
}

func (n *node) shows(name, want string) {
	n.t.Helper()
	n.eventually(name+" is "+want, func() error {
		got, err := n.trySQL("SHOW " + name)
		if err == nil && got != want {
			err = errors.New(got)
		}
		return err
	})
}

func TestAServerHasWhatItsRoleHas(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	trust := []string{"local all all trust", "host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"}
	byRole := func(c *pgmgr.Config) {
		c.Parameters["work_mem"] = "5MB"
		c.RecoveryConf = map[string]string{"recovery_min_apply_delay": "7ms"}
		c.PgHBA = trust
		c.Primary = pgmgr.Own{
			Parameters: map[string]string{"Work_Mem": "6MB", "archive_mode": "on"},
			PgHBA:      append([]string{"host all nobody 10.0.0.0/8 reject"}, trust...),
		}
		c.Replica = pgmgr.Own{Parameters: map[string]string{"hot_standby_feedback": "on", "recovery_min_apply_delay": "3ms", "nonsense": "1"}}
	}
	a := newNode(t, "a")
	a.reconfigure(byRole)
	a.startPrimary()
	a.shows("work_mem", "6MB")
	b := emptyNode(t, "b")
	b.reconfigure(byRole)
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	b.startReplica(a).awaitStreaming(a)
	b.shows("work_mem", "5MB")
	b.shows("hot_standby_feedback", "on")
	b.shows("recovery_min_apply_delay", "3ms")
	rules := func(n *node, want string) {
		t.Helper()
		if got := n.sql("SELECT count(*) FROM pg_hba_file_rules"); got != want {
			t.Errorf("%s has %s rules, want %s", n.name, got, want)
		}
	}
	rules(a, "4")
	rules(b, "3")
	a.stop()
	b.promote()
	b.must("configure", first(b.Configure(b.ctx())))
	b.shows("work_mem", "6MB")
	b.shows("hot_standby_feedback", "off")
	rules(b, "4")
	if st := b.observe(); !st.PendingRestart ||
		!strings.Contains(string(st.PendingReason), `"archive_mode":{"old_value":"off","new_value":"on"}`) {
		t.Errorf("pending: %s", st.PendingReason)
	}
	a.startReplica(b).awaitStreaming(b)
	a.shows("work_mem", "5MB")
	rules(a, "3")
}

// The superuser authenticates as the operating system's user. It can log in only locally, and cannot read another
// member's files.
func TestAMemberFollowsWithoutAWayForTheSuperuserToTheOthers(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	rules := []string{"local all all trust", "host replication copy 127.0.0.1/32 scram-sha-256", "host all all 127.0.0.1/32 scram-sha-256"}
	make := func(name string) *node {
		n := emptyNode(t, name)
		n.reconfigure(func(c *pgmgr.Config) {
			c.PgHBA, c.UsePgRewind, c.UseSlots = rules, false, false
			c.Replication = pgmgr.Credentials{Username: "copy", Password: "secret"}
		})
		return n
	}
	a := make("a")
	a.must("bootstrap", a.Bootstrap(a.ctx()))
	a.startPrimary()
	a.must("create roles", a.PostBootstrap(a.ctx()))
	b, c := make("b"), make("c")
	for _, n := range []*node{b, c} {
		n.must("clone", n.Clone(n.ctx(), a.upstream(), pgmgr.CloneOptions{}))
		n.startReplica(a).awaitStreaming(a)
	}
	a.stop()
	b.promote()
	b.insert(10)
	for _, n := range []*node{a, c} {
		n.wantVerdict(b, events.VerdictFollow)
		if n == a {
			n.startReplica(b)
		} else {
			up := b.upstream()
			n.must("follow", n.repoint(n.ctx(), &up, false))
		}
		n.awaitStreaming(b)
		n.wantVerdict(b, events.VerdictFollow) // with WAL of the new timeline to compare
	}
	// Another timeline of the same number, from the same place, is found out as well.
	c.stop()
	b.stop()
	c.must("start detached", c.Start(c.ctx(), pgmgr.StartOptions{Standby: true}))
	a.detach()
	a.promote()
	c.promote()
	a.wantVerdict(c, events.VerdictClone)
}

// A distribution may give PostgreSQL's binaries other names.
func TestProgramsMayHaveOtherNames(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	bin := filepath.Join(pgtest.SocketDir(t), "bin")
	if err := os.Mkdir(bin, 0o700); err != nil {
		t.Fatal(err)
	}
	names := map[string]string{}
	for _, executable := range []string{"postgres", "initdb", "pg_controldata", "pg_basebackup", "pg_rewind"} {
		names[executable] = "my" + executable
		if err := os.Symlink(filepath.Join(pgtest.BinDir(t), executable), filepath.Join(bin, "my"+executable)); err != nil {
			t.Fatal(err)
		}
	}
	a, b := emptyNode(t, "a"), emptyNode(t, "b")
	for _, n := range []*node{a, b} {
		n.reconfigure(func(c *pgmgr.Config) { c.BinDir, c.BinName = bin, names })
	}
	a.must("bootstrap", a.Bootstrap(a.ctx()))
	a.startPrimary()
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	b.startReplica(a).awaitStreaming(a)
}
