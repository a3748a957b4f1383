package pgmgr

import (
	"context"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
)

// catchUpTimeout is how long replay may make no progress before it counts as paused or delayed.
const catchUpTimeout = 10 * time.Second

// CatchUp waits until the standby has replayed all WAL that it has received, stops advancing, or does not answer. It
// terminates queries that block replay, because the server is about to stop.
func (m *Manager) CatchUp(ctx context.Context) {
	const sql = `SELECT CASE WHEN pg_catalog.pg_last_wal_replay_lsn() < pg_catalog.pg_last_wal_receive_lsn()
		THEN pg_catalog.pg_last_wal_replay_lsn()::text ELSE '' END`
	for at, since := "", time.Now(); time.Since(since) < catchUpTimeout; {
		now, err := m.askIn(ctx, m.config().database(), sql)
		if err != nil || len(now) == 0 || now[0] == "" {
			return
		}
		if now[0] != at {
			at, since = now[0], time.Now()
		} else if err := m.UnblockReplay(ctx); err != nil {
			m.log.Warn("a query may be blocking replay", "err", err)
		}
		if routines.Wait(ctx, 100*time.Millisecond) != nil {
			return
		}
	}
}
