package dbimport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/base/pgclient"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

const (
	// applicationName marks the import's sessions.
	applicationName = "regent import"
	connectWithin   = 10 * time.Second
	// deadAfter is how long a peer may acknowledge nothing, on either end of a connection.
	deadAfter = 30 * time.Second
)

// sessionSettings override those of a role or a database. They make values read the same on all servers. sourceTables
// checks that no policy hides rows. The keepalives free the locks of a command whose host has died.
const sessionSettings = `SELECT pg_catalog.set_config('search_path', 'pg_catalog', false);
SELECT set_config(name, value, false) FROM (VALUES ('standard_conforming_strings', 'on'), ('row_security', 'on'), ('array_nulls', 'on'),
  ('default_transaction_read_only', 'off'), ('default_transaction_isolation', 'read committed'), ('jit', 'off'),
  ('statement_timeout', '0'), ('lock_timeout', '0'), ('transaction_timeout', '0'), ('idle_session_timeout', '0'),
  ('idle_in_transaction_session_timeout', '0'), ('DateStyle', 'ISO, MDY'), ('IntervalStyle', 'postgres'), ('TimeZone', 'GMT'),
  ('extra_float_digits', '3'), ('bytea_output', 'hex'), ('xmloption', 'content'), ('quote_all_identifiers', 'off'),
  ('lc_monetary', 'C'), ('transform_null_equals', 'off'), ('synchronize_seqscans', 'off'),
  ('tcp_keepalives_idle', '15'), ('tcp_keepalives_interval', '5'), ('tcp_keepalives_count', '3')) AS wanted (name, value)
  WHERE current_setting(name, true) IS NOT NULL`

// conn is a database session. Values are text, and NULL is "".
type conn struct {
	pg *pgconn.PgConn
	// where names the server in errors.
	where string
}

// dial logs in, and sends the settings with the login.
func dial(ctx context.Context, where string, params pgclient.Params, settings map[string]string) (*conn, error) {
	cfg, err := params.Lenient().Config()
	if err != nil {
		return nil, err
	}
	cfg.RuntimeParams = map[string]string{"application_name": applicationName, "client_encoding": "UTF8"}
	maps.Copy(cfg.RuntimeParams, settings)
	cfg.DialFunc = (&net.Dialer{Control: limitSilence}).DialContext
	ctx, cancel := context.WithTimeout(ctx, connectWithin)
	defer cancel()
	pg, err := pgconn.ConnectConfig(ctx, cfg)
	if err != nil {
		return nil, err
	}
	c := &conn{pg, where}
	if settings["replication"] != "" { // older WAL senders can't parse all SQL
		return c, nil
	}
	if err := c.exec(ctx, sessionSettings); err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

func limitSilence(network, _ string, raw syscall.RawConn) error {
	if network == "unix" {
		return nil
	}
	return raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(deadAfter.Milliseconds())) // else it takes minutes
	})
}

func (c *conn) close() {
	if c == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = c.pg.Close(ctx) // the socket is closed either way
	select {
	case <-c.pg.CleanupDone(): // an interrupted statement has been cancelled
	case <-ctx.Done():
	}
}

// rows sends the statements as one transaction, unless one is open, and returns the rows of all.
func (c *conn) rows(ctx context.Context, sql string) (rows [][]string, err error) {
	if rows, err = pgclient.Rows(ctx, c.pg, sql); err != nil {
		return nil, fmt.Errorf("%s: %w", c.where, err)
	}
	return rows, nil
}

func (c *conn) exec(ctx context.Context, sql string) error {
	_, err := c.rows(ctx, sql)
	return err
}

// step returns exec for these statements.
func (c *conn) step(sql string) func(context.Context) error {
	return func(ctx context.Context) error { return c.exec(ctx, sql) }
}

// row returns the first row, which must exist.
func (c *conn) row(ctx context.Context, sql string) ([]string, error) {
	rows, err := c.rows(ctx, sql)
	if err != nil {
		return nil, err
	}
	if len(rows) == 0 {
		return nil, fmt.Errorf("%s: no answer to %s", c.where, sql)
	}
	return rows[0], nil
}

func (c *conn) value(ctx context.Context, sql string) (string, error) {
	row, err := c.row(ctx, sql)
	if err != nil {
		return "", err
	}
	return row[0], nil
}

// list returns the first value of each row.
func (c *conn) list(ctx context.Context, sql string) (values []string, err error) {
	rows, err := c.rows(ctx, sql)
	for _, row := range rows {
		values = append(values, row[0])
	}
	return values, err
}

// pairs returns the second value of each row by the first.
func (c *conn) pairs(ctx context.Context, sql string) (map[string]string, error) {
	rows, err := c.rows(ctx, sql)
	pairs := make(map[string]string, len(rows))
	for _, row := range rows {
		pairs[row[0]] = row[1]
	}
	return pairs, err
}

// runGenerated runs the statements that a query returns, as one transaction.
func (c *conn) runGenerated(ctx context.Context, query string) error {
	statements, err := c.list(ctx, query)
	if err != nil {
		return err
	}
	return c.exec(ctx, strings.Join(statements, ";\n"))
}

// major is the server's major version.
func (c *conn) major() int {
	version := c.pg.ParameterStatus("server_version")
	return int(number(version[:len(version)-len(strings.TrimLeft(version, "0123456789"))]))
}

// code returns the SQLSTATE of a server's error, or "".
func code(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	return ""
}

// unanswered reports whether a login has failed without a word from a server. A refusal, or a fault of TLS, shows that one is there.
func unanswered(err error) bool {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" || code(err) != "" {
		return false
	}
	return errors.As(err, new(*net.OpError)) || errors.As(err, new(*net.DNSError)) || errors.Is(err, context.DeadlineExceeded) ||
		errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// number reads an integer; 0 if there is none.
func number(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

func literal(s string) string { return pgconf.QuoteLiteral(s) }

// ident always quotes, because the versions have different keywords.
func ident(s string) string { return pgconf.QuoteIdent(s) }

func literals(values []string) string {
	quoted := make([]string, len(values))
	for i, v := range values {
		quoted[i] = literal(v)
	}
	return "ARRAY[" + strings.Join(quoted, ", ") + "]::text[]"
}

// count writes a number with its noun.
func count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}

// some lists the first few names.
func some(names []string) string {
	const most = 8
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}
