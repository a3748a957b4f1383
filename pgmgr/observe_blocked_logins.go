package pgmgr

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// The agent's logins and queries can hang or fail while clients are served: a catalog of its database is locked, for
// example. So a failed probe counts against the server only if a second opinion finds no sign of work either (S35).

const (
	// secondOpinionWithin limits the login to another database.
	secondOpinionWithin = time.Second
	// recentWAL is how long a write to the WAL counts as a sign of work.
	recentWAL = 3 * time.Second
)

// lockSQL describes the oldest exclusive lock, granted or not, on a catalog that a login to database $1 may need. System
// catalogs have the same OID in every database. The statement's text is left out, because it may hold secrets.
const lockSQL = `SELECT pg_catalog.format('process %s %s a lock on %s', COALESCE(l.pid::text, 'of a prepared transaction'),
    CASE WHEN l.granted THEN 'holds' ELSE 'waits for' END, COALESCE(l.relation, l.classid)::regclass)
  || CASE WHEN l.granted THEN '' ELSE ', behind process ' || pg_catalog.array_to_string(pg_catalog.pg_blocking_pids(l.pid), ', ') END
  FROM pg_catalog.pg_locks l, pg_catalog.pg_database d
  WHERE d.datname = $1 AND (l.mode = 'AccessExclusiveLock' AND l.relation < 16384 AND l.database IN (0, d.oid)
    OR l.mode IN ('AccessExclusiveLock', 'ShareLock') AND l.classid = 'pg_database'::regclass AND l.objid = d.oid)
  ORDER BY l.granted DESC, l.pid LIMIT 1`

// Serves reports whether the server shows a sign of work that doesn't depend on the agent's database.
func (m *Manager) Serves(ctx context.Context) bool {
	return m.loginsBlocked(ctx) != "" || m.writesWAL()
}

// loginsBlocked returns what holds up the agent, if that is a lock or concerns only its database. Otherwise it returns "".
func (m *Manager) loginsBlocked(ctx context.Context) string {
	cfg := m.Config()
	// The failed probe may have used up the caller's time.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), secondOpinionWithin)
	defer cancel()
	other := LocalTarget(cfg, AppMonitor)
	if other.Database = spareDatabase; cfg.AgentDatabase() == other.Database {
		other.Database = "postgres"
	}
	conn, err := ConnectLocal(ctx, cfg, other)
	if err == nil {
		defer HangUp(conn)
		if r, err := QueryRow(ctx, conn, lockSQL, cfg.AgentDatabase()); err == nil {
			m.Monitor.Detour()
			return fmt.Sprintf("in database %s, %s", cfg.AgentDatabase(), r[0])
		}
	}
	switch {
	case err == nil, SQLCode(err) == codeWrongState: // a refusal of the agent comes before any database is opened
		return fmt.Sprintf("a login to database %s is answered", other.Database)
	case slices.ContainsFunc(pgproc.OfKind(pgproc.OfServer(cfg.DataDir), pgproc.KindClient), loginWaitsForLock):
		return "logins wait for a lock on a shared catalog, such as pg_authid or pg_database"
	default:
		return ""
	}
}

func loginWaitsForLock(p pgproc.Process) bool {
	return strings.HasSuffix(p.Title, " authentication waiting") || strings.HasSuffix(p.Title, " startup waiting")
}

// writesWAL reports whether the server is a primary that has just written WAL.
func (m *Manager) writesWAL() bool {
	if m.IsStandbyDir() {
		return false
	}
	entries, _ := os.ReadDir(m.Config().DataPath("pg_wal")) // no entry, no sign
	slices.Reverse(entries)                                 // the current segment comes after all that are retained
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool {
		info, err := e.Info()
		return err == nil && pgdata.SegmentName.MatchString(e.Name()) && time.Since(info.ModTime()).Abs() < recentWAL
	})
}

// mayBeBlocked reports whether a failed login or query can have a cause that concerns only the agent's database.
func mayBeBlocked(err error) bool {
	if code := SQLCode(err); code != "" {
		return !RefusesAgent(err) && !strings.HasPrefix(code, "57P") // that class: the server starts, stops or has crashed
	}
	return hangs(err)
}
