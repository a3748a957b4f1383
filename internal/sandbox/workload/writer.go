package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/sandbox/procs"
)

// WriterConfig says what to write where.
type WriterConfig struct {
	// DSN names all members and target_session_attrs=read-write.
	DSN string
	// Nodes maps a member's PostgreSQL port to its name.
	Nodes map[int]string
	// Origin is the moment that the history's times count from.
	Origin time.Time
	// Every is the time between two inserts; 5 ms when zero.
	Every time.Duration
	// Dial, when set, makes the connections: a writer that is on another host has its own.
	Dial pgconn.DialFunc
	// Table is the table to write to. The default is the constant Table. Every writer needs its own.
	Table string
	// Own means that the DSN names one member, which may be a standby. A read-only error is then neither a failure nor a
	// reason to reconnect.
	Own bool
	// Pause is the pause between two failed rounds of connecting. The default is 15 ms.
	Pause time.Duration
	// Patience is the timeout of an insert. After it, the writer treats the server as dead and the outcome as unknown. The
	// default is 1 s.
	Patience time.Duration
	// PerHost is how long a connection to one member may take before the next is tried; what the DSN says when zero.
	PerHost time.Duration
}

// Table is the default table of a writer.
const Table = "regent_writes"

// Writer inserts numbered rows, one at a time, and remembers which were acknowledged.
// Run does the work; the other methods may be called at any time.
type Writer struct {
	cfg WriterConfig

	mu sync.Mutex // guards what follows
	// log.Acks only grows.
	log Writes
	// spans are the writes as sightings of primaries.
	spans Track
	conn  int // number of the present connection
	// news is closed and replaced at each acknowledgement.
	news chan struct{}
	// trouble is the last error; empty after an acknowledgement.
	trouble string
	// failures are the errors of the inserts with an unknown outcome.
	failures []error
}

const (
	// insertTimeout is the default timeout of an insert. A frozen server neither answers nor closes the connection.
	insertTimeout = time.Second
	// connectTimeout bounds one round over all members.
	connectTimeout = 3 * time.Second
	// retryPause is between two rounds without success. Each round costs every server a
	// process, so a shorter pause would lengthen the outage it is to measure.
	retryPause = 15 * time.Millisecond
	// readOnly is what a standby answers.
	readOnly = "25006"
)

// NewWriter returns a writer that has not begun.
func NewWriter(cfg WriterConfig) *Writer {
	cfg.Every, cfg.Table = cmp.Or(cfg.Every, 5*time.Millisecond), cmp.Or(cfg.Table, Table)
	cfg.Pause, cfg.Patience = cmp.Or(cfg.Pause, retryPause), cmp.Or(cfg.Patience, insertTimeout)
	return &Writer{cfg: cfg, log: Writes{Next: 1}, news: make(chan struct{})}
}

// createTable makes a writer's table.
const createTable = `CREATE TABLE IF NOT EXISTS %s (
	seq bigint PRIMARY KEY, at timestamptz NOT NULL DEFAULT clock_timestamp())`

// Run writes until ctx ends, through every outage: it connects again at once, to whichever
// member takes writes. It returns nil when ctx ended it.
func (w *Writer) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		conn, err := w.connect(ctx, w.cfg.DSN)
		if err == nil {
			err = w.insertAll(ctx, conn)
			hangUp(conn)
		}
		if err != nil && ctx.Err() == nil {
			w.note(err)
			pause(ctx, w.cfg.Pause)
		}
	}
	return nil
}

// Write inserts one row at dsn, in place of Run. If it succeeds, Last returns that row.
func (w *Writer) Write(ctx context.Context, dsn string) error {
	conn, err := w.connect(ctx, dsn)
	if err != nil {
		return err
	}
	defer hangUp(conn)
	return w.insert(ctx, conn, nodeAt(conn, w.cfg.Nodes))
}

func (w *Writer) connect(ctx context.Context, dsn string) (*pgx.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	set, err := pgx.ParseConfig(dsn)
	if err != nil {
		return nil, fmt.Errorf("connect the writer: %w", err)
	}
	set.ConnectTimeout = cmp.Or(w.cfg.PerHost, set.ConnectTimeout)
	if w.cfg.Dial != nil {
		set.DialFunc = w.cfg.Dial
	}
	conn, err := pgx.ConnectConfig(ctx, set)
	if err != nil {
		return nil, fmt.Errorf("connect the writer: %w", err)
	}
	if w.Acked() == 0 {
		if _, err := conn.Exec(ctx, fmt.Sprintf(createTable, w.cfg.Table)); err != nil && !(w.cfg.Own && sqlState(err) == readOnly) {
			hangUp(conn)
			return nil, fmt.Errorf("create the writer's table: %w", err)
		}
	}
	w.mu.Lock()
	w.conn++
	w.mu.Unlock()
	return conn, nil
}

// insertAll inserts until something goes wrong or ctx ends.
func (w *Writer) insertAll(ctx context.Context, conn *pgx.Conn) error {
	node := nodeAt(conn, w.cfg.Nodes)
	next := time.Now()
	for {
		if err := w.insert(ctx, conn, node); err != nil && !(w.cfg.Own && sqlState(err) == readOnly) {
			return err
		}
		next = next.Add(w.cfg.Every)
		if late := time.Since(next); late > 0 {
			next = time.Now()
		}
		if !pause(ctx, time.Until(next)) {
			return nil
		}
	}
}

func (w *Writer) insert(ctx context.Context, conn *pgx.Conn, node string) error {
	w.mu.Lock()
	seq := w.log.Next
	w.log.Next++
	w.mu.Unlock()
	// The end of the run does not cancel an insert, so that few outcomes are unknown.
	limit, cancel := context.WithTimeout(context.WithoutCancel(ctx), w.cfg.Patience)
	defer cancel()
	sent := time.Since(w.cfg.Origin)
	_, err := conn.Exec(limit, `INSERT INTO `+w.cfg.Table+` (seq) VALUES ($1)`, seq)
	answered := time.Since(w.cfg.Origin)
	w.mu.Lock()
	defer w.mu.Unlock()
	if code := sqlState(err); w.cfg.Own && (code == readOnly || code == undefinedTable) {
		w.log.Next-- // the row was certainly not written
		return fmt.Errorf("insert row %d at %s: %w", seq, node, err)
	}
	if err != nil {
		w.log.Unknown = append(w.log.Unknown, seq)
		err = fmt.Errorf("insert row %d at %s: %w", seq, node, err)
		w.failures = append(w.failures, err)
		return err
	}
	w.log.Acks = append(w.log.Acks, Ack{Seq: seq, Node: node, Sent: sent, Acked: answered})
	w.spans.See(Sighting{Node: node, Role: Primary, Conn: w.conn, Sent: sent, Answered: answered, Wrote: true})
	w.trouble = ""
	close(w.news)
	w.news = make(chan struct{})
	return nil
}

// sqlState returns the SQLSTATE of a server's error, or "" for any other error.
func sqlState(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	return ""
}

func (w *Writer) note(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.trouble = err.Error()
}

// Failures returns the errors of the inserts whose outcome is unknown.
func (w *Writer) Failures() []error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.failures)
}

// Acked returns how many inserts were acknowledged so far.
func (w *Writer) Acked() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.log.Acks)
}

// Last returns the latest acknowledgement; the zero Ack before the first.
func (w *Writer) Last() Ack {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.log.Acks) == 0 {
		return Ack{}
	}
	return w.log.Acks[len(w.log.Acks)-1]
}

// Log returns what the writer knows so far.
func (w *Writer) Log() Writes {
	w.mu.Lock()
	defer w.mu.Unlock()
	return Writes{Acks: w.log.Acks[:len(w.log.Acks):len(w.log.Acks)], Unknown: slices.Clone(w.log.Unknown), Next: w.log.Next}
}

// Spans returns the writes as times in which members were primaries.
func (w *Writer) Spans() []Span {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.spans.Spans()
}

// ErrSilent means that no insert was acknowledged in time.
var ErrSilent = errors.New("no acknowledged insert")

// Await waits until n inserts that were sent after the given time have been acknowledged. If ctx ends first, the error
// wraps ErrSilent and names the writer's last error.
func (w *Writer) Await(ctx context.Context, n int, after time.Duration) error {
	for {
		w.mu.Lock()
		count := 0
		for i := len(w.log.Acks) - 1; i >= 0 && w.log.Acks[i].Sent >= after && count < n; i-- {
			count++
		}
		news, trouble := w.news, w.trouble
		w.mu.Unlock()
		if count >= n {
			return nil
		}
		select {
		case <-news:
		case <-ctx.Done():
			return fmt.Errorf("wait for the writer: %w (last trouble: %s): %w", ErrSilent, trouble, context.Cause(ctx))
		}
	}
}

// pause waits for d; false when ctx ended first.
func pause(ctx context.Context, d time.Duration) bool {
	return procs.Pause(ctx, d) == nil && ctx.Err() == nil
}

// Rows returns the sorted numbers of the rows in a writer's table. It retries until ctx ends, because a failed
// connection says nothing about the rows.
func Rows(ctx context.Context, dsn, table string) ([]int64, error) {
	const again = 100 * time.Millisecond
	for {
		seqs, err := readNumbers(ctx, dsn, `SELECT seq FROM `+table+` ORDER BY seq`)
		if err == nil || !pause(ctx, again) {
			return seqs, err
		}
	}
}

// readNumbers returns none if the table is gone.
func readNumbers(ctx context.Context, dsn, sql string, args ...any) ([]int64, error) {
	conn, err := pgx.Connect(ctx, dsn)
	if err != nil {
		return nil, fmt.Errorf("connect to read the rows: %w", err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }() // read only: nothing to lose
	rows, _ := conn.Query(ctx, sql, args...)                      // its error comes with the rows
	seqs, err := pgx.CollectRows(rows, pgx.RowTo[int64])
	if sqlState(err) == undefinedTable {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the rows: %w", err)
	}
	return seqs, nil
}
