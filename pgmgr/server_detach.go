package pgmgr

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// detachedSQL yields the configured upstream, the version, the walreceiver's pid, and where replay waits and stands.
const detachedSQL = `SELECT pg_catalog.current_setting('primary_conninfo'), pg_catalog.current_setting('server_version_num'),
  pg_catalog.max(pid) FILTER (WHERE backend_type = 'walreceiver'), pg_catalog.max(wait_event) FILTER (WHERE backend_type = 'startup'),
  pg_catalog.pg_last_wal_replay_lsn()
  FROM ` + auxiliariesSQL

// awaitNoStream returns when a standby without primary_conninfo confirms no more WAL to any server (S31). The position that it
// then reports covers all that it has confirmed.
//
// awaitUpstream misses a walreceiver that is still connecting, and one that the startup process is about to request with the
// old setting. So awaitNoStream wakes the startup process, and waits until that process cannot request a walreceiver without
// first reading the new setting. That holds once it is in a wait that ends with a reload, or has replayed two more
// records, because it checks for signals before each record. A restore_command counts as such a wait. A walreceiver can be
// requested if it delivers no valid record, but the reload ends that one at once.
//
// It does not wait for replay to catch up, and it terminates queries that block replay.
func (m *Manager) awaitNoStream(ctx context.Context, conn *pgconn.PgConn) error {
	startup, err := StartupProcess(ctx, conn)
	if err != nil {
		return err
	}
	wakeStartup(startup)
	// positions counts the replay positions seen since the signal. The first record may have been started before it.
	positions, last, unblocked := 0, "", time.Now()
	for {
		inCall := len(pgproc.Children(startup)) > 0 // restore_command has no wait event before PostgreSQL 15
		r, err := QueryRow(ctx, conn, detachedSQL)
		if err != nil {
			return fmt.Errorf("check for a walreceiver: %w", err)
		}
		if receiver := Atoi(r[2]); receiver > 0 {
			_ = syscall.Kill(receiver, syscall.SIGTERM) // paused or lagging replay would keep it running; fine if it is gone
			// PostgreSQL 12 has had the setting since its start
		} else if r[0] == "" && (Atoi(r[1]) < 130000 || restsWithoutStream(r[3]) || inCall || positions > 2) {
			return nil
		}
		if r[4] != last {
			positions, last = positions+1, r[4]
		}
		if time.Since(unblocked) >= unblockEvery {
			m.clearReplay(ctx, conn, startup)
			unblocked = time.Now()
		}
		if err := routines.Wait(ctx, reloadPoll); err != nil {
			return unknown("wait for streaming to stop",
				fmt.Errorf("walreceiver %q, the startup process waits for %q: %w", r[2], r[3], err))
		}
	}
}

func restsWithoutStream(waitEvent string) bool {
	switch waitEvent {
	case "RecoveryRetrieveRetryInterval", "RecoveryApplyDelay", "RecoveryPause", "RestoreCommand":
		return true
	default:
		return false
	}
}

// catchUpTimeout is how long replay may make no progress before it counts as paused or delayed.
const catchUpTimeout = 10 * time.Second

// CatchUp waits until the standby has replayed all WAL that it has received, stops advancing, or does not answer. It
// terminates queries that block replay, because the server is about to stop.
func (m *Manager) CatchUp(ctx context.Context) {
	const sql = `SELECT CASE WHEN pg_catalog.pg_last_wal_replay_lsn() < pg_catalog.pg_last_wal_receive_lsn()
		THEN pg_catalog.pg_last_wal_replay_lsn()::text ELSE '' END`
	for at, since := "", time.Now(); time.Since(since) < catchUpTimeout; {
		now, err := m.AskIn(ctx, m.Config().AgentDatabase(), sql)
		if err != nil || len(now) == 0 || now[0] == "" {
			return
		}
		if now[0] != at {
			at, since = now[0], time.Now()
		} else if err := m.UnblockReplay(ctx); err != nil {
			m.Log.Warn("a query may be blocking replay", "err", err)
		}
		if routines.Wait(ctx, 100*time.Millisecond) != nil {
			return
		}
	}
}
