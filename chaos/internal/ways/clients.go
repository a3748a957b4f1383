package ways

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
)

const (
	insertEvery = 10 * time.Millisecond
	// reconnectAfter is the pause after an error. Logins that follow each other faster would lengthen the outage.
	reconnectAfter = 50 * time.Millisecond
)

// Seen is what the writing client of one way has seen.
type Seen struct {
	// Outage is the longest time between two acknowledged inserts.
	Outage time.Duration `json:"outage_ns"`
	// Errors counts the statements and the logins that failed. Ended counts those that ended a working session.
	Errors int `json:"errors"`
	Ended  int `json:"sessions_ended"`
}

// String is for progress reports.
func (s Seen) String() string {
	return fmt.Sprintf("(%.2f s, errors: %d)", s.Outage.Seconds(), s.Errors)
}

// Clients are one writer for each way. They have no timeout except those of the recipe. The methods are safe for concurrent use.
type Clients struct {
	app     *Application
	alive   context.Context
	stop    context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex // guards what follows
	writers map[Way]*writer
	waiting map[Way]bool // the long statements that have not ended
}

type writer struct {
	Seen
	sent, acked time.Time // of the latest acknowledged insert
	trouble     error
}

// Connect starts the writers. Close ends them.
func (a *Application) Connect(ctx context.Context) *Clients {
	c := &Clients{app: a, writers: map[Way]*writer{}, waiting: map[Way]bool{}}
	c.alive, c.stop = context.WithCancel(context.WithoutCancel(ctx))
	for way := range a.recipes {
		w := &writer{}
		c.writers[way] = w
		c.running.Go(func() { c.write(way, w) })
	}
	return c
}

// Close returns when all clients have ended.
func (c *Clients) Close() {
	c.stop()
	c.running.Wait()
}

// write inserts rows, and connects again after each error. It counts from its first acknowledged insert.
func (c *Clients) write(way Way, w *writer) {
	for {
		worked := false
		err := c.session(way, "INSERT INTO orders VALUES (1)", func(sent time.Time) {
			c.mu.Lock()
			defer c.mu.Unlock()
			if w.acked.IsZero() {
				w.Seen = Seen{}
			} else {
				w.Outage = max(w.Outage, time.Since(w.acked))
			}
			w.sent, w.acked, worked = sent, time.Now(), true
		})
		c.mu.Lock()
		w.Errors, w.trouble = w.Errors+1, err
		if worked {
			w.Ended++
		}
		c.mu.Unlock()
		if sandbox.Pause(c.alive, reconnectAfter) != nil {
			return
		}
	}
}

// session repeats a statement on one connection until the first error, which it returns.
func (c *Clients) session(way Way, sql string, answered func(sent time.Time)) error {
	var said bytes.Buffer
	psql := c.app.command(c.alive, "psql", "-XAtw", "-v", "ON_ERROR_STOP=1", c.app.dsn(way))
	psql.Stderr = &said
	in, noInput := psql.StdinPipe()
	out, noOutput := psql.StdoutPipe()
	if err := errors.Join(noInput, noOutput); err != nil {
		return err
	}
	if err := c.app.host.Start(psql); err != nil {
		return err
	}
	for answers := bufio.NewScanner(out); ; {
		sent := time.Now()
		if _, err := io.WriteString(in, sql+";\n"); err != nil || !answers.Scan() {
			break
		}
		answered(sent)
		_ = sandbox.Pause(c.alive, insertEvery) // the end of alive also kills psql
	}
	err := psql.Wait()
	return fmt.Errorf("%w: %s", err, strings.Join(strings.Fields(said.String()), " "))
}

// WroteSince returns an error unless each writer has the acknowledgement of an insert that it sent after that time. If ways are
// named, only their writers count.
func (c *Clients) WroteSince(since time.Time, only ...Way) (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for way, w := range c.writers {
		if !w.sent.After(since) && (len(only) == 0 || slices.Contains(only, way)) {
			err = errors.Join(err, fmt.Errorf("no write by %s, after %d errors", way, w.Errors), w.trouble)
		}
	}
	return err
}

// Seen returns the figures so far. An outage that still lasts counts until now.
func (c *Clients) Seen() map[Way]Seen {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := map[Way]Seen{}
	for way, w := range c.writers {
		all[way] = Seen{max(w.Outage, time.Since(w.acked)), w.Errors, w.Ended}
	}
	return all
}

// BeginLongStatements opens one more session for each way, and returns when the primary runs a statement of an hour in each.
func (c *Clients) BeginLongStatements(ctx context.Context, primary *sandbox.Node) error {
	sql := fmt.Sprintf("SELECT pg_sleep(3600), %d", time.Now().UnixNano())
	c.mu.Lock()
	for way := range c.writers {
		c.waiting[way] = true
		c.running.Go(func() {
			_ = c.session(way, sql, func(time.Time) {}) // any error will do
			c.mu.Lock()
			defer c.mu.Unlock()
			delete(c.waiting, way)
		})
	}
	c.mu.Unlock()
	// After half a second TCP has acknowledged the statement, so no retransmission will reveal a dead host.
	const count = `SELECT count(*) FROM pg_stat_activity WHERE starts_with(query, $1) AND query_start < now() - interval '0.5 s'`
	for running := 0; running < len(c.app.recipes); {
		err := primary.Look(ctx, &running, count, sql)
		if ended := sandbox.Pause(ctx, 50*time.Millisecond); ended != nil {
			return fmt.Errorf("only %d long statements run: %w", running, errors.Join(err, ended))
		}
	}
	return nil
}

// Waiting returns the ways whose long statement has not ended.
func (c *Clients) Waiting() map[Way]bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.waiting)
}
