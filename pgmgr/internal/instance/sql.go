package instance

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/pgmgr/internal/fail"
	"github.com/pgregent/regent/pgmgr/internal/session"
	"github.com/pgregent/regent/pgmgr/internal/spec"
)

// WithLocal runs f on a new superuser session. Errors of f that carry no class
// become unavailable, or unknown when the context or the connection ended.
func (in *Instance) WithLocal(ctx context.Context, op string, f func(*pgconn.PgConn) error) error {
	conn, err := in.Connect(ctx)
	if err != nil {
		return fail.OrUnavailable(op, fmt.Errorf("connect to the local server: %w", err))
	}
	return useSession(ctx, op, conn, f)
}

func useSession(ctx context.Context, op string, conn *pgconn.PgConn, f func(*pgconn.PgConn) error) error {
	defer session.HangUp(conn)
	err := f(conn)
	if ctx.Err() != nil || fail.IsConnLost(err) {
		return fail.OrClassed(fail.ErrUnknown, op, err)
	}
	return fail.OrUnavailable(op, err)
}

// Connect opens a superuser session on this host's server.
func (in *Instance) Connect(ctx context.Context) (*pgconn.PgConn, error) {
	return in.connectTo(ctx, "")
}

func (in *Instance) connectTo(ctx context.Context, database string) (*pgconn.PgConn, error) {
	cfg := in.Config()
	s := session.Local(cfg, session.AppOperation)
	s.Database = cmp.Or(database, s.Database)
	return session.ConnectLocal(ctx, cfg, s)
}

// identifyTimeout limits the extra query for a standby's timeline.
const identifyTimeout = time.Second

// IdentifyLocal asks this host's server over a replication connection.
func (in *Instance) IdentifyLocal(ctx context.Context, cfg spec.Config) (session.Identity, error) {
	ctx, cancel := context.WithTimeout(ctx, identifyTimeout)
	defer cancel()
	if cfg.UseUnixSocketRepl {
		cfg.UseUnixSocket, cfg.LocalHost = true, ""
	}
	s := session.Local(cfg, session.AppMonitor)
	s.Replication = true
	conn, err := s.Connect(ctx)
	if err != nil {
		s.As, s.Superuser = cfg.Replication, false
		if conn, err = s.Connect(ctx); err != nil {
			return session.Identity{}, fmt.Errorf("connect for replication: %w", err)
		}
	}
	defer session.HangUp(conn)
	return session.IdentifySystem(ctx, conn)
}

// WithDatabase is WithLocal in the database of a logical slot. An empty name means the agent's usual database.
func (in *Instance) WithDatabase(ctx context.Context, op, database string, f func(*pgconn.PgConn) error) error {
	conn, err := in.connectTo(ctx, database)
	if err != nil {
		return fail.OrUnavailable(op, err)
	}
	return useSession(ctx, op, conn, f)
}

// AskIn runs a statement in one of the local server's databases, and returns its first column.
func (in *Instance) AskIn(ctx context.Context, database, sql string) ([]string, error) {
	conn, err := in.connectTo(ctx, database)
	if err != nil {
		return nil, fmt.Errorf("connect to database %s: %w", database, err)
	}
	defer session.HangUp(conn)
	return session.Column(ctx, conn, sql)
}

// Loaded is a use of a library. Symbol may be empty.
type Loaded struct{ Library, Symbol, User string }

// These queries find the libraries that a cluster needs.
const (
	FunctionsSQL = `SELECT pg_catalog.json_build_object('Library', probin, 'Symbol', prosrc, 'User', 'function ' || min(proname::text))
		FROM pg_catalog.pg_proc WHERE prolang = 13 AND probin IS NOT NULL AND oid >= 16384 GROUP BY probin, prosrc ORDER BY probin, prosrc`
	// ClusterLibrariesSQL selects output plugins, and the libraries that ALTER ROLE and ALTER DATABASE make sessions load.
	ClusterLibrariesSQL = `SELECT pg_catalog.json_build_object('Library', plugin, 'User', 'the logical slot ' || slot_name)
		FROM pg_catalog.pg_replication_slots WHERE plugin IS NOT NULL AND NOT temporary
		UNION ALL SELECT pg_catalog.json_build_object('User', split_part(s, '=', 1) || ' of a role or database',
			'Library', CASE WHEN s LIKE 'local%' AND l !~ '/' THEN '$libdir/plugins/' ELSE '' END || btrim(l, ' "'))
		FROM pg_catalog.pg_db_role_setting, unnest(setconfig) s, unnest(string_to_array(substr(s, strpos(s, '=') + 1), ',')) l
		WHERE s ~ '^(session|local)_preload_libraries=' AND btrim(l, ' "') <> ''`
	// MembersSQL selects the names of objects that belong to extensions.
	MembersSQL = `SELECT DISTINCT n FROM pg_catalog.pg_depend d, unnest((pg_catalog.pg_identify_object_as_address(classid, objid, 0)).object_names[2:]) n
		WHERE deptype = 'e' AND classid IN ('pg_class'::regclass, 'pg_proc'::regclass, 'pg_operator'::regclass, 'pg_opclass'::regclass)
		UNION SELECT typname FROM pg_catalog.pg_type t JOIN pg_catalog.pg_depend d ON (classid, objid, deptype) = ('pg_type'::regclass, t.oid, 'e')
		UNION SELECT extname FROM pg_catalog.pg_extension WHERE extname <> 'plpgsql'`
)

// LibrariesIn runs a query for libraries in a database. where is appended to each user's description.
func (in *Instance) LibrariesIn(ctx context.Context, database, sql, where string) ([]Loaded, error) {
	rows, err := in.AskIn(ctx, database, sql)
	found := make([]Loaded, len(rows))
	for i, row := range rows {
		err = errors.Join(err, json.Unmarshal([]byte(row), &found[i]))
		found[i].User += where
	}
	return found, err
}
