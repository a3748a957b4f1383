package pgmgr

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgregent/regent/events"
)

// goneTimeout limits a request for WAL. A healthy server answers at once.
const goneTimeout = 2 * time.Second

// walGone reports whether the upstream has removed the WAL that a running standby needs next. It requests that WAL as a
// walreceiver would, without a slot. If in doubt, it returns false.
func (m *Manager) walGone(ctx context.Context, local localPosition, up upstreamPosition, upstream events.Upstream) bool {
	size := events.LSN(max(local.control.WALSegmentSize, 1))
	from := local.lsn - local.lsn%size
	if !local.running || local.writable || local.lsn == 0 || from == up.lsn-up.lsn%size {
		return false // a stopped server's end of WAL is unknown, and the current segment is never removed
	}
	return m.walRemoved(ctx, upstream, from, local.timeline)
}

// walRemoved reports whether the upstream says that it no longer has the segment that begins at from.
func (m *Manager) walRemoved(ctx context.Context, upstream events.Upstream, from events.LSN, tl events.Timeline) bool {
	ctx, cancel := context.WithTimeout(ctx, goneTimeout)
	defer cancel()
	cfg := m.config()
	conn, err := cfg.upstreamSession(upstream, cfg.Replication, true).connect(ctx)
	if err != nil {
		return false
	}
	defer hangUp(conn)
	if err := askWAL(conn, from, tl); err != nil {
		return false
	}
	for {
		msg, err := conn.ReceiveMessage(ctx)
		if err != nil {
			return sqlCode(err) == codeUndefinedFile
		}
		switch msg := msg.(type) {
		case *pgproto3.ErrorResponse:
			return msg.Code == codeUndefinedFile
		case *pgproto3.CopyData, *pgproto3.CopyDone, *pgproto3.ReadyForQuery:
			return false
		}
	}
}

// askWAL asks for WAL as a walreceiver does, without a slot.
func askWAL(conn *pgconn.PgConn, from events.LSN, tl events.Timeline) error {
	conn.Frontend().SendQuery(&pgproto3.Query{String: fmt.Sprintf("START_REPLICATION PHYSICAL %s TIMELINE %d", from, tl)})
	return conn.Frontend().Flush()
}

// streamedHead is the size of the header before the WAL in a stream message: its kind, two positions and the time.
const streamedHead = 25

// streamWAL reads length bytes of WAL from the upstream as a walreceiver does. It is for members that have only
// replication access there. there is false if the upstream does not have that WAL.
func streamWAL(
	ctx context.Context, conn *pgconn.PgConn, from events.LSN, length int, tl events.Timeline,
) (wal []byte, there bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, goneTimeout)
	defer cancel()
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
		if ctx.Err() != nil || sqlCode(err) != "" {
			return nil, false, nil // the upstream's WAL ends earlier, or that part was removed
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
