package configfile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/base/pgclient"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/client/stores"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// generation says how a configuration is to be written.
type generation struct {
	// Sample selects a sample for a new cluster. Otherwise the configuration of the PostgreSQL at DSN is written. An empty
	// DSN uses libpq's variables.
	Sample bool
	DSN    string
	// Scope is the cluster's name; empty: one is made of cluster_name. Partners are the nodes of the embedded store.
	Scope    string
	Partners []string
	// File to write; empty: stdout. One that exists is replaced only with Replace.
	File    string
	Replace bool
}

func generateCommand(a *session.App) *cobra.Command {
	g := generation{}
	cmd := &cobra.Command{
		Use:   "generate [OPTIONS] [FILE]",
		Short: "Write a configuration from a running PostgreSQL, or a sample",
		Long: "Write a patroni.yml for a running PostgreSQL, with its addresses, directories, parameters and pg_hba rules.\n" +
			"The command connects as a superuser, and changes nothing. Without --dsn it uses libpq's variables, such as\n" +
			"PGHOST, PGPORT, PGUSER and PGPASSWORD, and ~/.pgpass. Values that it cannot find out are marked for you to\n" +
			"fill in. Without FILE it prints the result.\n\n" +
			"Parameters, pg_hba.conf and replication slots go under bootstrap.dcs, so that they apply to every member. The\n" +
			"replication user is the one that the standbys use now. Passwords come from PATRONI_REPLICATION_PASSWORD,\n" +
			"PATRONI_RAFT_PASSWORD, and PATRONI_RESTAPI_USERNAME with PATRONI_RESTAPI_PASSWORD. Other PATRONI_* variables\n" +
			"are written too, unless an option or the server gives that setting. Your remaining steps are printed on stderr.",
		Args: cmdline.AtMostOneArg,
		RunE: cmdline.Run(a, func(ctx context.Context, args []string) error {
			if len(args) == 1 {
				g.File = args[0]
			}
			return writeConfigFile(ctx, a, g)
		}),
	}
	cmd.Flags().StringVar(&g.DSN, "dsn", "", "how to connect to the PostgreSQL, as a superuser: host=… port=… user=…, or a URL")
	cmd.Flags().StringVar(&g.Scope, "scope", "", "the cluster's name (default: derived from cluster_name)")
	cmd.Flags().StringSliceVar(&g.Partners, "partners", nil, "the nodes of the embedded store, including witnesses: HOST:PORT,HOST:PORT,…")
	cmd.Flags().BoolVar(&g.Sample, "sample", false, "write a sample for a new cluster instead")
	cmd.Flags().BoolVar(&g.Replace, "force", false, "replace FILE if it exists")
	return cmd
}

// writeConfigFile writes a configuration.
func writeConfigFile(ctx context.Context, a *session.App, g generation) error {
	d := sampleDraft()
	if !g.Sample {
		if err := readRunning(ctx, a, &d, g.DSN); err != nil {
			return err
		}
	}
	if err := d.take(g, a.Env.Environ); err != nil {
		return err
	}
	for _, note := range d.notes {
		_, _ = fmt.Fprintln(a.Env.Err, "Note:", note) // there is nowhere else to say it
	}
	text := d.text()
	if g.File == "" || g.File == "-" {
		a.Printf("%s", text)
		return nil
	}
	mode := os.O_WRONLY | os.O_CREATE | os.O_TRUNC
	if !g.Replace {
		mode |= os.O_EXCL
	}
	former, missing := os.ReadFile(g.File)
	f, err := os.OpenFile(g.File, mode, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return session.Fail("%s exists; --force replaces it", g.File)
	}
	if err == nil {
		_, err = f.WriteString(text)
		if err = errors.Join(err, f.Close()); err != nil && missing == nil {
			err = errors.Join(err, os.WriteFile(g.File, former, 0o600)) // restore the old content; its disk space is free again
		}
	}
	if err != nil {
		return fmt.Errorf("write configuration: %w", err)
	}
	return nil
}

// readRunning fills the draft from a running server.
func readRunning(ctx context.Context, a *session.App, d *draft, dsn string) error {
	params, err := parseDSN(dsn)
	if err != nil {
		return fmt.Errorf("read --dsn: %w", err)
	}
	d.superOptions = loginOptions(params, a.Variable)
	cfg, err := params.Lenient().Config()
	if err != nil {
		return fmt.Errorf("read --dsn: %w", err)
	}
	cfg.Database = cmp.Or(cfg.Database, "postgres") // libpq's default is the user's name, which is seldom a database
	// The database's owner may have set these, to have its own functions and operators run as the superuser.
	cfg.RuntimeParams["role"], cfg.RuntimeParams["search_path"] = "none", "pg_catalog"
	conn, err := connect(ctx, cfg)
	var refused *pgconn.PgError
	if cfg.Password == "" && errors.As(err, &refused) && strings.HasPrefix(refused.Code, "28") { // the SQLSTATE class of failed authorization
		password, asked, askErr := a.AskSecret(ctx, "Please enter the user password:")
		if askErr != nil {
			return askErr
		}
		cfg.Password = password
		if asked {
			conn, err = connect(ctx, cfg)
		}
	}
	if err != nil {
		return fmt.Errorf("connect to PostgreSQL: %w (say where it is, and as whom, by --dsn; a password also by PGPASSWORD)", err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }() // it was only read
	ctx, cancel := context.WithTimeout(ctx, stores.OpenTimeout)
	defer cancel()
	if err := d.readServer(ctx, conn); errors.As(err, new(session.Failure)) {
		return err
	} else if err != nil {
		return fmt.Errorf("ask PostgreSQL: %w", err)
	}
	d.superuser, d.superPassword, d.bySocket = cfg.User, cfg.Password, conn.Conn().RemoteAddr().Network() == "unix"
	return nil
}

func parseDSN(dsn string) (pgclient.Params, error) {
	if pgclient.IsURI(dsn) {
		return pgclient.ParseURI(dsn)
	}
	params, err := pgconf.ParseConninfo(dsn)
	if err != nil { // it would quote the string, which may have a password
		return nil, errors.New("it is neither a URL nor a list of KEYWORD=VALUE with closed quotes")
	}
	return params, nil
}

func connect(ctx context.Context, cfg *pgconn.Config) (*pgconn.PgConn, error) {
	ctx, cancel := context.WithTimeout(ctx, stores.OpenTimeout)
	defer cancel()
	return pgconn.ConnectConfig(ctx, cfg)
}
