package bench

import (
	"context"
	"errors"
	"fmt"

	"github.com/prometheus/procfs"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// Fetched is the name of Rewind's value, in MiB.
const Fetched = "fetched"

// ChangedMiB is the size of the table of which the former primary has changed every page.
const ChangedMiB = 100

// Rewind measures what the host of a diverged primary receives, from the start of its agent until it streams.
func (o rig) Rewind(ctx context.Context) (t measurement) {
	set := sandbox.Options{Rejoin: sandbox.RewindAsSuperuser} // so a new copy can't pass for a rewind
	t.Err = o.with(ctx, set, func(c *cluster) error {
		if err := c.start(ctx, 0); err != nil {
			return err
		}
		if err := c.diverge(ctx); err != nil {
			return err
		}
		if err := c.leader.PowerOn(); err != nil {
			return err
		}
		before, err := received(c.leader)
		if err != nil {
			return err
		}
		if _, err := c.Cluster.AwaitStreaming(ctx); err != nil {
			return err
		}
		after, err := received(c.leader)
		if err != nil {
			return err
		}
		if after-before < ChangedMiB {
			return fmt.Errorf("the former primary streams after only %.0f MiB", after-before)
		}
		t.Values = map[string]float64{Fetched: after - before}
		return nil
	})
	return t
}

// diverge changes a table while the standbys are down, kills the primary, and returns when a standby leads.
func (c *cluster) diverge(ctx context.Context) error {
	const pages = ChangedMiB << 20 / 8192 // each has one row, which keeps the WAL small
	_, err := c.leader.Ask(ctx, fmt.Sprintf(
		"CREATE TABLE wide WITH (fillfactor = 10) AS SELECT id, repeat('x', 400) FROM generate_series(1, %d) id; CHECKPOINT", pages))
	err = errors.Join(err, c.leader.PatchConfig(ctx, `{"maximum_lag_on_failover":1073741824}`))
	for _, n := range c.standbys() {
		if err == nil {
			err = errors.Join(n.AwaitAnswer(ctx, "SELECT count(*) FROM wide", fmt.Sprint(pages)), n.StopAgent(ctx))
		}
	}
	if err != nil {
		return err
	}
	_, err = c.leader.Ask(ctx, "UPDATE wide SET id = -id")
	err = errors.Join(err, c.leader.KillNode())
	for _, n := range c.standbys() {
		err = errors.Join(err, n.PowerOn())
	}
	if err == nil {
		_, err = c.Cluster.AwaitPrimary(ctx)
	}
	return err
}

// received returns the MiB that have reached a member's host from other hosts. Its agent must run.
func received(n *sandbox.Node) (mib float64, err error) {
	pid, _ := n.AgentPID()
	devices, err := pgproc.Get(pid, procfs.Proc.NetDev)
	delete(devices, "lo")
	return float64(devices.Total().RxBytes) / (1 << 20), err
}
