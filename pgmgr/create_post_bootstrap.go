package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgproc"
	"github.com/pgregent/regent/pgmgr/script"
)

// PostBootstrap prepares the running primary of a new cluster for its members. In this order, it sets up the superuser,
// runs the post_bootstrap script, and creates the replication role, the rewind role with the privileges for pg_rewind,
// and the configured users. Existing roles get the configured password and attributes. No role is ever dropped, and no
// password appears in the server's log. A second call does the same, but skips a script that has succeeded.
//
// If the script fails, the server is stopped, and its directory is marked like that of an interrupted bootstrap. The
// script may have done half of its work, and must not find that on its next run.
func (m *Manager) PostBootstrap(ctx context.Context) error {
	const op = "create roles"
	cfg := m.Config()
	err := m.AsSuperuser(ctx, op, func(conn *pgconn.PgConn) error { return ensureRole(ctx, conn, cfg.Superuser, "SUPERUSER LOGIN") })
	if err == nil {
		err = m.runPostBootstrap(ctx, cfg)
	}
	if err != nil {
		return err
	}
	return m.AsSuperuser(ctx, op, func(conn *pgconn.PgConn) error {
		if err := EnsureMemberRoles(ctx, conn, cfg); err != nil {
			return err
		}
		return ensureUsers(ctx, conn, cfg)
	})
}

// AsSuperuser runs f on the local primary, with statement logging turned off.
func (m *Manager) AsSuperuser(ctx context.Context, op string, f func(*pgconn.PgConn) error) error {
	return m.withLocal(ctx, op, func(conn *pgconn.PgConn) error {
		recovering, err := isRecovering(ctx, conn)
		if err != nil {
			return err
		}
		if recovering {
			return Refused("check the role", errors.New("the server is a standby"))
		}
		if err := muteSession(ctx, conn); err != nil {
			return err
		}
		return f(conn)
	})
}

func muteSession(ctx context.Context, conn *pgconn.PgConn) error {
	if _, err := conn.Exec(ctx, muteLogging+";"+muteNewer).ReadAll(); err != nil {
		return fmt.Errorf("turn off statement logging: %w", err)
	}
	return nil
}

// ensureUsers creates the configured users, except the agent's own roles.
func ensureUsers(ctx context.Context, conn *pgconn.PgConn, cfg Config) error {
	own := []string{cfg.Superuser.Username, cfg.Replication.Username, cfg.Rewind.Username}
	for _, u := range cfg.Users {
		if slices.Contains(own, u.Login.Username) {
			continue
		}
		options := strings.Join(u.Options, " ")
		if !slices.ContainsFunc(u.Options, func(o string) bool { return strings.HasSuffix(strings.ToUpper(o), "LOGIN") }) {
			options += " LOGIN"
		}
		if err := ensureRole(ctx, conn, u.Login, options); err != nil {
			return err
		}
	}
	return nil
}

// PostBootstrapNote is the file that says that the script has succeeded. Each bootstrap removes it.
func PostBootstrapNote(c Config) string { return filepath.Join(c.RunDir, "post_bootstrap.done") }

// runPostBootstrap runs the operator's script, if there is one that hasn't succeeded on this cluster.
func (m *Manager) runPostBootstrap(ctx context.Context, cfg Config) error {
	const op = "run post_bootstrap"
	if cfg.PostBootstrap == "" {
		return nil
	}
	if disk.Exists(PostBootstrapNote(cfg)) {
		return nil
	}
	here := events.Upstream{Name: events.NodeName(cfg.Name), Host: cfg.localAddress(), Port: cfg.Port}
	login, err := m.ToolLogin(ctx, "post_bootstrap", here, cfg.Superuser)
	if err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	defer login.Forget()
	env := append([]string{"PGOPTIONS=-c synchronous_commit=local -c statement_timeout=0"}, login.Env...)
	said, err := script.Command{
		Line: cfg.PostBootstrap, Args: []string{login.Conninfo}, Env: env, Lane: m.scripts.PostBootstrap, Grace: hookGrace,
	}.Run(ctx)
	switch {
	case err == nil:
		m.Log.Info("post_bootstrap has finished", "said", pgproc.LastLines(said, 1))
		if err := disk.WritePrivate(PostBootstrapNote(cfg), nil); err != nil {
			m.Log.Warn("cannot record that post_bootstrap has finished; an interrupted bootstrap would run it again", "err", err)
		}
		return nil
	case ctx.Err() != nil:
		return unknown(op, err)
	}
	m.Log.Error("post_bootstrap failed, so the new cluster is discarded", "err", err, "said", said)
	err = withComplaint(err, said)
	if stopped := m.Stop(ctx, StopOptions{}); stopped != nil {
		return errors.Join(Unavailable(op, err), stopped)
	}
	return errors.Join(Unavailable(op, err), m.markDiscarded())
}
