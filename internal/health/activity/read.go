// Package activity finds out why a server's sessions stand still: who blocks whom, which transactions are old, and who uses
// the connections. `regent top` shows all of that. The agent reports the troubles, and never reads a statement.
package activity

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/health"
)

// Sample is the server at one moment.
type Sample struct {
	At time.Time
	// Now is the server's time.
	Now string
	// Limit is how many connections ordinary roles may have.
	Limit int
	// Caps are the CONNECTION LIMITs of roles and databases.
	Caps []struct {
		Role, Database string
		Limit          int
	}
	// HoldsVacuum is false for a standby whose transactions the primary doesn't hear of.
	HoldsVacuum bool
	// Sessions has the prepared transactions too, and no parallel workers.
	Sessions []*Session
}

// Session adds to the public facts those that only a superuser may see.
type Session struct {
	health.Session
	Database string `json:"database,omitempty"`
	Client   string `json:"client,omitempty"`
	// Statement is the current or last one. For a prepared transaction it is its name.
	Statement string `json:"statement,omitempty"`
	// Began is when its transaction began, or without one the session. With the PID it identifies what was seen.
	Began string `json:"began,omitempty"`
	// Since is how long it has been in its state.
	Since health.Seconds `json:"state_seconds,omitempty"`
	// Horizon is set if vacuum must keep rows for it.
	Horizon bool `json:"holds_vacuum,omitempty"`
	// Awaits is nil unless it waits for a lock.
	Awaits *Lock `json:"awaits,omitempty"`

	// blockers must all go before it gets that lock. The oldest comes first.
	blockers []*Session
}

// key tells a session and its transaction from all others.
func (s *Session) key() string { return fmt.Sprint(s.PID, s.Prepared, s.Began) }

// sampleSQL reads pg_locks only if a session has waited for a while, because that briefly stops all others from taking locks.
// Statements of other databases may be in any encoding, so none is converted.
const sampleSQL = `SET LOCAL work_mem = '256MB'; SET LOCAL client_encoding = SQL_ASCII; SET LOCAL timezone = GMT;
WITH a AS MATERIALIZED (SELECT pid, LEADER AS leader, backend_type, usesysid, datid, application_name, state, wait_event_type, wait_event,
    client_addr, xact_start, backend_start, state_change, query_start, backend_xid, backend_xmin, STATEMENT AS query
  FROM pg_stat_get_activity(NULL) WHERE pid <> pg_backend_pid()),
l AS MATERIALIZED (SELECT pid, virtualtransaction, transactionid, locktype, database, relation, mode, granted, WAITSTART AS waitstart,
    (locktype, database, relation, page, tuple, virtualxid, transactionid, classid, objid, objsubid)::text AS tag
  FROM pg_locks WHERE EXISTS (SELECT FROM a WHERE wait_event_type = 'Lock' AND (query_start < now() - interval '0.1 s') IS NOT FALSE)),
contested AS MATERIALIZED (SELECT * FROM l WHERE tag IN (SELECT tag FROM l WHERE NOT granted))
SELECT json_build_object(
  'limit', current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int
    - coalesce(current_setting('reserved_connections', true), '0')::int,
  'now', now(), 'caps', (SELECT json_agg(c) FROM (SELECT rolname AS role, NULL AS database, rolconnlimit AS limit FROM pg_roles
    WHERE rolconnlimit > 0 AND NOT rolsuper UNION ALL SELECT NULL, datname, datconnlimit FROM pg_database WHERE datconnlimit > 0) c),
  'holdsVacuum', NOT pg_is_in_recovery() OR current_setting('hot_standby_feedback')::bool,
  'sessions', (SELECT json_agg(s) FROM (
    SELECT pid, NULL AS prepared, nullif(backend_type, 'client backend') AS kind, pg_get_userbyid(usesysid) AS role,
      application_name AS application, state, wait_event_type || ':' || wait_event AS wait, datname AS database, host(client_addr) AS client,
      query AS statement, coalesce(xact_start, backend_start) AS began,
      date_part('epoch', clock_timestamp() - xact_start) AS transaction_seconds,
      date_part('epoch', clock_timestamp() - state_change) AS state_seconds,
      coalesce(backend_xid, backend_xmin) IS NOT NULL AND xact_start IS NOT NULL
        AND pid NOT IN (SELECT pid FROM pg_stat_progress_vacuum) AS holds_vacuum
    FROM a LEFT JOIN pg_database d ON d.oid = datid WHERE backend_type <> 'parallel worker'
    UNION ALL SELECT NULL, transaction::text, NULL, owner, NULL, 'prepared', NULL, database, NULL, NAME, prepared,
      date_part('epoch', now() - prepared), date_part('epoch', now() - prepared), true FROM pg_prepared_xacts) s),
  'locks', (SELECT json_agg(c) FROM (
    SELECT coalesce(leader, c.pid) AS pid, p.transactionid::text AS prepared, c.tag, c.locktype AS type, c.mode, c.granted,
      c.database::int8, c.relation::int8,
      CASE WHEN NOT c.granted THEN date_part('epoch', clock_timestamp() - coalesce(c.waitstart, UNKNOWN_START)) END AS seconds
    FROM contested c LEFT JOIN a USING (pid) LEFT JOIN l p ON c.pid IS NULL AND p.pid IS NULL AND p.locktype = 'transactionid'
      AND p.virtualtransaction = c.virtualtransaction AND p.transactionid IN (SELECT transaction FROM pg_prepared_xacts)) c))`

// Settings are those of a session that calls Read. They override what a role or database may have.
func Settings() map[string]string {
	return map[string]string{
		"search_path": "pg_catalog", "role": "none", "statement_timeout": "5s", "jit": "off",
		"default_transaction_isolation": "read committed", "pg_stat_statements.track": "none",
	}
}

var leadingDigits = regexp.MustCompile(`^\d+`)

// Read takes a sample. Without statements, none leaves the server, nor does the name of a prepared transaction.
func Read(ctx context.Context, conn *pgconn.PgConn, statements bool) (Sample, error) {
	major, _ := strconv.Atoi(leadingDigits.FindString(conn.ParameterStatus("server_version")))
	either := func(has bool, column, otherwise string) string {
		if has {
			return column
		}
		return otherwise
	}
	sql := strings.NewReplacer("STATEMENT", either(statements, "query", "NULL::text"), "NAME", either(statements, "gid", "NULL"),
		"LEADER", either(major >= 13, "leader_pid", "NULL::int"), "WAITSTART", either(major >= 14, "waitstart", "NULL::timestamptz"),
		"UNKNOWN_START", either(major >= 14, "now()", "query_start")).Replace(sampleSQL)
	var answer struct {
		Sample
		Locks []lockRow
	}
	results, err := conn.Exec(ctx, sql).ReadAll()
	if err == nil {
		err = json.Unmarshal(results[len(results)-1].Rows[0][0], &answer)
	}
	if err != nil {
		return Sample{}, fmt.Errorf("read the sessions: %w", err)
	}
	answer.At = time.Now()
	answer.link(answer.Locks)
	return answer.Sample, nil
}
