package interop

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// In a standby cluster, Patroni and Regent clone from, follow and take over from each other. Regent's command promotes
// a Patroni member.
func TestAStandbyClusterSharedWithPatroni(t *testing.T) {
	testcluster.Parallel(t)
	if testing.Short() {
		t.Skip("real clusters are left out of -short")
	}
	testset.OnlyAll(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	remote := Start(t, Options{Store: "raft", Members: []sandbox.Program{sandbox.Regent}})
	must(nil, remote.PowerOn())
	source, err := remote.AwaitStreaming(ctx)
	must(nil, err)
	must(source.Ask(ctx, "CREATE TABLE t AS SELECT 0 AS n"))
	host, port := remote.AsRemote()
	c := Start(t, Options{Store: "etcd3", Members: []sandbox.Program{sandbox.Patroni, sandbox.Regent},
		Twin: remote.Cluster, Shared: fmt.Sprintf("standby_cluster: {host: %s, port: %s}", host, port)})
	patroni, regent := c.Nodes()[0], c.Nodes()[1]
	leads := func(want *sandbox.Node) {
		t.Helper()
		must(c.AwaitKeys(ctx, has("leader", want.Name())))
		must(sandbox.AwaitStandbyLeader(ctx, patroni, regent))
		row, err := source.Ask(ctx, "UPDATE t SET n = n + 1 RETURNING n")
		must(nil, err)
		for _, n := range c.Nodes() {
			must(nil, n.AwaitAnswer(ctx, "SELECT n FROM t WHERE pg_is_in_recovery()", row))
		}
	}
	must(nil, regent.PowerOn())
	must(sandbox.AwaitStandbyLeader(ctx, regent))
	must(nil, patroni.PowerOn())
	leads(regent)
	must(regent.Switchover(ctx, regent.Name(), patroni.Name()))
	leads(patroni)
	must(nil, regent.Reinitialize(ctx))
	leads(patroni)
	must(nil, patroni.StopAgent(ctx))
	must(sandbox.AwaitStandbyLeader(ctx, regent))
	must(nil, patroni.PowerOn())
	leads(regent)
	must(regent.Switchover(ctx, regent.Name(), patroni.Name()))
	leads(patroni)
	must(c.Regent(ctx, regent, "promote-cluster", "--force"))
	must(c.AwaitStreaming(ctx))
}
