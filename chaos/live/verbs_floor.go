package live

import (
	"context"
	"encoding/binary"
	"fmt"
	"os/exec"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// switchByHand does only what PostgreSQL needs for a switchover without loss, over sessions that it opens beforehand.
// It is the benchmark's floor.
func switchByHand(c call) error {
	from, to := c.node, c.other
	postmaster, runs := from.PostmasterPID()
	if !runs {
		return fmt.Errorf("PostgreSQL doesn't run on %s", from.Name())
	}
	conn, err := c.session(c.ctx, to)
	if err != nil {
		return err
	}
	var startup int
	if err := conn.QueryRow(c.ctx, `SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'`).Scan(&startup); err != nil {
		return fmt.Errorf("find the startup process of %s: %w", to.Name(), err)
	}
	// Each checkpoint writes what the clients changed during the one before.
	if err := query(c.ctx, from, `CHECKPOINT; CHECKPOINT; CHECKPOINT; CHECKPOINT`, nil); err != nil {
		return err
	}
	if err := unix.Kill(postmaster, unix.SIGINT); err != nil {
		return fmt.Errorf("stop %s: %w", from.Name(), err)
	}
	last, err := awaitShutdownCheckpoint(c.ctx, from)
	const promote = `SELECT CASE WHEN pg_last_wal_receive_lsn() > $1::text::pg_lsn THEN pg_promote(false) ELSE false END`
	for asked := false; err == nil && !asked; {
		if err = sandbox.Pause(c.ctx, time.Millisecond); err == nil {
			err = conn.QueryRow(c.ctx, promote, last.String()).Scan(&asked)
		}
	}
	// Unless it is woken, the startup process may sleep for wal_retrieve_retry_interval. It exits when recovery has ended.
	for pause := 5 * time.Millisecond; err == nil && to.Serves(startup); pause = min(2*pause, 100*time.Millisecond) {
		_ = unix.Kill(startup, unix.SIGHUP)
		err = sandbox.Pause(c.ctx, pause)
	}
	return err
}

// startByHand runs the command line in postmaster.opts, as pg_ctl restart does.
func startByHand(c call) error {
	const start = `read -r line <"$0/postmaster.opts" && eval "setsid $line >>by-hand.log 2>&1 &"`
	if said, err := c.node.Run(exec.CommandContext(c.ctx, "sh", "-c", start, c.node.DataDir())); err != nil {
		return fmt.Errorf("start PostgreSQL on %s: %w: %s", c.node.Name(), err, said)
	}
	return nil
}

// awaitShutdownCheckpoint returns where that checkpoint begins. The server may go on archiving long after it.
func awaitShutdownCheckpoint(ctx context.Context, n *sandbox.Node) (events.LSN, error) {
	const shutDown = 1 // DB_SHUTDOWNED
	for {
		f, err := pgdata.ReadControlFile(filepath.Join(n.DataDir(), "global", "pg_control"), 0)
		if err == nil && binary.NativeEndian.Uint32(f.Content[pgdata.ControlStateAt:]) == shutDown {
			at, _ := f.Checkpoint()
			return at, nil
		}
		if err := sandbox.Pause(ctx, 2*time.Millisecond); err != nil {
			return 0, fmt.Errorf("wait for the shutdown checkpoint of %s: %w", n.Name(), err)
		}
	}
}
