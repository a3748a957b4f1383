package patronictl

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/spf13/cobra"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
)

// queryOptions is what to ask of which member's PostgreSQL, and as whom.
type queryOptions struct {
	listOptions
	sql, file, delimiter     string
	role, member             string
	user, password, database string
	askPassword              bool
}

func queryCommand(a *session.App) *cobra.Command {
	o := queryOptions{format: "tsv"}
	cmd := &cobra.Command{
		Use:   "query [OPTIONS] [CLUSTER_NAME]",
		Short: "Run SQL on a member",
		Long: "Run SQL on the leader or on another member, and print the result of the last statement. Several statements run\n" +
			"in one transaction.\n\n" +
			"The command logs in as the superuser of the configuration file. It uses libpq's variables and ~/.pgpass\n" +
			"instead if you give -U, PGUSER or PGSERVICE, or call it as patronictl. To name the configuration file or the\n" +
			"DCS, put -c or -d before the word query.",
		Args: cmdline.AtMostOneArg,
		RunE: cmdline.On(a, func(ctx context.Context, s *session.Session) error {
			if err := completeQuery(ctx, a, &o); err != nil {
				return err
			}
			return repeat(ctx, a, o.listOptions, func() error { return runQuery(ctx, s, o) })
		}),
	}
	f := cmd.Flags()
	f.StringVarP(&o.sql, "command", "c", "", "the `SQL` to run")
	f.StringVarP(&o.file, "file", "f", "", "`FILE` with the SQL to run; - for stdin")
	f.Var(cmdline.NewChoice(&o.format, "FORMAT", formats()), "format", "output format: pretty, tsv, json or yaml")
	f.StringVar(&o.delimiter, "delimiter", "\t", "`TEXT` between the columns of tsv")
	roleFlag(cmd, &o.role, "the first member")
	f.StringVarP(&o.member, "member", "m", "", "the member of this `NAME`")
	f.StringVarP(&o.user, "username", "U", "", "log in as this `USER`")
	f.BoolVar(&o.askPassword, "password", false, "ask for the password")
	f.StringVarP(&o.database, "dbname", "d", "", "the `DATABASE` to connect to")
	watchFlags(cmd, &o.listOptions)
	return cmd
}

func completeQuery(ctx context.Context, a *session.App, o *queryOptions) (err error) {
	switch {
	case o.role != "" && o.member != "":
		return session.Fail("--role and --member are mutually exclusive options")
	case o.file != "" && o.sql != "":
		return session.Fail("--file and --command are mutually exclusive options")
	case o.file == "" && o.sql == "":
		return session.Fail("You need to specify either --command or --file")
	}
	if o.askPassword {
		asked := false
		if o.password, asked, err = a.AskSecret(ctx, "Password:"); !asked && err == nil {
			o.password, err = a.ReadLine(ctx)
		}
	}
	if err == nil && o.file != "" {
		o.sql, err = readSQL(a, o.file)
	}
	return err
}

// readSQL takes a file as editors save it, and guesses no encoding: a wrong guess would be written to the database.
func readSQL(a *session.App, file string) (string, error) {
	raw, err := readInput(a, file)
	if err != nil {
		return "", &session.ExitError{Code: session.CodeUsage, Err: session.Fail("Invalid value for '--file' / '-f': %v", err)}
	}
	text, _, err := transform.String(unicode.BOMOverride(transform.Nop), string(raw))
	if err != nil {
		return "", session.Fail("%s can't be read: %v", file, err)
	}
	text = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text)
	for i, line := range strings.Split(text, "\n") {
		if !utf8.ValidString(line) || strings.ContainsRune(line, 0) {
			return "", session.Fail("%s:%d is not UTF-8 text: save the file as UTF-8. Nothing was run", file, i+1)
		}
	}
	if strings.TrimSpace(text) == "" {
		return "", session.Fail("%s is empty", file)
	}
	return text, nil
}

// runQuery runs the SQL once. An error is printed as a row, so that a watch survives a failover.
func runQuery(ctx context.Context, s *session.Session, o queryOptions) error {
	c, err := s.Look(ctx)
	if err != nil {
		return err
	}
	result, err := runSQL(ctx, s, c, o)
	switch {
	case err != nil && ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		queryFailed(s.App, o, err)
	case result.Columns != nil:
		s.Printf("%s", o.text(result))
	case s.AsPatronictl():
		queryFailed(s.App, o, errors.New("no results to fetch"))
	case result.Copied != nil:
		s.Printf("%s", result.Copied)
	case o.tabular():
		s.Println(result.Tag)
	default:
		s.Printf("%s", o.text(result))
	}
	return nil
}

func runSQL(ctx context.Context, s *session.Session, c session.Cluster, o queryOptions) (session.SQLResult, error) {
	m, ok := memberToConnect(c, o.member, o.role)
	if !ok {
		return session.SQLResult{}, noConnection(s, o)
	}
	conn, err := session.OpenSQL(ctx, s.Login(m, o.user, o.password, o.database), func(text string) {
		if !s.AsPatronictl() {
			s.Errorf("%s\n", session.Printable(text))
		}
	})
	if err != nil {
		return session.SQLResult{}, err
	}
	defer conn.Close()
	if !slices.Contains([]string{"", "any", "leader"}, o.role) { // the store's information may be slightly out of date
		r, err := conn.Run(ctx, "SELECT 1 WHERE pg_catalog.pg_is_in_recovery()")
		if err != nil {
			return r, err
		}
		if (len(r.Rows) == 0) != (o.role == "primary" || o.role == "master") {
			return r, noConnection(s, o)
		}
	}
	return conn.Run(ctx, o.sql)
}

func noConnection(s *session.Session, o queryOptions) error {
	switch {
	case o.member != "":
		return session.Fail("No connection to member %s is available", o.member)
	case s.Legacy:
		return session.Fail("No connection to role=%s is available", cmp.Or(o.role, "leader"))
	case o.role != "":
		return session.Fail("No connection to role '%s' is available", o.role)
	}
	return session.Fail("No connection is available")
}

// queryFailed prints patronictl's row, which has only the error's code. The server's message goes to stderr.
func queryFailed(a *session.App, o queryOptions, err error) {
	a.NoteFailure()
	words := session.Printable(strings.Join(strings.Fields(err.Error()), " "))
	row := "ERROR, SQLSTATE: " + words
	var server *pgconn.PgError
	switch {
	case errors.As(err, new(session.Failure)):
		row = words
	case errors.As(err, &server) && !errors.As(err, new(*pgconn.ConnectError)):
		row = "ERROR, SQLSTATE: " + server.Code
		sql := []rune(o.sql)
		if o.file != "" && server.Position > 0 {
			before := string(sql[:min(int(server.Position)-1, len(sql))])
			words = o.file + ":" + strconv.Itoa(strings.Count(before, "\n")+1) + ": " + words
			if strings.HasPrefix(o.sql[len(before):], `\`) {
				words += "\nOnly psql runs commands that begin with a backslash: use `regent psql -f`."
			}
		}
		words = strings.TrimSpace(words + "\n" + session.Printable(strings.TrimSpace(server.Detail+"\n"+server.Hint)))
	}
	if o.tabular() {
		a.Println(a.Env.Now().Format(time.DateTime) + o.delimiter + row)
	}
	if !o.tabular() || !a.AsPatronictl() {
		a.Errorf("%s\n", words)
	}
}

func (o queryOptions) tabular() bool { return o.format == "tsv" || o.format == "pretty" }

func (o queryOptions) text(r session.SQLResult) string {
	return grid(session.Table{Header: r.Columns, Right: make([]bool, len(r.Columns))}, r.Rows, o.format, o.delimiter)
}
