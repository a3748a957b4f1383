package interop

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/lab/sandbox"
	"github.com/pgregent/regent/internal/lab/testcluster"
	"github.com/pgregent/regent/internal/lab/testset"
)

// The last release without sites finds their settings in its file and in the store, and ignores them. They take effect as
// the members are upgraded, and the members can be downgraded again.
func TestSitesTakeEffectDuringARollingUpgrade(t *testing.T) {
	testset.OnlyAll(t)
	testcluster.Parallel(t)
	if testing.Short() {
		t.Skip("real clusters are left out of -short")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
	defer cancel()
	r := &rolling{t: t, ctx: ctx, Cluster: Start(t, Options{
		Store: "raft", Release: "567c756", Members: []sandbox.Program{sandbox.Former, sandbox.Former, sandbox.Former},
		Sites: map[string]string{"n1": "east", "n2": "west", "n3": "north"},
		TTL:   5 * time.Second, LoopWait: time.Second, RetryTimeout: time.Second,
	})}
	r.must(r.PowerOn())
	old := r.streaming()
	r.load = r.Load(ctx)
	r.run(old, "edit-config", "--force", "-s", "synchronous_mode=true", "-s", "synchronous_cross_site=remote_only")
	standbys := slices.DeleteFunc(slices.Clone(r.Nodes()), func(n *sandbox.Node) bool { return n == old })
	leader, other := standbys[0], standbys[1]
	r.replace(leader, sandbox.Regent)
	r.replace(other, sandbox.Regent)
	chosen, err := r.AwaitSyncStandby(ctx)
	r.must(err)
	if chosen == other {
		leader, other = other, leader
	}

	r.run(old, "switchover", "--force", "--candidate", leader.Name())
	r.synchronous(leader, other)
	r.replace(other, sandbox.Former)
	r.synchronous(leader) // old agents publish no site
	r.replace(old, sandbox.Regent)
	r.synchronous(leader, old)

	figures, err := r.load.End(ctx)
	r.must(err)
	if figures.Lost != 0 {
		t.Errorf("rows were lost: %s", figures)
	}
}

func (r *rolling) run(at *sandbox.Node, args ...string) {
	r.t.Helper()
	_, err := r.Regent(r.ctx, at, args...)
	r.must(err)
}

// synchronous waits until all members stream from the leader, and exactly these are its synchronous standbys.
func (r *rolling) synchronous(leader *sandbox.Node, standbys ...*sandbox.Node) {
	r.t.Helper()
	if now := r.streaming(); now != leader {
		r.t.Fatalf("%s leads, not %s", now.Name(), leader.Name())
	}
	check := func() error {
		for _, n := range r.Nodes() {
			s, err := n.Status(r.ctx)
			if err != nil {
				return err
			}
			if s.SyncStandby != slices.Contains(standbys, n) {
				return fmt.Errorf("%s is synchronous: %t", n.Name(), s.SyncStandby)
			}
		}
		return nil
	}
	for err := check(); err != nil; err = check() {
		if !wait(r.ctx) {
			r.t.Fatal(err)
		}
	}
	r.written()
}
