package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/pgregent/regent/chaos/internal/ways"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
)

// rig runs the benchmarks that need a cluster of their own for each trial: a large database, a rewind, a sick archive. These run
// without the judge, whose clients would cost more than the agents. Ways, if set, are those of the application.
type rig struct {
	live.Options
	Program sandbox.Program
}

// cluster is three members on etcd.
type cluster struct {
	*testbed.Testbed
	app    *ways.Application // nil without Options.Ways
	leader *sandbox.Node     // the first one
}

// with lays out a cluster with the timings of o.Pace, and ends it after body.
func (o rig) with(ctx context.Context, set sandbox.Options, body func(*cluster) error) (err error) {
	dir, err := os.MkdirTemp(o.Dir, "r")
	if err != nil {
		return err
	}
	set.Bin, set.PGBin, set.Patroni, set.Keep = o.Bin, o.PGBin, o.Patroni, o.Keep
	set.TTL, set.LoopWait, set.RetryTimeout = o.Pace.Timings(sandbox.Etcd3Store)
	c := &cluster{}
	if len(o.Ways) > 0 {
		if c.app, err = ways.New(o.Ways, &set); err != nil {
			return err
		}
	}
	c.Testbed, err = testbed.New(ctx, testbed.Options{
		Dir: filepath.Join(dir, "a"), Cluster: set, Program: o.Program, Store: sandbox.Etcd3Store, Application: true,
	})
	if err != nil {
		return err
	}
	return errors.Join(body(c), c.app.Close(), c.Close())
}

// start returns when the first member leads, all others stream, and that many of them are synchronous.
func (c *cluster) start(ctx context.Context, synchronous int) error {
	c.leader = c.Cluster.Nodes()[0]
	if err := c.leader.PowerOn(); err != nil {
		return err
	}
	if err := sandbox.Insist(ctx, func() error { return checkHealth(ctx, c.leader) }); err != nil {
		return err
	}
	if err := c.Cluster.PowerOn(); err != nil {
		return err
	}
	return c.awaitStandbys(ctx, synchronous)
}

func (c *cluster) awaitStandbys(ctx context.Context, synchronous int) error {
	return sandbox.Insist(ctx, func() error {
		if n := len(c.synchronous(ctx)); n != synchronous {
			return fmt.Errorf("%d standbys are synchronous", n)
		}
		return stillLeads(ctx, c.Cluster, c.leader)
	})
}

func stillLeads(ctx context.Context, c *sandbox.Cluster, leader *sandbox.Node) error {
	now, err := c.StreamingNow(ctx)
	if err == nil && now != leader {
		return fmt.Errorf("%s has replaced %s", now.Name(), leader.Name())
	}
	return err
}

func (c *cluster) standbys() []*sandbox.Node { return slices.Clone(c.Cluster.Nodes()[1:]) }

func (c *cluster) synchronous(ctx context.Context) []*sandbox.Node {
	return slices.DeleteFunc(c.standbys(), func(n *sandbox.Node) bool {
		s, err := n.Status(ctx)
		return err != nil || !s.SyncStandby && !s.QuorumStandby
	})
}

// switchOver asks for a switchover to a synchronous standby.
func (c *cluster) switchOver(ctx context.Context) error {
	to := c.synchronous(ctx)
	if len(to) == 0 {
		return errors.New("no standby is synchronous")
	}
	_, err := c.leader.Switchover(ctx, c.leader.Name(), to[0].Name())
	return err
}
