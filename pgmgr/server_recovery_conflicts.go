package pgmgr

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/pgmgr/pgproc"
)

// A query on a standby blocks the replay of a conflicting record, for max_standby_streaming_delay or forever. Meanwhile
// the startup process neither reloads its configuration nor ends recovery.

// unblockEvery is how often a blocked detach or promotion checks for such queries.
const unblockEvery = 30 * time.Millisecond

// UnblockReplay terminates the sessions on a standby that replay waits for at this moment, if there are any.
func (m *Manager) UnblockReplay(ctx context.Context) error {
	return m.withKept(ctx, "unblock replay", func(conn *pgconn.PgConn) error {
		startup, err := StartupProcess(ctx, conn)
		if err != nil {
			return err
		}
		return m.endBlockers(ctx, conn, startup)
	})
}

const endBlockersSQL = "SELECT " + blockerWords + ", pg_catalog.pg_terminate_backend(a.pid)" + blockersSQL

func (m *Manager) endBlockers(ctx context.Context, conn *pgconn.PgConn, startup int) error {
	waits := strings.HasSuffix(pgproc.TitleOf(startup), " waiting")
	ended, err := QueryColumn(ctx, conn, endBlockersSQL, fmt.Sprint(waits))
	if err != nil {
		return fmt.Errorf("terminate the sessions that block replay: %w", err)
	}
	for _, blocker := range ended {
		m.Log.Warn("terminated a session that blocked replay during a change of primary", "session", blocker)
	}
	return nil
}

// clearReplay is endBlockers for callers that keep waiting if it fails. A role that is not a superuser may not
// terminate every session.
func (m *Manager) clearReplay(ctx context.Context, conn *pgconn.PgConn, startup int) {
	if err := m.endBlockers(ctx, conn, startup); err != nil {
		m.Log.Debug("replay could not be unblocked", "err", err)
	}
}
