package pgmgr

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"
)

// withLocal runs f on a new superuser session. Errors of f that carry no class
// become unavailable, or unknown when the context or the connection ended.
func (m *Manager) withLocal(ctx context.Context, op string, f func(*pgconn.PgConn) error) error {
	conn, err := m.connectVerb(ctx)
	if err != nil {
		return orUnavailable(op, fmt.Errorf("connect to the local server: %w", err))
	}
	defer hangUp(conn)
	err = f(conn)
	if err != nil && !hasClass(err) && (ctx.Err() != nil || isConnLost(err)) {
		return asUnknown(op, err)
	}
	return orUnavailable(op, err)
}

// connectVerb opens a superuser session on this host's server.
func (m *Manager) connectVerb(ctx context.Context) (*pgconn.PgConn, error) {
	cfg := m.config()
	return cfg.connectLocal(ctx, cfg.local(appVerb))
}

// isRecovering asks whether the server is a standby.
func isRecovering(ctx context.Context, conn *pgconn.PgConn) (bool, error) {
	r, err := row(ctx, conn, "SELECT pg_catalog.pg_is_in_recovery()")
	if err != nil {
		return false, fmt.Errorf("query the role: %w", err)
	}
	return r[0] == "t", nil
}
