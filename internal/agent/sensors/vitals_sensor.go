package sensors

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr"
)

// Vitals answers one question for the state machine and the health checks alike: does the running server work?
//
// Four probes fill one record: a query, a look at the postmaster's process, a login, and a write to each volume. The first two
// are made for health checks, and the last three at each tick. Every change of the verdict is an event, and so is in the journal.

// Server is the part of pgmgr.Manager that makes the probes.
type Server interface {
	Observe(context.Context) (events.PostgresState, error)
	Serves(context.Context) bool
	Standstill(pid int) (pgmgr.Standstill, time.Duration)
	ProbeSession(context.Context) pgmgr.Admission
	Volumes() []pgmgr.Volume
}

// VitalsOptions are a Sensor's dependencies. Only Run uses Tell and Observe.
type VitalsOptions struct {
	Server Server
	// Snapshot returns the state machine's latest state.
	Snapshot func() *fsm.State
	Now      func() events.Instant
	// Tell passes a new verdict to the state machine, and Observe requests an observation for it. Neither may block.
	Tell    func(events.StallChanged)
	Observe func()
}

// Vitals keeps the record of one member's server. It is safe for concurrent use.
type Vitals struct {
	opt VitalsOptions
	// news holds a token when a health check has changed the verdict.
	news chan struct{}
	// queries are the goroutines that work for requests, until life ends.
	queries routines.Group
	life    context.Context
	end     context.CancelFunc
	// last is the latest query that got an answer.
	last atomic.Pointer[Query]

	mu  sync.Mutex // guards the rest
	rec record
	// lookedAt is when the kernel was last asked about the postmaster.
	lookedAt time.Time
	// next is the query that begins next, or nil while no request waits. querying is set while a goroutine runs queries.
	next     *Query
	querying bool
	// answer is closed and replaced whenever the server answers.
	answer chan struct{}
}

// NewVitals returns a Sensor. It answers requests until EndQueries, and makes the periodic probes while Run runs.
func NewVitals(o VitalsOptions) *Vitals {
	s := &Vitals{opt: o, news: make(chan struct{}, 1), answer: make(chan struct{})}
	s.life, s.end = context.WithCancel(context.Background())
	return s
}

// Run makes the periodic probes and reports each change of the verdict, until ctx ends.
func (s *Vitals) Run(ctx context.Context) {
	p := &probes{pg: s.opt.Server, probe: pgmgr.Volume.Probe, completed: pgmgr.Volume.CompletedWrites, observe: s.opt.Observe}
	defer p.logins.Wait()
	tick := time.NewTimer(0)
	defer tick.Stop()
	var told events.StallChanged
	for {
		forgotten := false
		select {
		case <-ctx.Done():
			return
		case <-s.news:
		case <-tick.C:
			state := s.opt.Snapshot()
			p.tick(ctx, state)
			s.update(func(r *record) { r.progress = p.progress })
			if s.postmaster(state.Postgres.State.PID).standsStill() {
				s.opt.Observe() // which finds the server hung as soon as that has lasted long enough
			}
			forgotten = state.Stall != told // the state machine drops the verdict when a server ends
			tick.Reset(routines.UntilTick(cmp.Or(state.Settings.StallTimeout/ticksToFail, routines.Period)))
		}
		pg := &s.opt.Snapshot().Postgres
		if now := s.update(seenBy(pg)).verdict(pg.State); now != told || forgotten {
			told = now
			s.opt.Tell(now)
		}
	}
}

// Fails decides for a health check whether the server is running and of no use. It waits only if the server has not
// answered recently, and then for a few seconds at most.
func (s *Vitals) Fails(ctx context.Context) bool {
	state := s.opt.Snapshot()
	return state.Stall.Failed || s.awaitPostmaster(ctx, state.Postgres.State.PID) || s.awaitAnswer(ctx, &state.Postgres)
}

// update changes the record and returns a copy. The change is called with the lock held.
func (s *Vitals) update(change func(*record)) record {
	s.mu.Lock()
	defer s.mu.Unlock()
	overdue, still := s.rec.overdue, s.rec.standsStill()
	change(&s.rec)
	if overdue != s.rec.overdue || still != s.rec.standsStill() {
		routines.Notify(s.news)
	}
	return s.rec
}
