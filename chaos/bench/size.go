package bench

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/internal/sandbox"
)

// Size is what a database has more than a new one. Slots are logical, and Segments wait for an archive that fails.
type Size struct{ Sessions, Databases, Relations, Slots, Timelines, Segments int }

func (s Size) settings() sandbox.Options {
	// The time of autovacuum's workers can't be told from that of the agent's sessions once they have ended.
	set := sandbox.Options{Sync: true, Parameters: []string{"autovacuum: 'off'"}}
	add := func(wanted bool, parameters ...string) {
		if wanted {
			set.Parameters = append(set.Parameters, parameters...)
		}
	}
	add(s.Sessions > 0, fmt.Sprint("max_connections: ", s.Sessions+100), "track_activity_query_size: 32768")
	add(s.Slots > 0, fmt.Sprint("max_replication_slots: ", s.Slots+10), "wal_level: logical")
	add(s.Segments > 0, "archive_mode: 'on'", "archive_command: 'exit 1'")
	var slots []string
	for i := range s.Slots {
		slots = append(slots, fmt.Sprintf("s%d: {type: logical, database: postgres, plugin: pgoutput}", i))
	}
	if slots != nil {
		set.Shared = "slots: {" + strings.Join(slots, ", ") + "}"
	}
	return set
}

const logicalSlots = "FROM pg_replication_slots WHERE slot_type = 'logical'"

// check asks the primary whether it has this size.
func (s Size) check(ctx context.Context, primary *sandbox.Node) error {
	for sql, want := range map[string]int{
		"count(*) FROM pg_stat_activity WHERE length(query) > 4096":         s.Sessions,
		"count(*) FROM pg_database":                                         s.Databases,
		"count(*) FROM pg_class":                                            s.Relations,
		"count(*) " + logicalSlots:                                          s.Slots,
		"timeline_id FROM pg_control_checkpoint()":                          s.Timelines,
		"count(*) FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'": s.Segments,
	} {
		var got int
		if err := primary.Look(ctx, &got, "SELECT "+sql); err != nil {
			return err
		}
		if got < want {
			return fmt.Errorf("the database is too small: %s is %d, and not %d", sql, got, want)
		}
	}
	return nil
}

// Growth measures the Cost of a synchronous cluster of that size with the default timings, and then one switchover.
// The trial keeps its values if only the switchover fails.
func (o rig) Growth(ctx context.Context, size Size, window time.Duration) (t measurement) {
	data, err := o.seedOf(ctx, size)
	if err != nil {
		return measurement{Err: err}
	}
	if o.Program == sandbox.Regent { // a later change of its timings would reach into the window
		o.Pace = live.Slow
	}
	t.Err = o.with(ctx, size.settings(), func(c *cluster) error {
		if err := data.plant(ctx, c.Cluster); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, window+2*time.Minute)
		defer cancel()
		if err := c.grow(ctx, size); err != nil {
			return err
		}
		if t.Values, err = Cost(ctx, c.Cluster, c.Stores, window); err != nil {
			return err
		}
		if err := size.check(ctx, c.leader); err != nil {
			t.Values = nil
			return err
		}
		return c.timeSwitchover(ctx, &t)
	})
	return t
}

// grow starts the cluster, and adds what is not in the seed. The sessions end with ctx.
func (c *cluster) grow(ctx context.Context, size Size) error {
	if err := c.start(ctx, 1); err != nil {
		return err
	}
	for _, n := range c.Cluster.Nodes() {
		if err := n.AwaitAnswer(ctx, "SELECT count(*) "+logicalSlots, fmt.Sprint(size.Slots)); err != nil {
			return err
		}
	}
	if err := c.awaitStandbys(ctx, 1); err != nil { // they restart for their slots
		return err
	}
	// Regent's standbys check each new copy once, and hold the primary's catalog until then.
	if err := c.leader.AwaitAnswer(ctx, "SELECT count(*) FROM pg_replication_slots WHERE temporary", "0"); err != nil {
		return err
	}
	if size.Databases > 0 && c.leader.Program() == sandbox.Regent { // only the first check after a start asks all databases
		if err := awaitChecks(ctx, c.Cluster.Nodes(), time.Time{}); err != nil {
			return err
		}
	}
	// With these timings from the start, each step above would take Patroni a loop_wait.
	ttl, loopWait, retryTimeout := live.Slow.Timings(sandbox.Etcd3Store)
	err := c.leader.PatchConfig(ctx,
		fmt.Sprintf(`{"ttl":%g,"loop_wait":%g,"retry_timeout":%g}`, ttl.Seconds(), loopWait.Seconds(), retryTimeout.Seconds()))
	if err != nil {
		return err
	}
	return openSessions(ctx, c.leader, size.Sessions)
}

// openSessions leaves sessions idle after a long statement, until ctx ends.
func openSessions(ctx context.Context, n *sandbox.Node, count int) error {
	var opening sync.WaitGroup
	var errs [4]error
	for client := range errs {
		opening.Go(func() {
			for i := client; i < count && errs[client] == nil; i += len(errs) {
				conn, err := connect(ctx, n)
				if err == nil {
					_, err = conn.Exec(ctx, "SELECT 1 -- "+strings.Repeat("x", 4096))
				}
				errs[client] = err
			}
		})
	}
	opening.Wait()
	return errors.Join(errs[:]...)
}

// timeSwitchover adds what the application sees, if there is one.
func (c *cluster) timeSwitchover(ctx context.Context, t *measurement) error {
	if c.app == nil {
		return nil
	}
	_, err := c.leader.Ask(ctx, "CHECKPOINT")
	if err = errors.Join(err, c.app.Start(ctx, c.Testbed)); err != nil {
		return err
	}
	clients := c.app.Connect(ctx)
	defer clients.Close()
	writes := func(since time.Time) error {
		return sandbox.Insist(ctx, func() error { return clients.WroteSince(since) })
	}
	if err := writes(time.Now()); err != nil {
		return err
	}
	if err := c.switchOver(ctx); err != nil {
		return err
	}
	if err := writes(time.Now()); err != nil {
		return err
	}
	if now, err := c.Cluster.Primary(ctx); err != nil || now == c.leader {
		return errors.Join(errors.New("no other member has become the primary"), err)
	}
	t.Clients = clients.Seen()
	return nil
}
