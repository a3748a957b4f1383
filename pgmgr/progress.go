package pgmgr

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"regexp"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

// Progress is the progress of a long operation.
type Progress struct {
	// What names the operation: a clone, a rewind or its dry run, a restore, or a step of a whole cluster's upgrade or
	// restore.
	What string `json:"what"`
	Done int64  `json:"done_bytes"`
	// Total is an estimate. Without one, Percent and Left are 0 as well.
	Total   int64 `json:"total_bytes,omitempty"`
	Percent int   `json:"percent,omitempty"`
	Rate    int64 `json:"bytes_per_second"`
	Left    int64 `json:"seconds_left,omitempty"`
	// Syncing is true if everything is copied and the tool is waiting for the disk.
	Syncing bool `json:"syncing,omitempty"`
}

// Measured computes the progress from the bytes done and the time taken. Percent stays below 100.
func Measured(what string, done, total int64, took time.Duration) Progress {
	p := Progress{What: what, Done: done, Rate: int64(float64(done) / max(took, time.Second).Seconds())}
	if total > 0 {
		p.Total = max(total, done)
		p.Percent = int(min(100*done/p.Total, 99))
		if p.Rate > 0 {
			p.Left = (p.Total - done + p.Rate - 1) / p.Rate
		}
	}
	return p
}

// String says it in a few words.
func (p Progress) String() string {
	switch {
	case p.Done == 0:
		return p.What + ": nothing copied yet"
	case p.Syncing:
		return fmt.Sprintf("%s: %s copied, syncing to disk", p.What, events.Size(p.Done))
	case p.Total > 0 && p.Rate > 0 && p.Left <= 1: // the total is an estimate, and omits the work after the last byte
		return fmt.Sprintf("%s: %d%% of %s, finishing", p.What, p.Percent, events.Size(p.Total))
	case p.Total == 0:
		return fmt.Sprintf("%s: %s, %s/s", p.What, events.Size(p.Done), events.Size(p.Rate))
	default:
		return fmt.Sprintf("%s: %d%% of %s, %s/s, %s left",
			p.What, p.Percent, events.Size(p.Total), events.Size(p.Rate), time.Duration(p.Left)*time.Second)
	}
}

// gauge holds the progress of the running operation.
type gauge struct {
	mu          sync.Mutex
	what        string // empty if no operation is running
	done, total int64
	began       time.Time
	syncing     bool
}

// Progress returns the progress of the running operation, or nil if no long operation is running.
func (m *Manager) Progress() *Progress { return cmp.Or(m.toolProgress(), m.recoveryProgress()) }

// toolProgress is the progress of the running tool or method, or nil.
func (m *Manager) toolProgress() *Progress {
	g := &m.gauge
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.what == "" {
		return nil
	}
	p := Measured(g.what, g.done, g.total, time.Since(g.began))
	if p.Syncing = g.syncing; p.Syncing {
		p.Left = 0
	}
	return &p
}

func (g *gauge) begin(what string) (end func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.what, g.done, g.total, g.began, g.syncing = what, 0, 0, time.Now(), false
	return func() { g.begin("") }
}

func (g *gauge) set(done, total int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if done == 0 {
		g.began = time.Now() // the wait for a checkpoint must not count towards the rate
	}
	g.done, g.total = done, total
}

// copied notes that the tool has all data.
func (g *gauge) copied() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.syncing = true
}

// show publishes work without a known total, once some of it is done.
func (g *gauge) show(what string, done int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if done > 0 {
		g.what, g.done = what, done
	}
}

// reports filters the --progress lines out of the output of pg_basebackup and pg_rewind, and updates the gauge.
type reports struct {
	gauge *gauge
	rest  io.Writer
	line  []byte
}

var report = regexp.MustCompile(`^\s*(\d+)/(\d+) kB \(`)

// tablespacesDone matches pg_basebackup's count of tablespaces. The two numbers are equal only in its last report.
var tablespacesDone = regexp.MustCompile(`, (\d+)/(\d+) tablespace`)

// Write implements io.Writer.
func (r *reports) Write(p []byte) (int, error) {
	r.line = append(r.line, p...)
	for {
		end := bytes.IndexAny(r.line, "\r\n") + 1
		if end == 0 {
			return len(p), nil
		}
		if kB := report.FindSubmatch(r.line[:end]); kB != nil {
			r.gauge.set(int64(atoi(string(kB[1])))<<10, int64(atoi(string(kB[2])))<<10)
			if n := tablespacesDone.FindSubmatch(r.line[:end]); n != nil && bytes.Equal(n[1], n[2]) {
				r.gauge.copied()
			}
		} else if _, err := r.rest.Write(r.line[:end]); err != nil {
			return 0, err
		}
		r.line = r.line[end:]
	}
}

// weigh estimates the progress of a custom method, which reports none, from the growth of the data directory. It spends
// at most a twentieth of the time on measuring.
func (m *Manager) weigh(ctx context.Context, total int64) (end func()) {
	ctx, stop := context.WithCancel(ctx)
	over := m.gauge.begin("restore")
	var work sync.WaitGroup
	work.Go(func() {
		dir, before := m.config().DataDir, int64(-1)
		for rest := time.Duration(0); routines.Wait(ctx, rest) == nil; {
			began, size := time.Now(), int64(0)
			for _, root := range append(tablespacesOf(dir), dir) {
				size += sizeOf(ctx, root)
			}
			if before < 0 {
				before = size // data that a method keeps does not count as progress
			}
			m.gauge.set(max(size-before, 0), total-before)
			rest = max(time.Second, 20*time.Since(began))
		}
	})
	return func() { stop(); work.Wait(); over() }
}

func sizeOf(ctx context.Context, root string) (size int64) {
	_ = filepath.WalkDir(root+"/", func(_ string, entry fs.DirEntry, err error) error { // files come and go meanwhile
		if err == nil && entry.Type().IsRegular() {
			if info, err := entry.Info(); err == nil {
				size += info.Size()
			}
		}
		return ctx.Err()
	})
	return size
}

// sizeAt estimates the size of a copy of a member. It returns 0 if the member does not answer.
func (c Config) sizeAt(ctx context.Context, up events.Upstream) int64 {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	conn, err := c.upstreamSession(up, c.Superuser, false).connect(ctx)
	if err != nil {
		return 0
	}
	defer hangUp(conn)
	size, err := row(ctx, conn, "SELECT pg_catalog.sum(pg_catalog.pg_database_size(oid)) FROM pg_catalog.pg_database")
	if err != nil {
		return 0
	}
	return int64(atoi(size[0]))
}
