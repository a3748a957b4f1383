package walk

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/history"
)

const (
	// pollEvery is the polling interval for each member.
	pollEvery = 100 * time.Millisecond
	// pollTimeout limits one poll.
	pollTimeout = 2 * time.Second
)

// observer polls every member over a persistent connection, to see which is out of recovery and how far the standbys
// have flushed. workload.Watcher is not suitable, because its writes change which member has the most WAL.
type observer struct {
	f *testbed

	mu    sync.Mutex // guards what follows, and the ledger
	track history.Track
	role  map[string]history.Role
	// other holds, for each member, the start of the latest poll that found it not to be a primary.
	other map[string]time.Time
	// lost is the time since which there has been no primary, on the sequence's clock.
	lost time.Duration
	// last is the latest primary.
	last *member
	// streamed lists the standbys that were streaming at the latest poll of a primary.
	streamed []string
	ledger   *ledger
	began    time.Time
}

// now is the sequence's clock.
func (o *observer) now() time.Duration { return time.Since(o.began) }

// begin starts a new sequence with a new ledger.
func (o *observer) begin(l *ledger) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.ledger, o.began, o.track = l, time.Now(), history.Track{}
	for who, role := range o.role {
		if role == history.Primary {
			l.terms = append(l.terms, term{who: who, up: o.f.up(o.began)})
		}
	}
}

// primary returns the member whose latest poll found it out of recovery, or nil.
func (o *observer) primary() *member {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.leads()
}

func (o *observer) leads() *member {
	for _, m := range o.f.members {
		if o.role[m.Name()] == history.Primary {
			return m
		}
	}
	return nil
}

// run polls all members until ctx ends.
func (o *observer) run(ctx context.Context) {
	var all sync.WaitGroup
	for _, m := range o.f.members {
		all.Go(func() {
			for connection := 1; ctx.Err() == nil; connection++ {
				o.pollConnection(ctx, m, connection)
				_ = sandbox.Pause(ctx, pollEvery) // the loop checks ctx
			}
		})
	}
	all.Wait()
}

// pollConnection polls a member over one connection, until that breaks.
func (o *observer) pollConnection(ctx context.Context, m *member, connection int) {
	sent := time.Now()
	conn, err := connect(ctx, m, pollTimeout)
	if err != nil {
		o.see(ctx, m, history.Down, history.Refusing, sent)
		return
	}
	defer closeConn(conn)
	for ctx.Err() == nil {
		sent := time.Now()
		if err := o.poll(ctx, m, conn, connection); err != nil {
			o.see(ctx, m, history.Down, history.Refusing, sent)
			return
		}
		_ = sandbox.Pause(ctx, pollEvery) // the loop checks ctx
	}
}

// standbyProgress is how far a standby has flushed.
type standbyProgress struct {
	Name    string
	Streams bool
	LSN     int64
}

const standbyProgressQuery = `SELECT application_name, state = 'streaming', (flush_lsn - '0/0')::bigint FROM pg_stat_replication WHERE flush_lsn IS NOT NULL`

func (o *observer) poll(ctx context.Context, m *member, conn *pgx.Conn, connection int) error {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	sent := time.Now()
	var recovering bool
	if err := conn.QueryRow(ctx, `SELECT pg_is_in_recovery()`).Scan(&recovering); err != nil {
		return err
	}
	if recovering {
		o.see(ctx, m, history.Replica, connection, sent)
		return nil
	}
	o.see(ctx, m, history.Primary, connection, sent)
	o.mu.Lock()
	term := o.currentTerm(m)
	o.mu.Unlock()
	rows, err := conn.Query(ctx, standbyProgressQuery)
	if err != nil {
		return err
	}
	all, err := pgx.CollectRows(rows, pgx.RowToStructByPos[standbyProgress])
	if err != nil {
		return err
	}
	o.recordFlushed(term, all)
	return nil
}

func (o *observer) currentTerm(m *member) int {
	if o.ledger == nil {
		return -1
	}
	return o.ledger.currentTerm(m.Name())
}

// recordFlushed enters the standbys' progress in the ledger.
func (o *observer) recordFlushed(term int, all []standbyProgress) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ledger == nil || term < 0 {
		return
	}
	o.streamed = nil
	for _, s := range all {
		if o.f.cluster.Node(s.Name) == nil {
			continue // a base backup
		}
		o.ledger.flushed(term, s.Name, s.LSN)
		if s.Streams {
			o.streamed = append(o.streamed, s.Name)
		}
	}
}

// see records the role that a member had at some moment after sent.
func (o *observer) see(ctx context.Context, m *member, role history.Role, connection int, sent time.Time) {
	if ctx.Err() != nil && role == history.Down {
		return // the observer is stopping; the member is not down
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if role != history.Primary {
		o.other[m.Name()] = sent
	}
	if o.ledger == nil {
		o.role[m.Name()] = role
		return
	}
	o.track.See(history.Sighting{Node: m.Name(), Role: role, Conn: connection, Sent: sent.Sub(o.began), Answered: o.now()})
	before := o.role[m.Name()]
	had := o.leads() != nil
	o.role[m.Name()] = role
	defer func() {
		if role == history.Primary {
			o.last = m
		}
	}()
	switch {
	case role == history.Primary && before != history.Primary:
		o.ledger.terms = append(o.ledger.terms, term{
			who: m.Name(), at: o.now(), lag: time.Since(o.other[m.Name()]), free: o.lost, up: o.f.up(o.began),
			followed:  slices.Contains(o.streamed, m.Name()),
			cleanStop: o.last != nil && o.last != m && o.last.cleanStop(), asked: o.ledger.asked == m.Name(),
		})
		o.ledger.asked = ""
	case had && o.leads() == nil:
		o.lost = o.now()
	}
}

// named records that an operator fails over to the member.
func (o *observer) named(m *member) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.ledger.asked = m.Name()
}

// twoPrimaries returns the intervals in which there provably were two primaries.
func (o *observer) twoPrimaries() []history.Overlap {
	o.mu.Lock()
	defer o.mu.Unlock()
	var out []history.Overlap
	for _, x := range history.Overlaps(o.track.Spans()) {
		if x.Proven {
			out = append(out, x)
		}
	}
	return out
}

// connect connects to this member's PostgreSQL only.
func connect(ctx context.Context, m *member, within time.Duration) (*pgx.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	return pgx.Connect(ctx, m.DSN())
}

// closeConn closes a connection that may be broken.
func closeConn(conn *pgx.Conn) {
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	_ = conn.Close(ctx) // it is broken or no longer needed
}
