package cutover

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr"
)

// Standing is a member's status while it is suspended.
type Standing struct {
	// What is a sentence about the situation, Why describes the current step, and Do says what the operator should do.
	What, Why, Do string
	// View is the last view of the store, or nil. Seen is when it was received.
	View *events.ClusterView
	Seen events.Instant
}

// Standing returns the member's status. It may be called from any goroutine.
func (m *Member) Standing() (s Standing) {
	r := m.Note().Record
	if v := m.seen.Load(); v != nil {
		s.View, s.Seen = new(dcs.Decode(*v)), events.Instant(m.seenAt.Load())
		if stored, err := Read(*v); err == nil && stored.Serial >= r.Serial {
			r = stored
		}
	}
	c := &r.Change
	s.What, s.Why = fmt.Sprintf("%s is suspended for regent %s.", m.Name, c.Kind), c.Progress()
	s.Do = fmt.Sprintf("Wait: it continues by itself. `regent %s --resume` shows its progress, and `--revert` undoes it.", c.Kind)
	who := m.Name
	if c.Halts() {
		s.What = fmt.Sprintf("The cluster is stopped for regent %s.", c.Kind)
		if c.Reports[who].Problem == "" {
			who = c.Primary
		}
	} else if c.Held() && !m.Note().Suspended {
		s.What = fmt.Sprintf("The cluster is closed to applications by regent %s --hold.", c.Kind)
		s.Why = "the new data runs for your checks, and its WAL is archived only after --open"
		s.Do = fmt.Sprintf("Look at the data as the superuser. Then run `regent %s --open`, or `--revert` to go back.", c.Kind)
	}
	report := c.Reports[who]
	if more := cmp.Or(report.Problem, report.Doing); more != "" {
		s.Why += "; " + more
	}
	if report.Stuck() {
		s.Do = fmt.Sprintf("This step keeps failing on %s: fix the cause there, and the agent continues. "+
			"If that can't be done, see `regent %s --revert`.", who, c.Kind)
	}
	return s
}

// Progress returns the current step's progress, or nil if the step doesn't measure any. It may be called from any
// goroutine.
func (m *Member) Progress() *pgmgr.Progress { return m.progress.Load() }

// withProgress runs work, and reports its progress meanwhile. Measuring many files is slow, so it spends at most a
// tenth of the time on that.
func (j *job) withProgress(ctx context.Context, look func() pgmgr.Headway, work func() error) error {
	defer j.progress.Store(nil)
	var teller sync.WaitGroup
	defer teller.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	teller.Go(func() {
		var p pace
		for said := ""; ctx.Err() == nil; {
			began := time.Now()
			h := look()
			text, progress, took := h.Step, p.measure(h, began), time.Since(began)
			j.progress.Store(progress)
			if progress != nil {
				text = progress.String()
			}
			if text != said && j.report(ctx, func(r *cutover.Report) { r.Doing = text }) == nil {
				said = text
			}
			routines.Pause(ctx, max(again, 10*took))
		}
	})
	return work()
}

// pace computes a step's rate. It keeps the last measurement, and the time of the last one before the step had done
// anything.
type pace struct {
	last             pgmgr.Headway
	at, began, moved time.Time
}

func (p *pace) measure(h pgmgr.Headway, now time.Time) *pgmgr.Progress {
	if h.Step != p.last.Step || p.last.Bytes == 0 {
		p.began = cmp.Or(p.at, now)
	}
	if h != p.last {
		p.moved = now
	}
	p.last, p.at = h, now
	if h.Bytes == 0 {
		return nil
	}
	if h.Bytes > h.Of+h.Of/10 {
		h.Of = 0 // the estimate was wrong
	}
	return new(pgmgr.Measured(h.Step, h.Bytes, h.Of, now.Sub(p.began)).Idle(now.Sub(p.moved)))
}
