package instance

import (
	"cmp"
	"context"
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
	defer session.HangUp(conn)
	return classed(ctx, op, f(conn))
}

// WithDatabase is WithLocal in another database. An empty name means the agent's usual database.
func (in *Instance) WithDatabase(ctx context.Context, op, database string, f func(*pgconn.PgConn) error) error {
	conn, err := in.connectTo(ctx, database)
	if err != nil {
		return fail.OrUnavailable(op, err)
	}
	defer session.HangUp(conn)
	return classed(ctx, op, f(conn))
}

// classed gives the error of a session's work its class.
func classed(ctx context.Context, op string, err error) error {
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

// IdentifyLocal asks this host's server over a replication connection. pg_hba.conf may admit only one of the ways to log in, and
// each refusal is a FATAL line in the server's log. So the way that has worked is tried first.
func (in *Instance) IdentifyLocal(ctx context.Context, cfg spec.Config) (session.Identity, error) {
	ctx, cancel := context.WithTimeout(ctx, identifyTimeout)
	defer cancel()
	logins := replicationLogins(cfg)
	var failed error
	for range logins {
		turn := int(in.replicationLogin.Load()) % len(logins)
		conn, err := session.ConnectLocal(ctx, cfg, logins[turn])
		if err == nil {
			defer session.HangUp(conn)
			return session.IdentifySystem(ctx, conn)
		}
		failed = err
		if fail.SQLCode(err) == fail.CodeCannotConnectNow {
			break
		}
		in.replicationLogin.Store(int32(turn + 1))
		if ctx.Err() != nil {
			break
		}
	}
	return session.Identity{}, fmt.Errorf("connect for replication: %w", failed)
}

// replicationLogins returns the ways to open a replication connection on this host, the likeliest first.
func replicationLogins(cfg spec.Config) []session.Target {
	as := func(c spec.Config, who spec.Credentials, superuser bool) session.Target {
		s := session.Local(c, session.AppMonitor)
		s.Replication, s.As, s.Superuser = true, who, superuser
		return s
	}
	if cfg.UseUnixSocketRepl {
		cfg.UseUnixSocket, cfg.LocalHost = true, ""
	}
	logins := []session.Target{as(cfg, cfg.Replication, false), as(cfg, cfg.Superuser, true)}
	if cfg.UseUnixSocket && !cfg.UseUnixSocketRepl { // a rule for the socket seldom names replication then
		cfg.UseUnixSocket = false
		logins = append([]session.Target{as(cfg, cfg.Replication, false)}, logins...)
	}
	return logins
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
