package pgmgr

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/base/routines"
)

// Writes measures the write outage on a server that has just become a primary. last is the time of the last commit that
// it replayed. first is when its own first write completed, including the wait for synchronous standbys, to within 10
// ms or 2%. Writes waits for that until ctx ends, but only if last is after since. An unknown time is zero, and a known
// one is returned even with an error.
func (m *Manager) Writes(ctx context.Context, since time.Time) (last, first time.Time, err error) {
	const ask = `SELECT pg_catalog.txid_snapshot_xmax(pg_catalog.txid_current_snapshot()),
		(pg_catalog.date_part('epoch', pg_catalog.pg_last_xact_replay_timestamp()) * 1000)::pg_catalog.int8`
	err = m.withLocal(ctx, "wait for the first write", func(conn *pgconn.PgConn) error {
		before, err := QueryRow(ctx, conn, ask)
		if err != nil || before[1] == "" {
			return err
		}
		last = time.UnixMilli(int64(Atoi(before[1])))
		for began := time.Now(); last.After(since); {
			if err := routines.Wait(ctx, max(10*time.Millisecond, time.Since(began)/50)); err != nil {
				return err
			}
			now, err := QueryRow(ctx, conn, ask)
			if err != nil {
				return err
			}
			if now[0] != before[0] {
				first = time.Now()
				break
			}
		}
		return nil
	})
	return last, first, err
}
