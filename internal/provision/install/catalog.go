package install

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/base/pgclient"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/provision/catalog"
	"github.com/pgregent/regent/internal/provision/plan"
)

// Connect logs in to this member's server as the superuser. It turns off what would log a statement, which may have a password.
func Connect(ctx context.Context, database string) (*pgconn.PgConn, error) {
	c, err := config.Load(plan.MemberFile, nil)
	if err != nil {
		return nil, err
	}
	socket, _, _ := strings.Cut(c.Postgres.Parameters["unix_socket_directories"], ",")
	login, err := pgclient.Params{
		"host": strings.TrimSpace(socket), "port": strconv.Itoa(c.Postgres.Port), "user": plan.Superuser, "connect_timeout": "10",
		"password": c.Postgres.Superuser.Password.Reveal(), "client_encoding": "UTF8",
		"options": "-c password_encryption=scram-sha-256 -c log_statement=none -c log_min_duration_statement=-1 " +
			"-c log_min_error_statement=panic -c track_activities=off -c pg_stat_statements.track_utility=off -c pgaudit.log=none " +
			"-c statement_timeout=0 -c role=none -c local_preload_libraries=",
	}.Config()
	if err != nil {
		return nil, err
	}
	login.Database = database
	return pgconn.ConnectConfig(ctx, login)
}

// catalogByHand creates the plan's databases and users, if this member is the primary.
func (j *join) catalogByHand(ctx context.Context, c *config.Config) error {
	if j.driven || !j.IsMember() {
		return nil
	}
	standby, err := askOwnServer(ctx, c, "SELECT pg_catalog.pg_is_in_recovery()::text")
	if err != nil && len(j.Secrets.Users) == 0 {
		return nil // in maintenance mode it may be stopped, and the plan asks for nothing
	}
	found, err := catalog.Compare(ctx, Connect, j.Cluster, j.Secrets)
	switch {
	case err != nil:
		return fmt.Errorf("compare the databases and users: %w", err)
	case len(found.Steps) > 0 && standby != "false":
		j.app.Errorf("Warning: the plan's databases and users are made when you join on the primary. If you have, join there again.\n")
	case len(found.Steps) > 0:
		for _, step := range found.Steps {
			j.app.Println(session.Printable(step))
		}
		err = catalog.Converge(ctx, Connect, j.Cluster, j.Secrets)
	}
	if len(found.Waiting) > 0 {
		j.app.Errorf("Warning: %s needs a restart of PostgreSQL. Then join on the primary again.\n", strings.Join(found.Waiting, ", "))
	}
	return err
}
