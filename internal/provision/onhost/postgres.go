package onhost

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/base/pgpass"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/provision/install"
	"github.com/pgregent/regent/internal/provision/plan"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// ask returns one value from this member's server.
func ask(ctx context.Context, sql string) (string, error) {
	c, err := config.Load(plan.MemberFile, nil)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	return pgmgr.Inspect(ctx, c.Postgres.ForInspection(), nil, sql)
}

func clients(ctx context.Context, ofAgents bool) ([]string, error) {
	said, err := ask(ctx, fmt.Sprintf("SELECT COALESCE(string_agg(DISTINCT host(client_addr), ' '), '') FROM pg_stat_activity "+
		"WHERE (usename IN (%s, %s)) = %t", pgconf.QuoteLiteral(plan.Superuser), pgconf.QuoteLiteral(plan.Replication), ofAgents))
	return strings.Fields(said), err
}

func passwordsOf(b plan.Bundle) map[string]string {
	s := b.Secrets
	return map[string]string{plan.Superuser: s.Superuser, plan.Replication: s.Replication, b.Cluster.Creation.User: s.Application}
}

// comparePasswords leaves out a role that has been dropped.
func comparePasswords(ctx context.Context, b plan.Bundle) (differ, unknown []string, err error) {
	passwords := passwordsOf(b)
	for _, role := range slices.Sorted(maps.Keys(passwords)) {
		stored, err := ask(ctx, "SELECT COALESCE((SELECT COALESCE(rolpassword, 'none') FROM pg_authid WHERE rolname = "+
			pgconf.QuoteLiteral(role)+"), '')")
		switch {
		case err != nil:
			return nil, nil, fmt.Errorf("read the password of the role %s: %w", role, err)
		case stored == "" || pgpass.Verifies(stored, role, passwords[role]):
		case pgpass.IsPlain(passwords[role]):
			differ = append(differ, role)
		default:
			unknown = append(unknown, role)
		}
	}
	return differ, unknown, nil
}

// setPasswords changes all in one transaction.
func setPasswords(ctx context.Context, b plan.Bundle, roles []string) (err error) {
	var sql strings.Builder
	for _, role := range roles {
		password := passwordsOf(b)[role]
		if pgpass.IsPlain(password) {
			if password, err = pgpass.Verifier(password); err != nil {
				return err
			}
		}
		sql.WriteString("ALTER ROLE " + pgconf.QuoteIdent(role) + " PASSWORD " + pgconf.QuoteLiteral(password) + ";")
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	conn, err := install.Connect(ctx, "postgres")
	if err == nil {
		defer conn.Close(ctx)
		_, err = conn.Exec(ctx, sql.String()).ReadAll()
	}
	if err != nil {
		return fmt.Errorf("change the passwords: %w", err)
	}
	return nil
}
