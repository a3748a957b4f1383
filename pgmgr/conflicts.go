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

// blockersSQL selects the sessions that replay is waiting for. PostgreSQL identifies them only for a lock conflict, and
// pg_blocking_pids does not know the startup process. For a snapshot, buffer pin or tablespace conflict, the query
// selects every session with an open transaction. $1 is whether the startup process's title says "waiting", which is
// the only sign of a snapshot conflict in PostgreSQL 12.
const blockersSQL = `
FROM pg_catalog.pg_stat_activity s, pg_catalog.pg_stat_activity a
WHERE s.backend_type = 'startup' AND a.backend_type = 'client backend' AND a.pid <> pg_catalog.pg_backend_pid()
  AND a.application_name NOT IN ('` + appMonitor + `', '` + appVerb + `')
  AND CASE WHEN s.wait_event_type = 'Lock' THEN a.pid IN (
             SELECT held.pid FROM pg_catalog.pg_locks wanted JOIN pg_catalog.pg_locks held USING (locktype, database, relation)
             WHERE wanted.pid = s.pid AND NOT wanted.granted AND held.granted)
           WHEN s.wait_event LIKE 'RecoveryConflict%' OR s.wait_event IN ('BufferPin', 'BufferCleanup') OR $1::pg_catalog.bool
             THEN a.xact_start IS NOT NULL
      END
ORDER BY a.xact_start`

// blockerWords describes a session. It omits the query text, which may hold secrets, because the API serves this
// without authentication.
const blockerWords = `pg_catalog.format('pid %s (user %s, application "%s")', a.pid, a.usename, a.application_name)`

// mayConflict reports whether a wait event of the startup process is one of a recovery conflict.
func mayConflict(waitEvent string) bool {
	switch waitEvent {
	case "relation", "virtualxid", "BufferPin", "BufferCleanup":
		return true
	default:
		return strings.HasPrefix(waitEvent, "RecoveryConflict")
	}
}

// replayBlocker describes the oldest session that replay is waiting for. It returns "" if there is none, or if the
// query fails.
func (mo *monitor) replayBlocker(ctx context.Context) string {
	mo.mu.Lock()
	defer mo.mu.Unlock()
	if mo.conn == nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	r, err := row(ctx, mo.conn, "SELECT "+blockerWords+blockersSQL, "false")
	if err != nil {
		if mo.conn.IsClosed() {
			mo.conn = nil
		}
		return ""
	}
	return r[0]
}

// UnblockReplay terminates the sessions on a standby that replay waits for at this moment, if there are any.
func (m *Manager) UnblockReplay(ctx context.Context) error {
	return m.withLocal(ctx, "unblock replay", func(conn *pgconn.PgConn) error {
		startup, err := startupProcess(ctx, conn)
		if err != nil {
			return err
		}
		return m.endBlockers(ctx, conn, startup)
	})
}

func (m *Manager) endBlockers(ctx context.Context, conn *pgconn.PgConn, startup int) error {
	waits := strings.HasSuffix(pgproc.TitleOf(startup), " waiting")
	ended, err := column(ctx, conn, "SELECT "+blockerWords+", pg_catalog.pg_terminate_backend(a.pid)"+blockersSQL, fmt.Sprint(waits))
	if err != nil {
		return fmt.Errorf("terminate the sessions that block replay: %w", err)
	}
	for _, session := range ended {
		m.log.Warn("terminated a session that blocked replay during a change of primary", "session", session)
	}
	return nil
}

// clearReplay is endBlockers for callers that keep waiting if it fails. A role that is not a superuser may not
// terminate every session.
func (m *Manager) clearReplay(ctx context.Context, conn *pgconn.PgConn, startup int) {
	if err := m.endBlockers(ctx, conn, startup); err != nil {
		m.log.Debug("replay could not be unblocked", "err", err)
	}
}
