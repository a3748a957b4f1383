package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgregent/regent/events"
)

// QueryRow runs a statement and returns its first row as text; NULL is "".
func QueryRow(ctx context.Context, conn *pgconn.PgConn, sql string, args ...string) ([]string, error) {
	res := executeQuery(ctx, conn, sql, args)
	if res.Err != nil {
		return nil, res.Err
	}
	if len(res.Rows) == 0 {
		return nil, ErrNoRow
	}
	return rowTexts(res.Rows[0]), nil
}

// ErrNoRow means that a query returned nothing.
var ErrNoRow = errors.New("no row")

// QueryColumn runs a statement and returns its first column.
func QueryColumn(ctx context.Context, conn *pgconn.PgConn, sql string, args ...string) ([]string, error) {
	res := executeQuery(ctx, conn, sql, args)
	if res.Err != nil {
		return nil, res.Err
	}
	var out []string
	for _, r := range res.Rows {
		out = append(out, string(r[0]))
	}
	return out, nil
}

func executeQuery(ctx context.Context, conn *pgconn.PgConn, sql string, args []string) *pgconn.Result {
	params := make([][]byte, len(args))
	for i, a := range args {
		params[i] = []byte(a)
	}
	return conn.ExecParams(ctx, sql, params, nil, nil, nil).Read()
}

func rowTexts(row [][]byte) []string {
	out := make([]string, len(row))
	for i, v := range row {
		out[i] = string(v)
	}
	return out
}

// ReplicationCommand runs a command of the replication protocol and returns its first row.
func ReplicationCommand(ctx context.Context, conn *pgconn.PgConn, command string) ([][]byte, error) {
	results, err := conn.Exec(ctx, command).ReadAll()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", command, err)
	}
	if len(results) == 0 || len(results[0].Rows) == 0 {
		return nil, fmt.Errorf("%s: %w", command, ErrNoRow)
	}
	return results[0].Rows[0], nil
}

// SystemIdentity is the answer to IDENTIFY_SYSTEM.
type SystemIdentity struct {
	SystemID events.SystemID
	Timeline events.Timeline
	LSN      events.LSN
}

// IdentifySystem asks over a replication connection.
func IdentifySystem(ctx context.Context, conn *pgconn.PgConn) (SystemIdentity, error) {
	r, err := ReplicationCommand(ctx, conn, "IDENTIFY_SYSTEM")
	if err != nil {
		return SystemIdentity{}, err
	}
	if len(r) < 3 {
		return SystemIdentity{}, fmt.Errorf("IDENTIFY_SYSTEM: %d columns", len(r))
	}
	tl, err := strconv.ParseUint(string(r[1]), 10, 32)
	if err != nil {
		return SystemIdentity{}, fmt.Errorf("IDENTIFY_SYSTEM: timeline: %w", err)
	}
	lsn, err := events.ParseLSN(string(r[2]))
	if err != nil {
		return SystemIdentity{}, fmt.Errorf("IDENTIFY_SYSTEM: %w", err)
	}
	return SystemIdentity{SystemID: events.SystemID(r[0]), Timeline: events.Timeline(tl), LSN: lsn}, nil
}

// askWAL asks for WAL as a walreceiver does, without a slot.
func askWAL(conn *pgconn.PgConn, from events.LSN, tl events.Timeline) error {
	conn.Frontend().SendQuery(&pgproto3.Query{String: fmt.Sprintf("START_REPLICATION PHYSICAL %s TIMELINE %d", from, tl)})
	return conn.Frontend().Flush()
}

// streamedHead is the size of the header before the WAL in a stream message: its kind, two positions and the time.
const streamedHead = 25

// StreamWAL reads length bytes of WAL from the upstream as a walreceiver does. It returns fewer if the timeline
// has no more. there is false if the upstream says that it does not have that WAL. A timeout is an error.
func StreamWAL(
	ctx context.Context, conn *pgconn.PgConn, from events.LSN, length int, tl events.Timeline,
) (wal []byte, there bool, err error) {
	id, err := IdentifySystem(ctx, conn)
	if err != nil || id.LSN <= from {
		return nil, false, err
	}
	length = int(min(events.LSN(length), id.LSN-from)) // the stream would wait for the rest
	if err := askWAL(conn, from, tl); err != nil {
		return nil, false, err
	}
	for len(wal) < length {
		msg, err := conn.ReceiveMessage(ctx)
		if err == nil {
			if e, refused := msg.(*pgproto3.ErrorResponse); refused {
				err = pgconn.ErrorResponseToPgError(e)
			}
		}
		const notInHistory = "XX000" // PostgreSQL has no code of its own for a position outside the timeline
		if code := SQLCode(err); code == CodeUndefinedFile || code == notInHistory {
			return nil, false, nil
		}
		if err != nil {
			return nil, false, err
		}
		switch msg := msg.(type) {
		case *pgproto3.CopyData:
			if len(msg.Data) > streamedHead && msg.Data[0] == 'w' {
				wal = append(wal, msg.Data[streamedHead:]...)
			}
		case *pgproto3.CopyDone, *pgproto3.ReadyForQuery:
			return wal, true, nil // the timeline ended there
		}
	}
	return wal[:length], true, nil
}

// recoveringSQL is the statement of isRecovering.
const recoveringSQL = "SELECT pg_catalog.pg_is_in_recovery()"

// isRecovering asks whether the server is a standby.
func isRecovering(ctx context.Context, conn *pgconn.PgConn) (bool, error) {
	r, err := QueryRow(ctx, conn, recoveringSQL)
	if err != nil {
		return false, fmt.Errorf("query the role: %w", err)
	}
	return r[0] == "t", nil
}
