package bench

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgregent/regent/internal/sandbox"
)

// The busy database. The rate leaves room on two cores that run three members.
const (
	scale, busyClients, busyRate = 5, 4, 300
	// transactions is how many of them pgbench commits between the checkpoint and the event.
	transactions = 1000
)

func (r *runner) pgbench(ctx context.Context, dsn string, args ...string) error {
	cmd := exec.CommandContext(ctx, filepath.Join(r.PGBin, "pgbench"), append(args, dsn)...)
	cmd.Dir = r.Dir
	cmd.Env = slices.DeleteFunc(os.Environ(), func(kv string) bool { return strings.HasPrefix(kv, "PG") })
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("pgbench: %w: %s", err, bytes.TrimSpace(out))
	}
	return nil
}

// fill creates pgbench's tables.
func (r *runner) fill(ctx context.Context) error {
	return r.pgbench(ctx, r.session.Cluster().DSN(), "-i", "-q", "-s", strconv.Itoa(scale))
}

// prime gives every trial the same start: a checkpoint, and on the busy database a fixed amount of work after it. pgbench then runs
// until the event ends its sessions. Call stop also after an error.
func (r *runner) prime(ctx context.Context) (stop func(), err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	var running sync.WaitGroup
	stop = func() {
		cancel(nil)
		running.Wait()
	}
	dsn := r.session.Cluster().DSN()
	conn, err := pgx.Connect(ctx, dsn)
	if err != nil {
		return stop, fmt.Errorf("connect to the primary: %w", err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }() // nothing is in progress
	if _, err := conn.Exec(ctx, "CHECKPOINT"); err != nil {
		return stop, fmt.Errorf("take a checkpoint: %w", err)
	}
	if !r.Busy {
		return stop, sandbox.Pause(ctx, 500*time.Millisecond)
	}
	if _, err := conn.Exec(ctx, "TRUNCATE pgbench_history"); err != nil {
		return stop, fmt.Errorf("empty pgbench's history: %w", err)
	}
	running.Go(func() {
		cancel(r.pgbench(ctx, dsn, "-n", "-M", "prepared", "-c", strconv.Itoa(busyClients), "-R", strconv.Itoa(busyRate), "-T", "3600"))
	})
	for done := 0; done < transactions; {
		if sandbox.Pause(ctx, 50*time.Millisecond) != nil {
			return stop, fmt.Errorf("wait for the load: %w", context.Cause(ctx))
		}
		if err := conn.QueryRow(ctx, "SELECT count(*) FROM pgbench_history").Scan(&done); err != nil {
			return stop, fmt.Errorf("count pgbench's transactions: %w", err)
		}
	}
	return stop, nil
}
