package slots

import (
	"context"
	"encoding/binary"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/session"
	"github.com/pgregent/regent/pgmgr/internal/spec"
)

// A logical slot needs old catalog rows. Since PostgreSQL 16, a standby invalidates the slot when it replays their
// removal. In older versions decoding fails. The standby's feedback protects a copy only after the restart, and the
// consumer advances the original meanwhile. So a temporary physical slot on the primary retains the rows until then.
// This "hold" retains no WAL, and ends with its connection.

// holdAtMost limits a hold whose copy never becomes protected. The primary's catalog is not vacuumed during a hold.
const holdAtMost = time.Hour

// catalogHolds are the connections that keep such slots, by the name of the copy.
type catalogHolds struct {
	mu  sync.Mutex
	all map[string]catalogHold
}

type catalogHold struct {
	conn  *pgconn.PgConn
	timer *time.Timer
}

// keep replaces the copy's hold. nil releases it.
func (h *catalogHolds) keep(slot string, conn *pgconn.PgConn) {
	h.mu.Lock()
	old := h.all[slot]
	delete(h.all, slot)
	if conn != nil {
		if h.all == nil {
			h.all = map[string]catalogHold{}
		}
		h.all[slot] = catalogHold{conn, time.AfterFunc(holdAtMost, func() { session.HangUp(conn) })}
	}
	h.mu.Unlock()
	old.end()
}

func (h *catalogHolds) close() {
	h.mu.Lock()
	all := h.all
	h.all = nil
	h.mu.Unlock()
	for _, hold := range all {
		hold.end()
	}
}

func (h catalogHold) end() {
	if h.timer != nil && h.timer.Stop() {
		session.HangUp(h.conn)
	}
}

// holdCatalog makes the primary retain the catalog rows that its logical slot needs now, until the returned connection
// is closed. It reads the slot through the session there, and creates the hold as the replication user.
func holdCatalog(ctx context.Context, c spec.Config, primary events.Upstream, there *pgconn.PgConn, slot string) (*pgconn.PgConn, error) {
	r, err := session.Row(ctx, there, `SELECT catalog_xmin, pg_catalog.txid_snapshot_xmax(pg_catalog.txid_current_snapshot())
		FROM pg_catalog.pg_replication_slots WHERE slot_name = $1 AND catalog_xmin IS NOT NULL`, slot)
	if err != nil {
		return nil, fmt.Errorf("read the slot's catalog_xmin: %w", err)
	}
	xmin, _ := strconv.ParseUint(r[0], 10, 32)
	next, _ := strconv.ParseUint(r[1], 10, 64)
	conn, err := session.UpstreamSession(c, primary, c.Replication, true).Connect(ctx)
	if err != nil {
		return nil, err
	}
	name := fmt.Sprintf("regent_hold_%d", conn.PID())
	id, err := session.IdentifySystem(ctx, conn)
	if err == nil {
		_, err = session.ReplicationCommand(ctx, conn, "CREATE_REPLICATION_SLOT "+name+" TEMPORARY PHYSICAL")
	}
	if err == nil {
		err = sendFeedback(ctx, conn, name, id.LSN, withEpoch(uint32(xmin), next))
	}
	if err == nil { // the primary ignores feedback that it finds implausible
		if _, err = session.Row(ctx, there, "SELECT FROM pg_catalog.pg_replication_slots WHERE slot_name = $1 AND catalog_xmin IS NOT NULL",
			name); err != nil {
			err = fmt.Errorf("check that the feedback has arrived: %w", err)
		}
	}
	if err != nil {
		session.HangUp(conn)
		return nil, err
	}
	return conn, nil
}

// withEpoch extends a transaction id to 64 bits, using a later 64-bit id.
func withEpoch(xid uint32, later uint64) uint64 { return later - uint64(uint32(later)-xid) }

// sendFeedback gives a physical slot a catalog_xmin, by streaming just long enough for one hot standby feedback message.
func sendFeedback(ctx context.Context, conn *pgconn.PgConn, slot string, from events.LSN, catalogXmin uint64) error {
	feedback := make([]byte, 1+8+4+4, 1+8+4+4+4+4) // no time, and no xmin for users' tables
	feedback[0] = 'h'
	feedback = binary.BigEndian.AppendUint32(feedback, uint32(catalogXmin))
	feedback = binary.BigEndian.AppendUint32(feedback, uint32(catalogXmin>>32))

	out := conn.Frontend()
	out.Send(&pgproto3.Query{String: fmt.Sprintf("START_REPLICATION SLOT %s PHYSICAL %s", slot, from)})
	for {
		if err := out.Flush(); err != nil {
			return err
		}
		msg, err := conn.ReceiveMessage(ctx)
		if err != nil {
			return err
		}
		switch msg := msg.(type) {
		case *pgproto3.CopyBothResponse:
			out.Send(&pgproto3.CopyData{Data: feedback})
			out.Send(&pgproto3.CopyDone{})
		case *pgproto3.ErrorResponse:
			return pgconn.ErrorResponseToPgError(msg)
		case *pgproto3.ReadyForQuery:
			return nil
		}
	}
}
