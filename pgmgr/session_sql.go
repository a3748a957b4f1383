package pgmgr

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// withLocal runs f on a new superuser session. Errors of f that carry no class
// become unavailable, or unknown when the context or the connection ended.
func (m *Manager) withLocal(ctx context.Context, op string, f func(*pgconn.PgConn) error) error {
	conn, err := m.Connect(ctx)
	if err != nil {
		return OrUnavailable(op, fmt.Errorf("connect to the local server: %w", err))
	}
	defer HangUp(conn)
	return classedSessionError(ctx, op, f(conn))
}

// WithDatabase is withLocal in another database. An empty name means the agent's usual database.
func (m *Manager) WithDatabase(ctx context.Context, op, database string, f func(*pgconn.PgConn) error) error {
	conn, err := m.connectTo(ctx, database)
	if err != nil {
		return OrUnavailable(op, err)
	}
	defer HangUp(conn)
	return classedSessionError(ctx, op, f(conn))
}

// classedSessionError gives the error of a session's work its class.
func classedSessionError(ctx context.Context, op string, err error) error {
	if ctx.Err() != nil || isConnLost(err) {
		return orClassed(ErrUnknown, op, err)
	}
	return OrUnavailable(op, err)
}

// Connect opens a superuser session on this host's server.
func (m *Manager) Connect(ctx context.Context) (*pgconn.PgConn, error) {
	return m.connectTo(ctx, "")
}

func (m *Manager) connectTo(ctx context.Context, database string) (*pgconn.PgConn, error) {
	cfg := m.Config()
	s := LocalTarget(cfg, AppOperation)
	s.Database = cmp.Or(database, s.Database)
	return ConnectLocal(ctx, cfg, s)
}

// identifyTimeout limits the extra query for a standby's timeline.
const identifyTimeout = time.Second

// IdentifyLocal asks this host's server over a replication connection. pg_hba.conf may admit only one of the ways to log in, and
// each refusal is a FATAL line in the server's log. So the way that has worked is tried first.
func (m *Manager) IdentifyLocal(ctx context.Context, cfg Config) (SystemIdentity, error) {
	ctx, cancel := context.WithTimeout(ctx, identifyTimeout)
	defer cancel()
	logins := replicationLogins(cfg)
	var failed error
	for range logins {
		turn := int(m.replicationLogin.Load()) % len(logins)
		conn, err := ConnectLocal(ctx, cfg, logins[turn])
		if err == nil {
			defer HangUp(conn)
			return IdentifySystem(ctx, conn)
		}
		failed = err
		if SQLCode(err) == CodeCannotConnectNow {
			break
		}
		m.replicationLogin.Store(int32(turn + 1))
		if ctx.Err() != nil {
			break
		}
	}
	return SystemIdentity{}, fmt.Errorf("connect for replication: %w", failed)
}

// replicationLogins returns the ways to open a replication connection on this host, the likeliest first.
func replicationLogins(cfg Config) []Target {
	as := func(c Config, who Credentials, superuser bool) Target {
		s := LocalTarget(c, AppMonitor)
		s.Replication, s.As, s.Superuser = true, who, superuser
		return s
	}
	if cfg.UseUnixSocketRepl {
		cfg.UseUnixSocket, cfg.LocalHost = true, ""
	}
	logins := []Target{as(cfg, cfg.Replication, false), as(cfg, cfg.Superuser, true)}
	if cfg.UseUnixSocket && !cfg.UseUnixSocketRepl { // a rule for the socket seldom names replication then
		cfg.UseUnixSocket = false
		logins = append([]Target{as(cfg, cfg.Replication, false)}, logins...)
	}
	return logins
}

// AskIn runs a statement in one of the local server's databases, and returns its first column.
func (m *Manager) AskIn(ctx context.Context, database, sql string) ([]string, error) {
	conn, err := m.connectTo(ctx, database)
	if err != nil {
		return nil, fmt.Errorf("connect to database %s: %w", database, err)
	}
	defer HangUp(conn)
	return QueryColumn(ctx, conn, sql)
}
