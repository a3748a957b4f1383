package patronictl

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
)

// PsqlCommand returns `regent psql`. patronictl has no such command, but it logs in as its query does.
func PsqlCommand(a *session.App) *cobra.Command {
	return &cobra.Command{
		Use:   "psql [PSQL_ARGS]...",
		Short: "Run psql on the primary, as the superuser",
		Long: "Run psql on the primary, with the superuser's password and client certificate from the configuration file.\n" +
			"Run it on any member's host, as root or as the agent's user. All arguments go to psql, and the exit code is\n" +
			"psql's. To name the configuration file, put -c before the word psql.\n\n" +
			"psql is taken from postgresql.bin_dir, or else from the PATH. root skips a bin_dir that another user can\n" +
			"change. The password is passed in PGPASSWORD, so add -W if you give -U.",
		Example:            "  regent psql -d shop\n  regent psql -d shop -f dump.sql\n  regent psql -c '\\password shop'",
		DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			if slices.Equal(args, []string{"--help"}) || slices.Equal(args, []string{"-h"}) {
				return cmd.Help()
			}
			return cmdline.On(a, func(ctx context.Context, s *session.Session) error { return runPsql(ctx, s, args) })(cmd, nil)
		},
	}
}

// runPsql replaces this process, so that the terminal, the signals and the exit code are psql's own.
func runPsql(ctx context.Context, s *session.Session, args []string) error {
	if s.Config.Postgres.Superuser.Username == "" {
		return session.Fail("The configuration has no postgresql.authentication.superuser. Run this on a member's host, " +
			"or give a member's file with `regent -c FILE psql`")
	}
	psql, err := s.FindClient("psql", s.Config.Postgres.BinDir)
	if err != nil {
		return err
	}
	c, err := s.Look(ctx)
	if err != nil {
		return err
	}
	m, found := memberToConnect(c, "", "primary")
	switch {
	case c.StandbyCluster():
		return session.Fail("Cluster %s is a standby cluster, so it has no primary. Run this on a member of the cluster that it follows", s.Name)
	case !found:
		return session.Fail("Cluster %s has no primary: see `regent why`", s.Name)
	}
	environ := withLogin(s.Env.Environ, s.SuperuserLogin(m, cmp.Or(s.Variable("PGDATABASE"), s.Config.Postgres.Database, "postgres")))
	if err := s.Env.Exec(psql, append([]string{psql}, args...), environ); err != nil {
		return fmt.Errorf("run %s: %w", psql, err)
	}
	return nil
}

// withLogin sets libpq's variables, which other users can't read. It drops those that would lead to another server.
func withLogin(environ []string, params map[string]string) []string {
	delete(params, "sslpassword") // it has no variable, so psql asks for it
	set := map[string]string{}
	for key, value := range params {
		if key == "dbname" {
			key = "database"
		}
		if value != "" {
			set["PG"+strings.ToUpper(strings.ReplaceAll(key, "_", ""))] = value
		}
	}
	environ = slices.DeleteFunc(slices.Clone(environ), func(pair string) bool {
		name, _, _ := strings.Cut(pair, "=")
		return set[name] != "" || name == "PGSERVICE" || name == "PGHOSTADDR"
	})
	for _, name := range slices.Sorted(maps.Keys(set)) {
		environ = append(environ, name+"="+set[name])
	}
	return environ
}
