package pgmgr

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// shortCheckpoint is the duration of a checkpoint that leaves almost nothing for the shutdown checkpoint to write.
const shortCheckpoint = 50 * time.Millisecond

const checkpointSQL = "SET statement_timeout = 0; CHECKPOINT"

// Checkpoint runs CHECKPOINT and returns when it is complete; on a standby it is a
// restartpoint. It may take as long as the disk needs: bound it with ctx.
func (m *Manager) Checkpoint(ctx context.Context) error {
	return m.withLocal(ctx, "checkpoint", func(conn *pgconn.PgConn) error { return conn.Exec(ctx, checkpointSQL).Close() })
}

// PrepareStop writes out dirty buffers while the server still accepts clients. They dirty more buffers meanwhile, so it
// repeats the checkpoint until one is short, or no longer clearly shorter than the one before.
//
// It takes as long as the disk needs. It fails if the checkpointer makes no progress for the timeout. A timeout of 0
// means no limit. advanced, if not nil, is called whenever the checkpointer makes progress.
func (m *Manager) PrepareStop(ctx context.Context, timeout time.Duration, advanced func()) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	watching.Go(func() { cancel(m.watchCheckpointer(ctx, timeout, advanced)) })
	err := m.withLocal(ctx, "checkpoint", func(conn *pgconn.PgConn) error { return m.repeatCheckpoint(ctx, conn) })
	if err != nil && ctx.Err() != nil {
		return unknown("checkpoint", context.Cause(ctx))
	}
	return err
}

func (m *Manager) repeatCheckpoint(ctx context.Context, conn *pgconn.PgConn) error {
	// The first checkpoint may have waited for one that was already running, so its duration does not predict the next.
	for round, before := 1, time.Duration(0); ; round++ {
		began := time.Now()
		if err := conn.Exec(ctx, checkpointSQL).Close(); err != nil {
			return err
		}
		took := time.Since(began)
		if took <= shortCheckpoint || round > 1 && took > before*4/5 {
			return nil
		}
		m.Log.Info("repeating the checkpoint, to keep the one at shutdown short", "took", took.Round(time.Millisecond))
		before = took
	}
}

// watchCheckpointer reports the checkpointer's progress until ctx ends, or until it makes none for the timeout.
func (m *Manager) watchCheckpointer(ctx context.Context, timeout time.Duration, advanced func()) error {
	dir := m.Config().DataDir
	work := newActivity(dir)
	var checkpointer []pgproc.Process
	defer m.Gauge.Begin("")()
	for routines.Wait(ctx, activityPoll) == nil {
		if checkpointer == nil {
			checkpointer = pgproc.OfKind(pgproc.OfServer(dir), pgproc.KindCheckpointer)
		}
		if work.Note(checkpointer) {
			m.Gauge.show("checkpoint", work.Written)
			if advanced != nil {
				advanced()
			}
		}
		if timeout > 0 && work.stalledFor() >= timeout {
			return fmt.Errorf("the checkpointer has made no progress for %s", timeout.Round(100*time.Millisecond))
		}
	}
	return nil
}
