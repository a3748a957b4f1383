package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/pgregent/regent/internal/base/pgclient"
	"github.com/pgregent/regent/internal/base/pyjson"
)

// sqlTimeout limits logging in, cancelling and closing. Statements have no timeout.
const sqlTimeout = 5 * time.Second

// SQLConn is a database session. The caller must close it.
//
// It gives the values as patronictl prints them, and never sends a statement twice.
type SQLConn struct{ pg *pgconn.PgConn }

// OpenSQL logs in by libpq's parameters; its variables and files fill in those that are empty or missing.
func OpenSQL(ctx context.Context, params map[string]string, notice func(text string)) (*SQLConn, error) {
	given := pgclient.Params(maps.Clone(params))
	maps.DeleteFunc(given, func(_, value string) bool { return value == "" })
	cfg, err := given.Lenient().Config()
	if err != nil {
		return nil, err
	}
	cfg.RuntimeParams["application_name"] = cmp.Or(cfg.RuntimeParams["application_name"], "Patroni ctl")
	cfg.RuntimeParams["client_encoding"] = "UTF8"
	cfg.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { notice(n.Severity + ": " + n.Message) }
	ctx, cancel := context.WithTimeout(ctx, sqlTimeout)
	defer cancel()
	pg, err := pgclient.ConnectPastLimit(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return &SQLConn{pg}, nil
}

// PG returns the session, for callers that read results themselves.
func (c *SQLConn) PG() *pgconn.PgConn { return c.pg }

// Close ends the session.
func (c *SQLConn) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), sqlTimeout)
	defer cancel()
	_ = c.pg.Close(ctx) // the socket is closed either way
	<-c.pg.CleanupDone()
}

// SQLResult is that of the last statement.
type SQLResult struct {
	// Columns is nil for a statement that returns no rows by its nature.
	Columns []string
	Rows    [][]pyjson.Value
	// Tag is the server's word for what was done, such as INSERT 0 1.
	Tag string
	// Copied is what COPY … TO STDOUT has sent.
	Copied []byte
}

// Run sends the statements as one message, so that they are one transaction unless they say otherwise. When ctx ends they
// are cancelled. It reads the messages itself, since pgconn's Exec would wait for ever after COPY … FROM STDIN.
func (c *SQLConn) Run(ctx context.Context, sql string) (last SQLResult, failed error) {
	var next SQLResult
	var oids []uint32
	types := pgtype.NewMap()
	err := c.send(&pgproto3.Query{String: sql})
	for err == nil {
		var msg pgproto3.BackendMessage
		msg, err = c.pg.ReceiveMessage(ctx)
		switch m := msg.(type) {
		case *pgproto3.RowDescription:
			next.Columns, oids = []string{}, nil
			for _, f := range m.Fields {
				next.Columns, oids = append(next.Columns, string(f.Name)), append(oids, f.DataTypeOID)
			}
		case *pgproto3.DataRow:
			row := make([]pyjson.Value, len(oids))
			for i, text := range m.Values[:min(len(m.Values), len(oids))] {
				if text != nil {
					row[i] = sqlValue(types, oids[i], string(text))
				}
			}
			next.Rows = append(next.Rows, row)
		case *pgproto3.CopyData:
			next.Copied = append(next.Copied, m.Data...)
		case *pgproto3.CopyInResponse:
			err = c.send(&pgproto3.CopyFail{Message: "this command sends no data: use psql"})
		case *pgproto3.CommandComplete:
			next.Tag = string(m.CommandTag)
			last, next = next, SQLResult{}
		case *pgproto3.ErrorResponse:
			failed = pgconn.ErrorResponseToPgError(m)
		case *pgproto3.ReadyForQuery:
			if failed == nil && m.TxStatus != 'I' {
				failed = errors.New("the transaction was left open, and is rolled back: end it with COMMIT")
			}
			return last, failed
		}
	}
	if ctx.Err() != nil {
		within, cancel := context.WithTimeout(context.WithoutCancel(ctx), sqlTimeout)
		defer cancel()
		err = errors.Join(err, c.pg.CancelRequest(within))
	}
	return SQLResult{}, fmt.Errorf("the session has ended, and the statement may have been carried out: %w", err)
}

func (c *SQLConn) send(msg pgproto3.FrontendMessage) error {
	c.pg.Frontend().Send(msg)
	return c.pg.Frontend().Flush()
}
