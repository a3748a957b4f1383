package production

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
)

// repeat runs a client again and again until ctx ends. Its failures are expected during faults.
func repeat(ctx context.Context, client func(context.Context) error) {
	for {
		_ = client(ctx)
		if sandbox.Pause(ctx, 2*pollEvery) != nil {
			return
		}
	}
}

// pgbench runs for a while only: it never reconnects, and would stay with a frozen server for ever.
func (p *Profile) pgbench(ctx context.Context) error {
	const seconds = 15
	ctx, cancel := context.WithTimeout(ctx, (seconds+3)*time.Second)
	defer cancel()
	_, err := run(p.command(ctx, "pgbench", "-n", "-M", "prepared", "-c", strconv.Itoa(p.Sizes.Clients), "-R", strconv.Itoa(p.Sizes.Rate),
		"-T", strconv.Itoa(seconds), p.applicationDSN()))
	return err
}

func (p *Profile) pgbenchWorks(ctx context.Context) error {
	return holds(ctx, p.cluster.DSN(), "it has committed nothing for 2 s",
		`SELECT EXISTS (SELECT FROM pgbench_history WHERE mtime > localtimestamp - interval '2 s')`)
}

// longQuery holds a snapshot and a lock on the accounts on the first standby that streams, which is where a load balancer would send it.
// One that still replays from the archive would never catch up: max_standby_archive_delay applies to each segment separately.
func (p *Profile) longQuery(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, p.Sizes.Query+5*time.Second)
	defer cancel()
	for _, n := range p.cluster.Nodes() {
		if holds(ctx, n.DSN(), "it doesn't stream", `SELECT EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming')`) == nil {
			return execute(ctx, n.DSN(),
				fmt.Sprintf(`SELECT pg_sleep(%f) AS long_query FROM pgbench_accounts WHERE aid = 1`, p.Sizes.Query.Seconds()))
		}
	}
	return nil
}

func (p *Profile) longQueryRuns(ctx context.Context) (err error) {
	for _, n := range p.cluster.Nodes() {
		err = holds(ctx, n.DSN(), "no standby runs it",
			`SELECT pg_is_in_recovery() AND EXISTS (SELECT FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'SELECT pg_sleep(%long_query%')`)
		if err == nil {
			break
		}
	}
	return err
}
