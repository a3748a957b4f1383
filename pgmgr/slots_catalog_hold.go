package pgmgr

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgregent/regent/events"
)

// A logical slot needs old catalog rows. Since PostgreSQL 16, a standby invalidates the slot when it replays their
// removal. In older versions decoding fails. The standby's feedback protects a copy only after the restart, and the
// consumer advances the original meanwhile. So a temporary physical slot on the primary retains the rows until then.
// This "hold" retains no WAL, and ends with its connection.

// holdAtMost limits a hold whose copy never becomes protected. The primary's catalog is not vacuumed during a hold.
const holdAtMost = time.Hour

// holdKeepalives make the primary end the hold of a dead host after a minute. wal_sender_timeout doesn't apply to an idle walsender.
var holdKeepalives = map[string]string{"tcp_keepalives_idle": "30", "tcp_keepalives_interval": "10", "tcp_keepalives_count": "3"}

// catalogHold is shared by all copies, because it takes one of the primary's few walsenders, and a slot.
type catalogHold struct {
	mu     sync.Mutex
	copies []string // that need it
	conn   *pgconn.PgConn
	timer  *time.Timer
}

// holdName has this end's address too, because on a later primary another standby's hold may have the same PID.
func holdName(conn *pgconn.PgConn) string {
	return fmt.Sprintf("regent_hold_%d_%x", conn.PID(), crc32.ChecksumIEEE([]byte(conn.Conn().LocalAddr().String())))
}

// add notes that a copy needs the hold, and reports whether that is new. name is that of the hold's slot, if there is one.
func (h *catalogHold) add(slot string) (name string, added bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if added = !slices.Contains(h.copies, slot); added {
		h.copies = append(h.copies, slot)
	}
	if h.conn != nil {
		name = holdName(h.conn)
	}
	return name, added
}

// release ends the hold, unless another copy needs it.
func (h *catalogHold) release(slot string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.copies = slices.DeleteFunc(h.copies, func(name string) bool { return name == slot }); len(h.copies) == 0 {
		h.hangUp()
	}
}

// replace takes the connection of a hold that retains more, or nil to end the hold.
func (h *catalogHold) replace(conn *pgconn.PgConn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.hangUp()
	if conn != nil {
		h.conn, h.timer = conn, time.AfterFunc(holdAtMost, func() { HangUp(conn) })
	}
}

// startOver is for a hold that has ended, such as with its primary. Its copies may never be released, and would prolong each later one.
func (h *catalogHold) startOver(slot string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.hangUp()
	h.copies = []string{slot}
}

func (h *catalogHold) hangUp() {
	if h.conn != nil && h.timer.Stop() {
		HangUp(h.conn)
	}
	h.conn = nil
}

// extendHold makes the hold retain the rows of one more slot. Feedback can't move a hold back, so an older slot needs a new one.
func (m *Manager) extendHold(ctx context.Context, primary events.Upstream, there *pgconn.PgConn, slot string) (added bool, err error) {
	name, added := m.catalogHold.add(slot)
	covers, err := QueryColumn(ctx, there, `SELECT pg_catalog.age(h.catalog_xmin) >= pg_catalog.age(s.catalog_xmin)
		FROM pg_catalog.pg_replication_slots h LEFT JOIN pg_catalog.pg_replication_slots s ON s.slot_name = $2
		WHERE h.slot_name = $1`, name, slot)
	switch {
	case err != nil:
		return added, err
	case len(covers) == 0:
		m.catalogHold.startOver(slot)
		added = true
	case covers[0] == "t":
		return added, nil
	}
	conn, err := holdCatalog(ctx, m.Config(), primary, there, slot, name)
	if err == nil {
		m.catalogHold.replace(conn)
	}
	return added, err
}

// holdCatalog makes the primary retain the catalog rows that its logical slot and the former hold need now, until the returned
// connection is closed. It reads the slot through the session there, and creates the hold as the replication user.
func holdCatalog(
	ctx context.Context, c Config, primary events.Upstream, there *pgconn.PgConn, slot, former string,
) (*pgconn.PgConn, error) {
	r, err := QueryRow(ctx, there, `SELECT catalog_xmin, pg_catalog.txid_snapshot_xmax(pg_catalog.txid_current_snapshot())
		FROM pg_catalog.pg_replication_slots WHERE slot_name IN ($1, $2) AND catalog_xmin IS NOT NULL
		ORDER BY pg_catalog.age(catalog_xmin) DESC LIMIT 1`, slot, former)
	if err != nil {
		return nil, fmt.Errorf("read the slot's catalog_xmin: %w", err)
	}
	xmin, _ := strconv.ParseUint(r[0], 10, 32)
	next, _ := strconv.ParseUint(r[1], 10, 64)
	s := UpstreamSession(c, primary, c.Replication, true)
	s.Params = holdKeepalives
	conn, err := s.Connect(ctx)
	if err != nil {
		return nil, err
	}
	name := holdName(conn)
	id, err := IdentifySystem(ctx, conn)
	if err == nil {
		_, err = ReplicationCommand(ctx, conn, "CREATE_REPLICATION_SLOT "+name+" TEMPORARY PHYSICAL")
	}
	if err == nil {
		err = sendFeedback(ctx, conn, name, id.LSN, withEpoch(uint32(xmin), next))
	}
	if err == nil { // the primary ignores feedback that it finds implausible
		if _, err = QueryRow(ctx, there, "SELECT FROM pg_catalog.pg_replication_slots WHERE slot_name = $1 AND catalog_xmin IS NOT NULL",
			name); err != nil {
			err = fmt.Errorf("check that the feedback has arrived: %w", err)
		}
	}
	if err != nil {
		HangUp(conn)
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
