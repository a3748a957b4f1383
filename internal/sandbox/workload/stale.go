package workload

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
)

// Stale is a client that stays connected to one member, like an application with a connection pool and no timeouts. It
// detects writes that a frozen primary acknowledges after it was replaced. Such rows are lost when that member rejoins.
// Stale is not safe for concurrent use.
type Stale struct {
	node   string
	origin time.Time
	conn   *pgx.Conn
	run    int64
	track  Track
	acked  []int64
	next   int64
}

// staleConn tells its connection apart from those of the watcher.
const staleConn = -1

// OpenStale connects to a member, which must be a primary, and makes its table.
func OpenStale(ctx context.Context, origin time.Time, node, dsn string) (*Stale, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	conn, err := pgx.Connect(ctx, dsn)
	if err != nil {
		return nil, fmt.Errorf("connect a client to %s: %w", node, err)
	}
	s := &Stale{node: node, origin: origin, conn: conn, run: int64(time.Since(origin))}
	if _, err := conn.Exec(ctx, `CREATE TABLE IF NOT EXISTS regent_stale (run bigint, n bigint, PRIMARY KEY (run, n))`); err != nil {
		s.Close()
		return nil, fmt.Errorf("make the table of the client at %s: %w", node, err)
	}
	return s, nil
}

// Press inserts rows until the member refuses or ctx ends. It has no timeout of its own, so it blocks while the server
// is frozen.
func (s *Stale) Press(ctx context.Context) {
	for ctx.Err() == nil {
		s.next++
		sent := time.Since(s.origin)
		if _, err := s.conn.Exec(ctx, `INSERT INTO regent_stale VALUES ($1, $2)`, s.run, s.next); err != nil {
			return
		}
		answered := time.Since(s.origin)
		s.acked = append(s.acked, s.next)
		s.track.See(Sighting{
			Node: s.node, Role: Primary, Conn: staleConn, Sent: sent, Answered: answered, Wrote: true,
		})
	}
}

// Close ends the connection.
func (s *Stale) Close() { hangUp(s.conn) }

// Spans are the acknowledged inserts as times in which the member was a primary.
func (s *Stale) Spans() []Span { return s.track.Spans() }

// Acked returns how many inserts were acknowledged.
func (s *Stale) Acked() int { return len(s.acked) }

// undefinedTable is the SQLSTATE when the table itself was lost.
const undefinedTable = "42P01"

// Lost reads how many acknowledged rows are gone.
func (s *Stale) Lost(ctx context.Context, dsn string) (int, error) {
	present, err := readNumbers(ctx, dsn, `SELECT n FROM regent_stale WHERE run = $1 ORDER BY n`, s.run)
	if err != nil {
		return 0, fmt.Errorf("a stale client: %w", err)
	}
	lost := 0
	for _, n := range s.acked {
		if _, found := slices.BinarySearch(present, n); !found {
			lost++
		}
	}
	return lost, nil
}
