package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// checkpointerLoad is how long a promotion waits for a busy checkpointer.
const checkpointerLoad = time.Second

// checkpointerSQL yields the checkpointer's pid, and whether it sleeps.
const checkpointerSQL = `SELECT pid, wait_event IN ('CheckpointerMain', 'CheckpointWriteDelay')
  FROM ` + auxiliariesSQL + ` WHERE backend_type = 'checkpointer'`

// VerifyNames follows HoldBefore. It returns nil once the checkpointer has read the configuration, because no commit waits for a
// standby before that. Any failure is ErrRefused.
//
// A standby can't show that by a commit. But the checkpointer handles a SIGHUP before it next sleeps, between two restartpoints or
// two writes. Before PostgreSQL 14 the latter has no wait event.
func (m *Manager) VerifyNames(ctx context.Context) error {
	err := m.withAnySession(ctx, "promote", func(conn *pgconn.PgConn) error {
		signaled, slept := 0, false
		for began := time.Now(); ; {
			r, err := QueryRow(ctx, conn, checkpointerSQL)
			if err != nil {
				return fmt.Errorf("find the checkpointer: %w", err)
			}
			switch pid := Atoi(r[0]); {
			case pid > 0 && pid != signaled:
				if err := syscall.Kill(pid, syscall.SIGHUP); err != nil {
					return fmt.Errorf("signal the checkpointer: %w", err)
				}
				signaled, slept, began = pid, false, time.Now()
			case slept && r[1] == "t":
				return nil
			case time.Since(began) >= checkpointerLoad:
				return errors.New("the checkpointer is busy")
			}
			if err := routines.Wait(ctx, syncPoll); err != nil {
				return err
			}
			// The signal has made it runnable. Until it has run, its wait event is that of the sleep before.
			slept = slept || pgproc.StatOf(signaled).State == "S"
		}
	})
	if err != nil {
		return Refused("verify that the first commits will wait for a standby", errors.New(err.Error()))
	}
	return nil
}
