package workload

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// Target is a member to watch, with a connection string for that member only.
type Target struct{ Name, DSN string }

// Watcher polls every member's role over a persistent connection. It also commits a write on a member that is out of
// recovery. For some seconds after a change of primaries it writes a hundred times a second, and otherwise only
// occasionally. The write is a transactional logical message. Like any write it needs a transaction ID and a flushed
// commit record, but it needs no table.
//
// The watcher cannot see a second primary that exists for less than Every. Its observations are exact to one round
// trip, and the history records that uncertainty.
type Watcher struct {
	// ReadOnly, if set before Run, leaves out the writes. They would change which member has the most WAL.
	ReadOnly bool

	targets []Target
	origin  time.Time

	mu    sync.Mutex // guards what follows
	track Track
	now   map[string]Role
	asked map[string]time.Duration // the start of the poll that saw this role, on the history's clock
	// out is when a member was last seen out of recovery, and since is when that state began. Both are on the history's
	// clock.
	out, since map[string]time.Duration
}

const (
	// Every is the polling interval for a member that answers quickly enough.
	Every = 4 * time.Millisecond
	// sparing is the polling interval for a server that is starting or stopping. Each poll costs it a process and slows it
	// down.
	sparing = 8 * time.Millisecond
	// cannotConnectNow is what such a server answers.
	cannotConnectNow = "57P03"
	// silentConn is the connection number for a member that does not answer at all. Such a member is polled once per
	// lookTimeout, whereas one that refuses is polled constantly. A span that mixed both would have a meaningless rate.
	silentConn = -2
	// lookTimeout is the time after which a member that does not answer counts as down.
	lookTimeout = time.Second
	// matters is how long the watcher writes at the high rate after a change of primaries.
	matters = 5 * time.Second
	// often and seldom are the times between two writes to a primary.
	often  = 10 * time.Millisecond
	seldom = 100 * time.Millisecond
)

// NewWatcher returns a watcher that has not begun. origin is the moment that the
// history's times count from.
func NewWatcher(origin time.Time, targets []Target) *Watcher {
	return &Watcher{
		targets: targets, origin: origin, now: map[string]Role{}, asked: map[string]time.Duration{},
		out: map[string]time.Duration{}, since: map[string]time.Duration{},
	}
}

// Run watches until ctx ends.
func (w *Watcher) Run(ctx context.Context) error {
	var all sync.WaitGroup
	for _, t := range w.targets {
		all.Go(func() { w.watch(ctx, t) })
	}
	all.Wait()
	return nil
}

// watch polls one member, and reconnects whenever the connection breaks.
func (w *Watcher) watch(ctx context.Context, t Target) {
	for conn := 1; ctx.Err() == nil; conn++ {
		began, every := time.Now(), Every
		if busy := w.look(ctx, t, conn); busy {
			every = sparing
		}
		pause(ctx, every-time.Since(began))
	}
}

// look polls a member over one connection until that breaks or cannot be opened. busy means that the server runs but
// refuses connections, because it is starting or stopping.
func (w *Watcher) look(ctx context.Context, t Target, number int) (busy bool) {
	sent := time.Since(w.origin)
	limit, cancel := context.WithTimeout(ctx, lookTimeout)
	conn, err := connectLocal(limit, t.DSN)
	silent := limit.Err() != nil
	cancel()
	if err != nil {
		refused, isServer := errors.AsType[*pgconn.PgError](err)
		busy = isServer && refused.Code == cannotConnectNow
		if ctx.Err() == nil {
			s := Sighting{Node: t.Name, Role: Down, Conn: Refusing, Sent: sent, Answered: time.Since(w.origin)}
			if silent {
				s.Conn = silentConn
			}
			w.see(s)
		}
		return busy
	}
	defer hangUp(conn)
	var wrote time.Duration
	for ctx.Err() == nil {
		began := time.Now()
		if !w.ask(ctx, conn, t.Name, number, &wrote) {
			return false
		}
		pause(ctx, Every-time.Since(began))
	}
	return false
}

// connectLocal opens a connection whose commits wait for no standby. Otherwise a synchronous primary without a standby
// would block the watcher.
func connectLocal(ctx context.Context, dsn string) (*pgx.Conn, error) {
	set, err := pgx.ParseConfig(dsn)
	if err != nil {
		return nil, err
	}
	set.RuntimeParams["synchronous_commit"] = "local"
	return pgx.ConnectConfig(ctx, set)
}

// ask polls once. It returns false if the connection is no longer usable.
func (w *Watcher) ask(ctx context.Context, conn *pgx.Conn, node string, number int, wrote *time.Duration) bool {
	limit, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	var recovering bool
	s := Sighting{Node: node, Role: Replica, Conn: number, Sent: time.Since(w.origin)}
	err := conn.QueryRow(limit, `SELECT pg_is_in_recovery()`).Scan(&recovering)
	s.Answered = time.Since(w.origin)
	if err != nil {
		return false
	}
	if !recovering {
		s.Role = Primary
	}
	w.see(s)
	if recovering || w.ReadOnly || !w.worthWriting(node, *wrote) {
		return true
	}
	s.Sent = time.Since(w.origin)
	_, err = conn.Exec(limit, `SELECT pg_logical_emit_message(true, 'regent.watch', '')`)
	s.Answered = time.Since(w.origin)
	if err != nil {
		return !conn.IsClosed() // the server was shutting down, or became read-only
	}
	*wrote, s.Wrote = s.Answered, true
	w.see(s)
	return true
}

// worthWriting reports whether this poll of a primary should be a write.
func (w *Watcher) worthWriting(node string, last time.Duration) bool {
	now := time.Since(w.origin)
	w.mu.Lock()
	defer w.mu.Unlock()
	if now-last < often {
		return false
	}
	if now-w.since[node] < matters || now-last >= seldom {
		return true
	}
	for other, at := range w.out {
		if other != node && now-at < matters {
			return true
		}
	}
	return false
}

func (w *Watcher) see(s Sighting) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s.Role == Primary {
		if w.now[s.Node] != Primary {
			w.since[s.Node] = s.Answered
		}
		w.out[s.Node] = s.Answered
	}
	w.now[s.Node], w.asked[s.Node] = s.Role, s.Sent
	w.track.See(s)
}

// Roles returns what each member was last seen as.
func (w *Watcher) Roles() map[string]Role {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.now)
}

// Role returns a member's role from a poll that began after the given time on the history's clock. It waits for such a
// poll until ctx ends.
func (w *Watcher) Role(ctx context.Context, name string, after time.Duration) (Role, error) {
	for {
		w.mu.Lock()
		role, asked := w.now[name], w.asked[name]
		w.mu.Unlock()
		if asked > after {
			return role, nil
		}
		if ctx.Err() != nil {
			return role, fmt.Errorf("%s was seen as %s, and not looked at since: %w", name, role, ctx.Err())
		}
		pause(ctx, Every)
	}
}

// Spans returns what was seen so far.
func (w *Watcher) Spans() []Span {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.track.Spans()
}

// WhoStreams asks a primary for an array of its standbys' names, sorted.
const WhoStreams = `SELECT array(SELECT application_name FROM pg_stat_replication WHERE state = 'streaming' ORDER BY 1)`

// Streaming returns the names of the standbys that stream from the server at dsn, which
// must be a primary.
func Streaming(ctx context.Context, dsn string) ([]string, error) {
	conn, err := pgx.Connect(ctx, dsn)
	if err != nil {
		return nil, fmt.Errorf("connect to ask who streams: %w", err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }() // read only: nothing to lose
	var names []string
	if err := conn.QueryRow(ctx, WhoStreams).Scan(&names); err != nil {
		return nil, fmt.Errorf("ask who streams: %w", err)
	}
	return names, nil
}
