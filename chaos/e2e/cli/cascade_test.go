package cli

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
)

func (l *live) retag(n *sandbox.Node, tags string) {
	l.T.Helper()
	text, err := os.ReadFile(n.ConfigFile())
	l.Must(err)
	rest, _, _ := strings.Cut(string(text), "\ntags:")
	l.Must(os.WriteFile(n.ConfigFile(), []byte(rest+"\ntags: {"+tags+"}\n"), 0o600))
	l.regent("Reload request received", "reload", "demo", n.Name(), "--force")
}

// A cascading replica keeps receiving rows whatever happens to its upstream, and returns to that upstream when it can.
func TestCascading(t *testing.T) {
	testcluster.Parallel(t)
	o := unhurried(3)
	o.Postgres = "recovery_conf: {restore_command: 'false'}"
	l := startWith(t, o)
	top, middle, leaf := l.Leader, l.Standbys()[0], l.Standbys()[1]
	l.execute(top, "CREATE TABLE t AS SELECT 0 AS n")
	feeds := func(from, to *sandbox.Node) {
		t.Helper()
		l.answers(fmt.Sprintf("SELECT state FROM pg_stat_replication WHERE application_name = '%s'", to.Name()), "streaming", from)
		l.answers("SELECT n FROM t", l.execute(l.Leader, "UPDATE t SET n = n + 1 RETURNING n"), to)
	}
	l.retag(leaf, "replicatefrom: "+middle.Name())
	feeds(middle, leaf)
	for _, end := range []func() error{
		func() error { return middle.StopAgent(l.Ctx) },
		func() error { middle.PowerOff(); return middle.KillNode() },
	} {
		l.Must(end())
		feeds(top, leaf)
		l.Must(middle.PowerOn())
		feeds(middle, leaf)
	}

	l.retag(middle, "replicatefrom: "+leaf.Name())
	feeds(top, leaf)
	feeds(top, middle)
	l.Await("the ring is named", func() bool {
		return strings.Contains(fmt.Sprint(own(l.member(leaf), "reason")), "the replicatefrom tags form a cycle")
	})

	l.regent("Successfully switched over", "switchover", "--leader", top.Name(), "--candidate", middle.Name(), "--force")
	l.Whole()
	feeds(middle, leaf)

	l.retag(leaf, "nostream: true")
	l.Await("the store says where its WAL is from", func() bool {
		states, _ := middle.Published(l.Ctx)
		return states[leaf.Name()] == "in archive recovery"
	})
}
