package pgmgr

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/base/pgpass"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// SetPasswords gives existing roles of the local primary these passwords, and returns the roles that had another. A role that
// has its password is left alone, because a new salt would invalidate a pooler's copy of the verifier.
func (m *Manager) SetPasswords(ctx context.Context, logins ...Credentials) (changed []string, err error) {
	err = m.AsSuperuser(ctx, "set passwords", func(conn *pgconn.PgConn) error {
		for _, login := range logins {
			stored, err := QueryRow(ctx, conn, "SELECT rolpassword FROM pg_catalog.pg_authid WHERE rolname = $1", login.Username)
			if err != nil {
				return fmt.Errorf("look up role %s: %w", login.Username, err)
			}
			if pgpass.Verifies(stored[0], login.Username, login.Password) {
				continue
			}
			// SCRAM is accepted by every rule of pg_hba.conf that asks for a password. Before PostgreSQL 14 it is not the default.
			alter := "SET password_encryption = 'scram-sha-256'; ALTER ROLE " + pgconf.QuoteIdent(login.Username) +
				" PASSWORD " + pgconf.QuoteLiteral(login.Password)
			if _, err := conn.Exec(ctx, alter).ReadAll(); err != nil {
				return fmt.Errorf("change the password of role %s: %w", login.Username, err)
			}
			changed = append(changed, login.Username)
		}
		return nil
	})
	return changed, err
}
