package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
)

// ListsConfig says where lists are appended to and read.
type ListsConfig struct {
	// DSN names all members and target_session_attrs=read-write.
	DSN string
	// Nodes maps a member's PostgreSQL port to its name.
	Nodes map[int]string
	// Members are each read directly, in any role.
	Members []Target
	// Origin is the moment that the history's times count from.
	Origin time.Time
}

// Lists is a workload for checking linearizability. Some clients append to a few lists and get their contents back.
// Others read the lists at every member. Each list is used only briefly, so that its history is short enough to check.
// Run does the work. All returns its history.
type Lists struct {
	cfg ListsConfig
	// base is the first list's key. Successive workloads on one table use different keys.
	base  int64
	began time.Duration // when base was used first

	mu   sync.Mutex // guards what follows
	ops  []ListOp
	next int64 // the next value to append
	conn int   // number of the newest connection
}

const (
	listWriters = 3
	listsAtOnce = 4
	// listEpoch is how long a list is used.
	listEpoch = 2 * time.Second
	// listPause is the pause between two operations of a client.
	listPause = 20 * time.Millisecond
)

// NewLists returns a workload that has not begun.
func NewLists(cfg ListsConfig) *Lists {
	began := time.Since(cfg.Origin)
	base := int64(began/time.Microsecond) << 20
	return &Lists{cfg: cfg, base: base, began: began, next: 1}
}

// keyAt returns the key of the first list that is in use at that time.
func (l *Lists) keyAt(at time.Duration) int64 {
	return l.base + int64(max(0, at-l.began)/listEpoch)*listsAtOnce
}

// Run makes the table as soon as there is a primary, and works until ctx ends. It returns nil
// when ctx ended it.
func (l *Lists) Run(ctx context.Context) error {
	for l.Prepare(ctx) != nil && pause(ctx, retryPause) {
	}
	var clients sync.WaitGroup
	for i := range listWriters {
		clients.Go(func() { l.client(ctx, i, l.cfg.DSN, l.append) })
	}
	for i, member := range l.cfg.Members {
		clients.Go(func() { l.client(ctx, listWriters+i, member.DSN, l.read) })
	}
	clients.Wait()
	return nil
}

// ask runs one operation. After an error the connection is closed.
type ask func(ctx context.Context, conn *pgx.Conn, op ListOp) error

// client runs operations in a loop and reconnects after errors.
func (l *Lists) client(ctx context.Context, id int, dsn string, ask ask) {
	for ctx.Err() == nil {
		conn, err := l.connect(ctx, dsn)
		if err != nil {
			pause(ctx, retryPause+listPause)
			continue
		}
		l.mu.Lock()
		l.conn++
		op := ListOp{Client: id, Conn: l.conn, Node: nodeAt(conn, l.cfg.Nodes)}
		l.mu.Unlock()
		for err == nil && pause(ctx, listPause) {
			op.Key = l.keyAt(time.Since(l.cfg.Origin)) + rand.Int64N(listsAtOnce)
			// The end of the run does not cancel an operation, so that few outcomes are unknown.
			limit, cancel := context.WithTimeout(context.WithoutCancel(ctx), insertTimeout)
			err = ask(limit, conn, op)
			cancel()
		}
		hangUp(conn)
	}
}

func (l *Lists) connect(ctx context.Context, dsn string) (*pgx.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	conn, err := pgx.Connect(ctx, dsn)
	if err != nil {
		return nil, fmt.Errorf("connect to the lists: %w", err)
	}
	return conn, nil
}

// Prepare makes the table.
func (l *Lists) Prepare(ctx context.Context) error {
	conn, err := l.connect(ctx, l.cfg.DSN)
	if err != nil {
		return err
	}
	defer hangUp(conn)
	if _, err := conn.Exec(ctx, `CREATE TABLE IF NOT EXISTS regent_lists (key bigint PRIMARY KEY, items bigint[] NOT NULL)`); err != nil {
		return fmt.Errorf("make the table of lists: %w", err)
	}
	return nil
}

func (l *Lists) append(ctx context.Context, conn *pgx.Conn, op ListOp) error {
	l.mu.Lock()
	op.Append = l.next
	l.next++
	l.mu.Unlock()
	op.Sent = time.Since(l.cfg.Origin)
	err := conn.QueryRow(ctx, `INSERT INTO regent_lists VALUES ($1, ARRAY[$2::bigint])
		ON CONFLICT (key) DO UPDATE SET items = regent_lists.items || $2::bigint RETURNING items`, op.Key, op.Append).Scan(&op.Values)
	op.Answered, op.Unknown = time.Since(l.cfg.Origin), err != nil
	l.note(op)
	return err
}

// read reads a list, in any role of the server. A list that does not exist yet is empty.
func (l *Lists) read(ctx context.Context, conn *pgx.Conn, op ListOp) error {
	op.Sent = time.Since(l.cfg.Origin)
	err := conn.QueryRow(ctx, `SELECT coalesce((SELECT items FROM regent_lists WHERE key = $1), '{}'), pg_is_in_recovery()`,
		op.Key).Scan(&op.Values, &op.Replica)
	op.Answered = time.Since(l.cfg.Origin)
	if err == nil {
		l.note(op)
	}
	return err
}

func (l *Lists) note(op ListOp) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ops = append(l.ops, op)
}

// All returns the history. It reads each list once more at the primary, and the history ends with these reads. Call it after Run
// has ended.
func (l *Lists) All(ctx context.Context) ([]ListOp, error) {
	conn, err := l.connect(ctx, l.cfg.DSN)
	if err != nil {
		return nil, err
	}
	defer hangUp(conn)
	last := ListOp{Client: -1, Node: nodeAt(conn, l.cfg.Nodes), Sent: time.Since(l.cfg.Origin)}
	var found map[int64][]int64
	if err := conn.QueryRow(ctx, `SELECT json_object_agg(key, items) FROM regent_lists WHERE key >= $1`, l.base).Scan(&found); err != nil {
		return nil, fmt.Errorf("read the lists: %w", err)
	}
	last.Answered = time.Since(l.cfg.Origin)
	all, seen := slices.Clone(l.ops), map[int64]bool{}
	for _, op := range l.ops {
		if !seen[op.Key] {
			seen[op.Key] = true
			last.Key, last.Values = op.Key, found[op.Key]
			all = append(all, last)
		}
	}
	return all, nil
}

// nodeAt tells by the port which member a connection goes to.
func nodeAt(conn *pgx.Conn, nodes map[int]string) string {
	remote := conn.PgConn().Conn().RemoteAddr()
	if addr, ok := remote.(*net.TCPAddr); ok {
		if name, known := nodes[addr.Port]; known {
			return name
		}
	}
	return remote.String()
}

// hangUp closes a connection that may be broken or frozen. Closing it cannot change the outcome of any operation.
func hangUp(conn *pgx.Conn) {
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	_ = conn.Close(ctx) // see above
}
