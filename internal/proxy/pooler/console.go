package pooler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgregent/regent/internal/base/pgclient"
)

// commandWithin bounds a command that PgBouncer answers at once.
const commandWithin = 2 * time.Second

// everyDatabase is PgBouncer's name for the databases without a line of their own. They can only be paused together
// with all others.
const everyDatabase = "*"

// login holds the address and credentials of an admin console.
type login struct {
	Host               string
	Port               int
	Username, Password string
}

func (l login) String() string { return l.Host + ":" + strconv.Itoa(l.Port) }

// console is a connection to an admin console, opened on demand. It is not safe for concurrent use.
type console struct {
	login login
	conn  *pgconn.PgConn
}

func (c *console) connect(ctx context.Context) error {
	cfg, err := pgclient.Params{
		"host": c.login.Host, "port": strconv.Itoa(c.login.Port), "dbname": "pgbouncer", "target_session_attrs": "any", "sslmode": "prefer",
	}.Lenient().Config()
	if err != nil {
		return err
	}
	cfg.User, cfg.Password = c.login.Username, c.login.Password
	cfg.RuntimeParams = map[string]string{"application_name": "regent"}
	c.conn, err = pgconn.ConnectConfig(ctx, cfg)
	return err
}

func (c *console) close() {
	if c.conn != nil {
		_ = c.conn.Conn().Close() // without a Terminate message, which a hanging PgBouncer would not read
		c.conn = nil
	}
}

// await runs a command for as long as ctx lasts, and returns its rows by the names of their columns.
func (c *console) await(ctx context.Context, command string) ([]map[string]string, error) {
	if c.conn == nil {
		if err := c.connect(ctx); err != nil {
			return nil, fmt.Errorf("reach PgBouncer's admin console: %w", err)
		}
	}
	results, err := c.exchange(ctx, command)
	if err != nil {
		// Keep the connection after an error response. If a RELOAD stopped parsing before admin_users, no new login is
		// possible.
		if !says(err, "") || ctx.Err() != nil {
			c.close()
		}
		return nil, fmt.Errorf("tell PgBouncer %s: %w", command, err)
	}
	return results, nil
}

// exchange speaks the protocol itself, because pgconn sends a cancel request after a timeout. That request arrives at
// an unpredictable time, and makes PgBouncer resume.
func (c *console) exchange(ctx context.Context, command string) (rows []map[string]string, err error) {
	wire, socket := c.conn.Frontend(), c.conn.Conn()
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })()
	wire.Send(&pgproto3.Query{String: command})
	if err := wire.Flush(); err != nil {
		return nil, cmp.Or(ctx.Err(), err)
	}
	var columns []string
	var refusal error
	for {
		message, err := wire.Receive()
		if err != nil {
			return nil, cmp.Or(ctx.Err(), err)
		}
		switch m := message.(type) {
		case *pgproto3.RowDescription:
			for _, f := range m.Fields {
				columns = append(columns, string(f.Name))
			}
		case *pgproto3.DataRow:
			row := map[string]string{}
			for i := range min(len(columns), len(m.Values)) {
				row[columns[i]] = string(m.Values[i])
			}
			rows = append(rows, row)
		case *pgproto3.ErrorResponse:
			refusal = pgconn.ErrorResponseToPgError(m)
			if m.Severity != "ERROR" {
				c.close()
				return nil, refusal
			}
		case *pgproto3.ReadyForQuery:
			return rows, refusal
		}
	}
}

// run is await for quick commands that are safe to repeat. It retries once, because PgBouncer may have been restarted
// since the connection was opened.
func (c *console) run(ctx context.Context, command string) ([]map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandWithin)
	defer cancel()
	old := c.conn != nil
	rows, err := c.await(ctx, command)
	if err != nil && old && ctx.Err() == nil && !says(err, "") {
		return c.await(ctx, command)
	}
	return rows, err
}

// databases is SHOW DATABASES, by name.
func (c *console) databases(ctx context.Context) (map[string]map[string]string, error) {
	rows, err := c.run(ctx, "SHOW DATABASES")
	byName := map[string]map[string]string{}
	for _, row := range rows {
		byName[row["name"]] = row
	}
	return byName, err
}

// resume returns nil when none of the databases is paused any more.
func (c *console) resume(ctx context.Context, databases []string) error {
	for _, name := range databases {
		if _, err := c.run(ctx, on("RESUME", name)); err != nil && !says(err, "not paused") && !says(err, "no such database") {
			return err
		}
	}
	return nil
}

// on returns a command for one database.
func on(command, database string) string {
	if database == everyDatabase {
		return command
	}
	return command + ` "` + strings.ReplaceAll(database, `"`, `""`) + `"`
}

// says reports whether err is a PgBouncer error that contains these words. PgBouncer uses one code for all its errors.
func says(err error, words string) bool {
	refusal, ok := errors.AsType[*pgconn.PgError](err)
	return ok && strings.Contains(refusal.Message, words)
}
