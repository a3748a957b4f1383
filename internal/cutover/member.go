package cutover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/base/scrub"
	"github.com/pgregent/regent/pgmgr"
)

// Options are a Member's dependencies.
type Options struct {
	Name    events.NodeName
	Store   dcs.Store
	Host    Host
	Journal Journal
	Log     *slog.Logger
	// Secrets removes secrets from what the steps write to the store and the journal.
	Secrets *scrub.Scrubber
	// BackUp starts a backup, unless the repository has one of the current data, and doesn't wait. It returns false if it can't.
	// It may be nil.
	BackUp func() bool
}

// Agent is the running state machine.
type Agent interface {
	Machine() cutover.Machine
	// Reload makes the agent reread its settings.
	Reload()
	// Withdraw ends the state machine at once, and leaves PostgreSQL running. Resign makes it shut PostgreSQL down
	// cleanly, and then end.
	Withdraw()
	Resign() error
}

// Member carries out one member's steps. Use Beside while the state machine runs, and Suspended while it doesn't.
type Member struct {
	Options
	note   atomic.Pointer[cutover.Note]
	seen   atomic.Pointer[dcs.View] // nil while the cluster has never had a record
	seenAt atomic.Int64
	news   chan struct{}
	// progress is the current step's progress, or nil if the step doesn't measure any.
	progress atomic.Pointer[pgmgr.Progress]

	// Only the goroutine that takes the steps uses the following fields.
	agent     Agent // nil while suspended
	memory    cutover.Memory
	waitBegan time.Time
	decided   cutover.Decision
	ended     *Return
}

// Return tells the next run of the state machine how to begin.
type Return struct {
	// Lease holds the leader key, and must be adopted. It is empty if there is none.
	Lease events.LeaseID
}

// again is the pause before a failed step is retried, and between two polls of the state machine.
const again = time.Second

// New reads the member's note.
func New(o Options) (*Member, error) {
	n, err := o.Host.ReadNote()
	if err != nil {
		return nil, err
	}
	m := &Member{Options: o, news: make(chan struct{}, 1)}
	m.note.Store(&n)
	return m, nil
}

// Note returns the note as it is on disk.
func (m *Member) Note() cutover.Note { return *m.note.Load() }

func (m *Member) keep(edit func(*cutover.Note)) error {
	n := m.Note()
	n.Programs = map[int]string{}
	maps.Copy(n.Programs, m.Note().Programs)
	edit(&n)
	if err := m.Host.WriteNote(n); err != nil {
		if now, unread := m.Host.ReadNote(); unread == nil { // it may have been written all the same
			m.note.Store(&now)
		}
		return err
	}
	m.note.Store(&n)
	return nil
}

// Passes receives each view, and reports whether the state machine may see it. If the view's record is unreadable, the
// record in the note is used.
func (m *Member) Passes(v dcs.View) bool {
	n := m.Note()
	if _, there := v.Get(Key); !there && n.Record.Serial == 0 && n.Draft+n.Mirror == "" && !n.Fresh && m.seen.Load() == nil {
		return true
	}
	m.see(v)
	routines.Notify(m.news)
	r, _ := Read(v) // the steps report this error
	s := cutover.Situation{Self: m.Name, Record: r, Cluster: cutover.ClusterOf(dcs.Decode(v)), Note: n}
	return !s.Barred()
}

func (m *Member) see(v dcs.View) {
	m.seenAt.Store(int64(mono.Now()))
	m.seen.Store(&v)
}

// Beside takes steps while the state machine runs. It returns when ctx ends, or when a step has ended the state
// machine.
func (m *Member) Beside(ctx context.Context, a Agent) {
	m.agent = a
	select {
	case <-m.news:
		_ = m.work(ctx) // the state machine sees the same error
	case <-ctx.Done():
	}
}

// Suspended takes steps while no state machine runs, and returns when one may start. It fails if ctx ends, or with
// dcs.ErrReplaced.
func (m *Member) Suspended(ctx context.Context) (Return, error) {
	m.agent, m.ended = nil, nil
	if !m.Note().Suspended {
		if err := m.keep(func(n *cutover.Note) { n.Suspended, n.Left = true, n.Has.ID }); err != nil {
			return Return{}, err
		}
	}
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watching.Go(func() {
		for ; ctx.Err() == nil; routines.Pause(ctx, again) {
			if views, err := m.Store.Watch(ctx); err == nil {
				for v := range views {
					m.Passes(v)
				}
			}
		}
	})
	if err := m.work(ctx); err != nil {
		return Return{}, err
	}
	return *m.ended, m.keep(func(n *cutover.Note) {
		n.Suspended, n.Failure = false, ""
		n.Fresh = n.Fresh || m.ended.Lease != "" || n.Has.ID != n.Left && !n.Record.Change.Races()
	})
}

// work takes one step after another. Any view can wake it, but each step is decided on a linearizable one.
func (m *Member) work(ctx context.Context) error {
	defer m.Journal.Close()
	told := ""
	for m.ended == nil {
		err := m.next(ctx)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case errors.Is(err, dcs.ErrReplaced) && m.agent == nil:
			return err
		case errors.Is(err, ErrOvertaken):
		case err != nil:
			if told != err.Error() {
				told = err.Error()
				m.Log.Warn("a step of an upgrade or restore failed", "step", string(m.decided.Step), "err", err)
			}
			m.awaitNextTry(ctx)
		case m.decided.Step == cutover.Rest || m.decided.Step == cutover.Wait:
			m.idle(ctx)
		}
	}
	return nil
}

// awaitNextTry pauses before a retry. It doesn't pause if the next step is to give up.
func (m *Member) awaitNextTry(ctx context.Context) {
	if v := m.seen.Load(); v != nil && m.memory.Failures > 0 && m.memory.Failing == m.decided.Step {
		if s, err := m.situation(*v); err == nil && m.decided.Step != cutover.AbandonReuse {
			if next := cutover.Next(s).Step; next == cutover.GoBack || next == cutover.AbandonReuse {
				return
			}
		}
	}
	routines.Pause(ctx, again)
	if longer := m.memory.Backoff(m.decided.Step); longer > 0 {
		ctx, cancel := context.WithTimeout(ctx, longer)
		defer cancel()
		m.idle(ctx)
	}
}

// idle waits until the decision seems to have changed. While suspended, it also returns when it is time to reread the
// store.
func (m *Member) idle(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.news:
		case <-time.After(again):
		}
		if s, err := m.situation(*m.seen.Load()); err != nil || m.agent == nil || cutover.Next(s) != m.decided {
			return
		}
	}
}

// config returns the dynamic configuration from the store, or else from the note.
func (m *Member) config(v dcs.View) []byte {
	kv, _ := v.Get(dcs.KeyConfig)
	return []byte(cmp.Or(string(kv.Value), m.Note().Config))
}

func (m *Member) situation(v dcs.View) (s cutover.Situation, err error) {
	s = cutover.Situation{Self: m.Name, Cluster: cutover.ClusterOf(dcs.Decode(v)), Note: m.Note(), Memory: m.memory}
	if s.Record, err = Read(v); err != nil {
		return s, err
	}
	if m.agent != nil {
		s.Machine = m.agent.Machine()
	}
	if s.Memory.Awaits != "" {
		s.Memory.Waited = time.Since(m.waitBegan)
	}
	if s.Record.Change.Halts() && s.Record.Change.Primary == m.Name {
		var set events.Settings
		set, err = m.Host.Settings(m.config(v))
		s.Control, s.TTL = m.Host.Control(), set.TTL
	}
	return s, err
}

// next decides, journals, and takes one step.
func (m *Member) next(ctx context.Context) error {
	read, cancel := context.WithTimeout(ctx, callWithin)
	v, err := m.Store.View(read, dcs.Linearizable)
	cancel()
	if err != nil {
		m.decided = cutover.Decision{}
		return err
	}
	m.see(v)
	s, err := m.situation(v)
	if err != nil {
		m.decided = cutover.Decision{}
		return err
	}
	d := cutover.Next(s)
	m.decided = d
	if d.Step == cutover.Wait && d.Why != m.memory.Awaits {
		m.memory.Awaits, m.waitBegan = d.Why, time.Now()
		m.Journal.Decided(s, d)
	}
	if d.Step == cutover.Rest || d.Step == cutover.Wait {
		return nil
	}
	if m.memory.Failing != d.Step {
		m.Log.Info("upgrade or restore", "step", string(d.Step), "phase", string(s.Record.Change.Phase), "reason", d.Why)
	}
	m.Journal.Decided(s, d)
	j := &job{Member: m, view: v, situation: s, change: &s.Record.Change, Decision: d}
	err = m.Secrets.Error(j.untilOvertaken(ctx))
	if ctx.Err() == nil || err == nil {
		m.Journal.Ended(d.Step, err)
		j.noteOutcome(ctx, err)
	}
	return err
}

// noteOutcome counts a step's failures, and reports them in the record.
func (j *job) noteOutcome(ctx context.Context, err error) {
	mem := &j.memory
	var ofStore storeError
	switch {
	case errors.Is(err, ErrOvertaken), errors.As(err, &ofStore):
	case err == nil && mem.Failing == j.Step:
		mem.Failing, mem.Failures, mem.Problem, mem.Refused = "", 0, "", false
		_ = j.report(ctx, func(*cutover.Report) {}) // if this fails, the next phase clears the report
	case err != nil:
		if mem.Failing != j.Step {
			mem.Failing, mem.Failures = j.Step, 0
		}
		mem.Failures, mem.Problem, mem.Refused = mem.Failures+1, err.Error(), errors.Is(err, pgmgr.ErrRefused)
		// If this fails, the error is still in the log.
		_ = j.report(ctx, func(r *cutover.Report) { r.Problem, r.Failures = fmt.Sprintf("%s: %v", j.Step, err), mem.Failures })
	}
}
