package cli

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/internal/sandbox/workload"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// unhurried returns timings under which a busy host does not lose a lease.
func unhurried(nodes int) sandbox.Options {
	return sandbox.Options{Nodes: nodes, TTL: 10 * time.Second, LoopWait: time.Second, RetryTimeout: 3 * time.Second}
}

// followedBy starts a standby cluster of this one; more goes into its section standby_cluster.
func (l *live) followedBy(o sandbox.Options, more string) *live {
	l.T.Helper()
	host, port := l.AsRemote()
	o.Scope, o.Twin, o.Shared = "far", l.Cluster, fmt.Sprintf("standby_cluster: {host: %q, port: %q%s}", host, port, more)
	b := prepare(l.T, o)
	b.Must(b.PowerOn())
	b.relays(b.Nodes()...)
	return b
}

// relays waits until one of the nodes is the standby leader and all stream. That node then counts as l.primary.
func (l *live) relays(nodes ...*sandbox.Node) {
	l.T.Helper()
	leader, err := sandbox.AwaitStandbyLeader(l.Ctx, nodes...)
	l.Must(err)
	l.Leader = leader
}

func (l *live) execute(n *sandbox.Node, sql string) string {
	l.T.Helper()
	got, err := n.Ask(l.Ctx, sql)
	l.Must(err)
	return got
}

func (l *live) answers(sql, want string, nodes ...*sandbox.Node) {
	l.T.Helper()
	for _, n := range nodes {
		l.Must(n.AwaitAnswer(l.Ctx, sql, want))
	}
}

func (l *live) gauge(n *sandbox.Node, name string) {
	l.T.Helper()
	l.Await(name+" is 1", func() bool {
		samples, _ := n.Metrics(l.Ctx)
		return slices.ContainsFunc(samples, func(s sandbox.Sample) bool { return s.Name == name && s.Value == 1 })
	})
}

// Two clusters in synchronous mode, whose members have the same names, change roles and change back under a writer.
func TestTwoClustersChangeRoles(t *testing.T) {
	testcluster.Parallel(t)
	o := unhurried(2)
	o.Sync, o.Setup = true, sandbox.Setup{Logins: sandbox.PeerLogins, Rejoin: sandbox.RejoinByHand, Watchdog: true}
	a := startWith(t, o)
	b := a.followedBy(o, "")
	if out, err := b.typed(b.Leader, "", "promote-cluster", "--force"); err == nil || !strings.Contains(out, "is still a primary") {
		t.Fatalf("a promotion beside the remote's primary: %v\n%s", err, out)
	}
	origin, names := time.Now(), a.PortNames()
	for port, name := range b.PortNames() {
		names[port] = "far-" + name
	}
	var addrs []string
	for port := range maps.Keys(names) {
		addrs = append(addrs, fmt.Sprint("127.0.0.1:", port))
	}
	dsn := a.DSNAt(strings.Join(addrs, ",")) + "&target_session_attrs=read-write"
	writer := workload.NewWriter(workload.WriterConfig{DSN: dsn, Nodes: names, Origin: origin, Patience: 15 * time.Second})
	writing, stop := context.WithCancel(a.Ctx)
	var work sync.WaitGroup
	work.Go(func() { _ = writer.Run(writing) }) // Await tells what keeps it from writing
	defer work.Wait()
	defer stop()
	a.Must(writer.Await(a.Ctx, 50, 0))
	for round := range 2 {
		began := time.Since(origin)
		host, port := b.AsRemote()
		if round == 1 { // one host is followed although it is a standby: for a moment each cluster follows the other
			i := slices.Index(b.Nodes(), b.Leader)
			host, port = strings.Split(host, ",")[i], strings.Split(port, ",")[i]
		}
		a.regent("cluster is successfully demoted", "demote-cluster", "--host", host, "--port", port, "--force")
		b.regent("cluster is successfully promoted", "promote-cluster", "--force")
		a.Must(writer.Await(a.Ctx, 50, time.Since(origin)))
		t.Logf("no write for %s", writer.Log().LongestGap(began, time.Since(origin)).Length().Round(time.Millisecond))
		b.Whole()
		_, err := b.AwaitSyncStandby(b.Ctx)
		b.Must(err)
		a.relays(a.Nodes()...)
		if out := a.regent("Standby Leader", "list"); strings.Contains(out, "Sync Standby") || strings.Contains(out, "given up") {
			t.Errorf("the demoted cluster:\n%s", out)
		}
		a, b = b, a
	}
	stop()
	work.Wait()
	rows, err := workload.Rows(a.Ctx, dsn, workload.Table)
	a.Must(err)
	if lost, both := writer.Log().Missing(rows), workload.Overlaps(writer.Spans()); len(lost)+len(both) > 0 {
		t.Errorf("lost: %v; two primaries: %v", lost, both)
	}
	t.Logf("%d rows acknowledged", writer.Acked())
	b.answers(fmt.Sprintf("SELECT count(*) >= %d FROM %s", len(rows), workload.Table), "t", b.Nodes()...)
}

// This covers an operator's commands in a standby cluster, including those that must fail. Then the remote fails over
// to a server that lacks a row which the standby cluster has.
func TestLifeOfAStandbyCluster(t *testing.T) {
	testcluster.Parallel(t)
	o := unhurried(2)
	o.Witnesses = 1
	a := startWith(t, o)
	a.execute(a.Leader, "CREATE TABLE t AS SELECT 1 AS n")
	calls := filepath.Join(pgtest.SocketDir(t), "calls")
	o.Postgres = "parameters_standby_leader: {work_mem: 7MB}\ncallbacks:\n  on_role_change: sh -c 'echo $1 >> " + calls + "'"
	b := a.followedBy(o, "")
	b.gauge(b.Leader, "patroni_standby_leader")
	b.Await("the callback is told", func() bool {
		told, _ := os.ReadFile(calls)
		return strings.Contains(string(told), "standby_leader")
	})
	b.regent("Success: restart", "restart", "far", b.Leader.Name(), "--force")
	b.relays(b.Nodes()...)
	b.regent("relaying", "why")
	old, heir := b.Leader, b.Standbys()[0]
	b.regent("Successfully switched over", "switchover", "--leader", old.Name(), "--candidate", heir.Name(), "--force")
	b.relays(b.Nodes()...)
	b.answers("SHOW work_mem", "7MB", heir)
	b.answers("SHOW work_mem", "4MB", old)

	heir.PowerOff()
	b.Must(heir.KillNode())
	b.relays(old)
	b.Must(heir.PowerOn())
	b.relays(b.Nodes()...)

	const rows = "SELECT string_agg(n::text, ' ' ORDER BY n) FROM t"
	first, second := a.Leader, a.Standbys()[0]
	a.answers(rows, "1", second)
	a.Must(second.StopAgent(a.Ctx))
	a.execute(first, "INSERT INTO t VALUES (2)")
	b.answers(rows, "1 2", b.Nodes()...)
	first.PowerOff()
	a.Must(first.KillNode())
	a.Must(second.PowerOn())
	a.answers("SELECT pg_is_in_recovery()", "f", second)
	a.execute(second, "INSERT INTO t VALUES (3)")
	b.answers(rows, "1 3", b.Nodes()...)
	for _, n := range b.Nodes() {
		if log := n.Tail(1000); !strings.Contains(log, "rewinding") || strings.Contains(log, "reinitializing due") {
			t.Errorf("%s was not rewound", n.Name())
		}
	}

	second.PowerOff()
	a.Must(second.KillNode())
	b.regent("make sure that the servers that did not answer accept no writes", "promote-cluster", "--force")
	b.Whole()
	b.replays()
}

// The standby cluster does not connect to its remote. A replica method makes the first copy, and WAL comes from the
// archive. Later it is given a host and a slot while it runs.
func TestAStandbyClusterOnAnArchive(t *testing.T) {
	testcluster.Parallel(t)
	dir, o := pgtest.SocketDir(t), unhurried(1)
	o.Postgres = fmt.Sprintf("parameters_primary: {archive_mode: 'on', archive_command: 'cp %%p %[1]s/part && mv %[1]s/part %[1]s/%%f'}", dir)
	a := startWith(t, o)
	script := fmt.Sprintf("#!/bin/sh\nexec %s/pg_basebackup -c fast -d '%s' -D \"${4#--datadir=}\"\n", pgtest.BinDir(t), a.Leader.DSN())
	a.Must(os.WriteFile(filepath.Join(dir, "copy"), []byte(script), 0o700))
	o.Twin, o.Postgres = a.Cluster, fmt.Sprintf("backup: {command: %s/copy, no_leader: true}", dir)
	o.Shared = fmt.Sprintf("standby_cluster: {restore_command: 'cp %s/%%f %%p', create_replica_methods: [backup]}", dir)
	b := prepare(t, o)
	b.Must(b.PowerOn())
	b.Leader = b.Nodes()[0]
	b.gauge(b.Leader, "patroni_standby_leader")
	a.execute(a.Leader, "CREATE TABLE t AS SELECT 1 AS n")
	a.execute(a.Leader, "SELECT pg_switch_wal(), pg_create_physical_replication_slot('far')")
	b.answers("SELECT n FROM t", "1", b.Leader)
	b.gauge(b.Leader, "patroni_postgres_in_archive_recovery")
	b.regent("in archive recovery", "list")

	host, port := a.AsRemote()
	b.Must(b.Leader.PatchConfig(b.Ctx, fmt.Sprintf(`{"standby_cluster": {"host": %q, "port": %s, "primary_slot_name": "far",
		"restore_command": "false", "archive_cleanup_command": "true", "recovery_min_apply_delay": "1h"},
		"postgresql": {"pg_ident_standby_leader": ["far a b"], "pg_hba_standby_leader": ["host all,replication all 127.0.0.1/32 md5"]}}`,
		host, port)))
	a.answers("SELECT active FROM pg_replication_slots WHERE slot_name = 'far'", "t", a.Leader)
	b.answers(`SELECT concat_ws(' ', current_setting('restore_command'), current_setting('archive_cleanup_command'), current_setting('recovery_min_apply_delay'),
		(SELECT count(*) FROM pg_hba_file_rules), pg_read_file('pg_ident.conf') ~ 'far a b')`, "false true 1h 1 t", b.Leader)
	a.execute(a.Leader, "UPDATE t SET n = 2")
	b.answers("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'RecoveryApplyDelay'", "1", b.Leader)
	b.regent("cluster is successfully promoted", "promote-cluster", "--force", "--ignore-remote")
	b.answers("SELECT n FROM t", "2", b.Leader)
}

// The standby leader was elected while the member with the last commits was down.
func TestAPromotionKeepsTheWALOfAMemberThatHasReturned(t *testing.T) {
	testset.OnlyAll(t)
	testcluster.Parallel(t)
	a, o := startWith(t, unhurried(1)), unhurried(2)
	o.Witnesses = 1
	b := a.followedBy(o, "")
	ahead, behind := b.Leader, b.Standbys()[0]
	b.Must(behind.StopAgent(b.Ctx))
	a.execute(a.Leader, "CREATE TABLE t AS SELECT generate_series(1, 100)")
	b.answers("SELECT count(*) FROM t", "100", ahead)
	for _, n := range []*sandbox.Node{a.Leader, ahead} {
		n.PowerOff()
		a.Must(n.KillNode())
	}
	b.Must(behind.PowerOn())
	b.gauge(behind, "patroni_standby_leader")
	b.Must(ahead.PowerOn())
	b.answers("SELECT count(*) FROM t", "100", ahead)
	out, err := b.typed(behind, "", "promote-cluster", "--force")
	if err == nil || !strings.Contains(out, "`regent switchover --candidate "+ahead.Name()+"`") {
		t.Fatalf("a promotion of the member that is behind: %v\n%s", err, out)
	}
	b.regent("Successfully switched over", "switchover", "--candidate", ahead.Name(), "--force")
	b.regent("cluster is successfully promoted", "promote-cluster", "--force")
	b.Whole()
	b.answers("SELECT count(*) FROM t", "100", b.Nodes()...)
}
