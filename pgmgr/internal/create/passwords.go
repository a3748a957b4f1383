package create

import (
	"context"
	"crypto/hmac"
	"crypto/md5"
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/pgmgr/internal/session"
	"github.com/pgregent/regent/pgmgr/internal/spec"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// SetPasswords gives existing roles of the local primary these passwords, and returns the roles that had another. A role that
// has its password is left alone, because a new salt would invalidate a pooler's copy of the verifier.
func (m *Manager) SetPasswords(ctx context.Context, logins ...spec.Credentials) (changed []string, err error) {
	err = m.AsSuperuser(ctx, "set passwords", func(conn *pgconn.PgConn) error {
		for _, login := range logins {
			stored, err := session.Row(ctx, conn, "SELECT rolpassword FROM pg_catalog.pg_authid WHERE rolname = $1", login.Username)
			if err != nil {
				return fmt.Errorf("look up role %s: %w", login.Username, err)
			}
			if verifies(stored[0], login) {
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

// verifies reports whether pg_authid's verifier is known to be of that password. It may miss one that PostgreSQL has
// normalized, which only costs a needless change.
func verifies(verifier string, login spec.Credentials) bool {
	// SCRAM-SHA-256$ITERATIONS:SALT$STORED_KEY:SERVER_KEY (RFC 5803)
	parts := strings.FieldsFunc(verifier, func(r rune) bool { return r == '$' || r == ':' })
	if len(parts) != 5 {
		return verifier == fmt.Sprintf("md5%x", md5.Sum([]byte(login.Password+login.Username)))
	}
	iterations, err1 := strconv.Atoi(parts[1])
	salt, err2 := base64.StdEncoding.DecodeString(parts[2])
	salted, err3 := pbkdf2.Key(sha256.New, login.Password, salt, iterations, sha256.Size)
	if err1 != nil || err2 != nil || err3 != nil {
		return false
	}
	serverKey := hmac.New(sha256.New, salted)
	serverKey.Write([]byte("Server Key"))
	return base64.StdEncoding.EncodeToString(serverKey.Sum(nil)) == parts[4]
}
