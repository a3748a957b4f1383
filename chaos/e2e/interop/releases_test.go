package interop

import (
	"context"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// A cluster is upgraded from the latest release to this one and downgraded again, member by member, under a writer.
// Each release leads members of the other on the way. No acknowledged row is lost, and there are never two primaries.
func TestNeighbouringReleasesShareACluster(t *testing.T) {
	testcluster.Parallel(t)
	for i, store := range []string{"raft", "etcd3", "consul"} {
		t.Run(store, func(t *testing.T) {
			if i > 0 {
				testset.OnlyAll(t)
			}
			testcluster.Parallel(t)
			if testing.Short() {
				t.Skip("real clusters are left out of -short")
			}
			ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
			defer cancel()
			o := Options{Store: store, Members: []sandbox.Program{sandbox.Former, sandbox.Former, sandbox.Former}}
			if store != "consul" {
				o.TTL, o.LoopWait, o.RetryTimeout = 10*time.Second, time.Second, 3*time.Second
			}
			r := &rolling{Cluster: Start(t, o), t: t, ctx: ctx}
			r.must(r.PowerOn())
			r.streaming()
			r.load = r.Load(ctx)
			r.written()
			r.roll(sandbox.Regent)
			r.roll(sandbox.Former)
			figures, err := r.load.End(ctx)
			r.must(err)
			t.Log(figures)
			if figures.Lost != 0 {
				t.Errorf("changing the release costs no row: %s", figures)
			}
		})
	}
}

// rolling replaces the members' binaries one by one.
type rolling struct {
	*Cluster
	t    *testing.T
	ctx  context.Context
	load *Load
}

func (r *rolling) streaming() *sandbox.Node {
	r.t.Helper()
	n, err := r.AwaitStreaming(r.ctx)
	r.must(err)
	return n
}

// written waits for rows that are acknowledged from now on.
func (r *rolling) written() {
	r.t.Helper()
	r.must(r.load.Await(r.ctx, 20, r.load.Now()))
}

// roll begins with a replica and has it lead the others, which still run the other release.
func (r *rolling) roll(to sandbox.Program) {
	r.t.Helper()
	leader := r.streaming()
	var first *sandbox.Node
	for _, n := range r.Nodes() {
		if n != leader {
			first = n
		}
	}
	r.replace(first, to)
	_, err := r.Regent(r.ctx, leader, "switchover", "demo", "--candidate", first.Name(), "--force")
	r.must(err)
	if now := r.streaming(); now != first {
		r.t.Errorf("after the switchover %s leads, not %s", now.Name(), first.Name())
	}
	r.written()
	for _, n := range r.Nodes() {
		if n != first {
			r.replace(n, to)
		}
	}
}

func (r *rolling) replace(n *sandbox.Node, to sandbox.Program) {
	r.t.Helper()
	r.must(n.StopAgent(r.ctx))
	n.RunAs(to)
	r.must(n.PowerOn())
	leader := r.streaming()
	r.written()
	r.t.Logf("%6.1f s  %s is run by %s; %s leads", r.load.Now().Seconds(), n.Name(), to, leader.Name())
}
