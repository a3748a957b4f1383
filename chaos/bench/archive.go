package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
)

// SickArchive measures a change of the primary in quorum mode, while each restore_command first sleeps for delay. The change is a
// switchover if it is planned. Otherwise all processes of the primary are killed.
func (o rig) SickArchive(ctx context.Context, delay time.Duration, planned bool) (t measurement) {
	dir, err := os.MkdirTemp(o.Dir, "wal")
	if err != nil {
		return measurement{Err: err}
	}
	sick := filepath.Join(dir, "sick")
	set := sandbox.Options{
		Shared:     "synchronous_mode: quorum",
		Parameters: []string{"archive_mode: 'on'", fmt.Sprintf("archive_command: 'cp %%p %[1]s/.$$ && mv %[1]s/.$$ %[1]s/%%f'", dir)},
		Postgres:   fmt.Sprintf("recovery_conf: {restore_command: 'test -e %s && sleep %g; cp %s/%%f %%p'}", sick, delay.Seconds(), dir),
	}
	err = o.with(ctx, set, func(c *cluster) error {
		if err := c.start(ctx, 2); err != nil {
			return err
		}
		_, err := c.leader.Ask(ctx, "CREATE TABLE ticks (); CHECKPOINT")
		if err = errors.Join(err, sandbox.Pause(ctx, calmAfter), os.WriteFile(sick, nil, 0o600)); err != nil {
			return err
		}
		var client sync.WaitGroup
		var unfinished error
		client.Go(func() { t.Outage, unfinished = c.longestUnprotected(ctx) })
		if planned {
			err = c.switchOver(ctx)
		} else {
			err = c.leader.KillNode()
		}
		client.Wait()
		return errors.Join(err, unfinished)
	})
	t.Err = errors.Join(err, os.RemoveAll(dir))
	return t
}

// longestUnprotected returns the longest time between two commits that a standby has too, once a new primary has made one.
func (c *cluster) longestUnprotected(ctx context.Context) (longest time.Duration, err error) {
	nodes := c.Cluster.Nodes()
	for last := time.Now(); err == nil; err = sandbox.Pause(ctx, 20*time.Millisecond) {
		i := slices.IndexFunc(nodes, func(n *sandbox.Node) bool {
			at, err := n.Ask(ctx, "INSERT INTO ticks DEFAULT VALUES RETURNING pg_current_wal_insert_lsn()")
			var flushed bool
			return err == nil && n.Look(ctx, &flushed, "SELECT count(*) > 0 FROM pg_stat_replication WHERE flush_lsn > $1", at) == nil && flushed
		})
		if i < 0 {
			continue
		}
		longest, last = max(longest, time.Since(last)), time.Now()
		if nodes[i] != c.leader {
			return longest, nil
		}
	}
	return 0, fmt.Errorf("wait for a commit on a new primary: %w", err)
}
