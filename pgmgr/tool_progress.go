package pgmgr

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"regexp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// Headway is the progress of a long operation: Bytes are done, of a total of Of. Zero means unknown.
type Headway struct {
	Step      string
	Bytes, Of int64
}

// Gauge lets another goroutine read the progress of an operation. The zero value is ready to use.
type Gauge struct {
	look atomic.Pointer[func() Headway]
}

// Look returns the current progress. It may read many directories.
func (g *Gauge) Look() Headway {
	if look := g.look.Load(); look != nil {
		return (*look)()
	}
	return Headway{}
}

// Follow makes look the source of the progress.
func (g *Gauge) Follow(look func() Headway) { g.look.Store(&look) }

// SetStep names a step whose progress is not measured.
func (g *Gauge) SetStep(step string) { g.Follow(func() Headway { return Headway{Step: step} }) }

// LiveOutput keeps the end of a tool's output, and can be read while the tool runs.
type LiveOutput struct {
	mu  sync.Mutex
	end pgproc.Tail
}

func (o *LiveOutput) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.end.Max = outputKept
	return o.end.Write(p)
}

func (o *LiveOutput) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.end.String()
}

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

// standsAfter is how long work may make no progress before it has no rate and no estimate any more.
const standsAfter = 5 * time.Second

// Idle returns the progress of work that has not advanced for that long.
func (p Progress) Idle(d time.Duration) Progress {
	if d > standsAfter {
		p.Rate, p.Left = 0, 0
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
	case p.Total > 0 && p.Rate == 0:
		return fmt.Sprintf("%s: %d%% of %s, no progress at present", p.What, p.Percent, events.Size(p.Total))
	case p.Total > 0 && p.Left <= 1: // the total is an estimate, and omits the work after the last byte
		return fmt.Sprintf("%s: %d%% of %s, finishing", p.What, p.Percent, events.Size(p.Total))
	case p.Total == 0:
		return fmt.Sprintf("%s: %s, %s/s", p.What, events.Size(p.Done), events.Size(p.Rate))
	default:
		return fmt.Sprintf("%s: %d%% of %s, %s/s, %s left",
			p.What, p.Percent, events.Size(p.Total), events.Size(p.Rate), time.Duration(p.Left)*time.Second)
	}
}

// toolGauge holds the progress of the running operation.
type toolGauge struct {
	mu           sync.Mutex
	what         string // empty if no operation is running
	done, total  int64
	began, moved time.Time
	syncing      bool
}

// toolProgress is the progress of the running tool or method, or nil.
func (m *Manager) toolProgress() *Progress {
	g := &m.Gauge
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.what == "" {
		return nil
	}
	p := Measured(g.what, g.done, g.total, time.Since(g.began)).Idle(time.Since(g.moved))
	if p.Syncing = g.syncing; p.Syncing {
		p.Left = 0
	}
	return &p
}

func (g *toolGauge) Begin(what string) (end func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.what, g.done, g.total, g.began, g.syncing = what, 0, 0, time.Now(), false
	return func() { g.Begin("") }
}

func (g *toolGauge) Set(done, total int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if done == 0 {
		g.began = time.Now() // the wait for a checkpoint must not count towards the rate
	}
	if done != g.done {
		g.moved = time.Now()
	}
	g.done, g.total = done, total
}

// copied notes that the tool has all data.
func (g *toolGauge) copied() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.syncing = true
}

// show publishes work without a known total, once some of it is done.
func (g *toolGauge) show(what string, done int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if done > 0 {
		g.what, g.done, g.moved = what, done, time.Now()
	}
}

// ProgressFilter filters the --progress lines out of the output of pg_basebackup and pg_rewind, and updates the gauge.
type ProgressFilter struct {
	Gauge *toolGauge
	Rest  io.Writer
	line  []byte
}

var progressReport = regexp.MustCompile(`^\s*(\d+)/(\d+) kB \(`)

// tablespacesDone matches pg_basebackup's count of tablespaces. The two numbers are equal only in its last report.
var tablespacesDone = regexp.MustCompile(`, (\d+)/(\d+) tablespace`)

// Write implements io.Writer.
func (r *ProgressFilter) Write(p []byte) (int, error) {
	r.line = append(r.line, p...)
	for {
		end := bytes.IndexAny(r.line, "\r\n") + 1
		if end == 0 {
			return len(p), nil
		}
		if kB := progressReport.FindSubmatch(r.line[:end]); kB != nil {
			r.Gauge.Set(int64(Atoi(string(kB[1])))<<10, int64(Atoi(string(kB[2])))<<10)
			if n := tablespacesDone.FindSubmatch(r.line[:end]); n != nil && bytes.Equal(n[1], n[2]) {
				r.Gauge.copied()
			}
		} else if _, err := r.Rest.Write(r.line[:end]); err != nil {
			return 0, err
		}
		r.line = r.line[end:]
	}
}

// Weigh estimates the progress of a custom method, which reports none, from the growth of the data directory. It spends
// at most a twentieth of the time on measuring.
func (m *Manager) Weigh(ctx context.Context, total int64) (end func()) {
	ctx, stop := context.WithCancel(ctx)
	over := m.Gauge.Begin("restore")
	var work sync.WaitGroup
	work.Go(func() {
		dir, before := m.Config().DataDir, int64(-1)
		for rest := time.Duration(0); routines.Pause(ctx, rest); {
			began, size := time.Now(), int64(0)
			for _, root := range append(TablespacesOf(dir), dir) {
				size += disk.SizeOf(ctx, root)
			}
			if before < 0 {
				before = size // data that a method keeps does not count as progress
			}
			m.Gauge.Set(max(size-before, 0), total-before)
			rest = max(time.Second, 20*time.Since(began))
		}
	})
	return func() { stop(); work.Wait(); over() }
}
