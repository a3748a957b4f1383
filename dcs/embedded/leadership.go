package embedded

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pgregent/regent/dcs/embedded/kv"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

// leadership is one term of this node as the leader, with the origin of its clock. The two are always replaced together
// (safety rule S13), because a stamp counts from origin and is valid only in term.
type leadership struct {
	term   uint64
	origin events.Instant
	// between is how long before origin this node last applied an entry. The newest stamp was taken before that, on
	// whichever node, so leases from earlier terms may safely be shortened by this time.
	between time.Duration
	// tenure is the value of Store.tenure when this leadership began.
	tenure uint64
}

// leadershipTracker follows raft's leadership changes, and sets up a leadership when this node gains one.
type leadershipTracker struct {
	store *Store
	// notices receives raft's leadership changes. raft blocks until they are read.
	notices chan bool
	// news wakes the loop.
	news chan struct{}
}

// current returns this node's leadership, or nil if it is not the leader or not ready yet.
func (s *Store) current() *leadership {
	o := s.leadership.Load()
	if o == nil || o.tenure != s.tenure.Load() || s.raft.State() != raft.Leader {
		return nil
	}
	return o
}

// follow reads raft's notices without delay, because raft waits for it.
func (o *leadershipTracker) follow(ctx context.Context) {
	resited := o.store.sites.changed.Next()
	for {
		select {
		case <-ctx.Done():
			return
		case <-resited:
			resited = o.store.sites.changed.Next()
			o.store.pace(o.store.raft.State() == raft.Leader)
		case <-o.store.transport.ballots.measured:
			o.store.pace(o.store.raft.State() == raft.Leader)
		case leader := <-o.notices:
			o.store.tenure.Add(1)
			if !leader {
				o.store.leadership.Store(nil)
			}
			o.store.pace(leader)
			routines.Notify(o.news)
			o.store.leaderChanged.Raise()
		}
	}
}

// leaderPace is how many times longer the heartbeat timeout is on the leader than on followers. raft sends heartbeats
// at a tenth of the leader's timeout, and they are most of what an idle store costs. Followers use their own timeout to
// detect a lost leader, and still get at least two heartbeats within it.
const leaderPace = 2

// pace sets the time-out that suits this node's role and site, and the speed of the disks.
func (s *Store) pace(leader bool) {
	rc := s.raft.ReloadableConfig()
	rc.HeartbeatTimeout, rc.ElectionTimeout = s.allow(s.cfg.Timings.Heartbeat, siteMargin), s.allow(s.cfg.Timings.Election, siteMargin)
	rc.ElectionTimeout = max(rc.ElectionTimeout, s.electionTime())
	if leader {
		rc.HeartbeatTimeout = max(rc.HeartbeatTimeout, leaderPace*s.cfg.Timings.Heartbeat)
		rc.ElectionTimeout = max(rc.ElectionTimeout, rc.HeartbeatTimeout) // raft requires this
	}
	if err := s.raft.ReloadConfig(rc); err != nil {
		s.log.Warn("cannot change raft's heartbeat timeout", "err", err)
	}
}

// run sets up each leadership that this node gains, and then keeps the clock going. It proposes a tick only when the
// next lease ends, so an idle cluster writes nothing while no lease is about to end.
func (o *leadershipTracker) run(ctx context.Context) {
	s := o.store
	for ctx.Err() == nil {
		deadlines := s.replica.deadlines.Next()
		if s.raft.State() == raft.Leader && s.current() == nil {
			if !o.take(ctx) {
				routines.Pause(ctx, 20*time.Millisecond)
			}
			continue
		}
		timer, due := o.untilTick()
		if due {
			o.tick(ctx)
			continue
		}
		select {
		case <-ctx.Done():
		case <-o.news:
		case <-deadlines:
		case <-timer:
		}
	}
}

// take waits until all entries of earlier terms are applied here, and only then reads the clock's origin.
func (o *leadershipTracker) take(ctx context.Context) bool {
	s := o.store
	tenure, term := s.tenure.Load(), s.raft.CurrentTerm()
	asked := s.cfg.now()
	err := s.wait(ctx, func() raft.Future { return s.raft.Barrier(time.Second) })
	if err != nil || s.raft.CurrentTerm() != term || s.raft.State() != raft.Leader {
		return false
	}
	s.noteQuorum(asked)
	applied, origin := s.replica.lastApplied(), s.cfg.now()
	applied = cmp.Or(applied, origin) // it is 0 if no entry was ever applied
	s.leadership.Store(&leadership{term: term, origin: origin, between: origin.Sub(applied), tenure: tenure})
	s.log.Info("this node leads the embedded store", "term", term)
	s.leaderChanged.Raise()
	// A first entry moves the state machine into this term, and expires the leases that ended meanwhile.
	o.tick(ctx)
	return true
}

// untilTick returns a timer for the end of the next lease, or due when it is past.
func (o *leadershipTracker) untilTick() (timer <-chan time.Time, due bool) {
	s := o.store
	leadership := s.current()
	if leadership == nil {
		return nil, false
	}
	term, at, ok := s.replica.nextDeadline()
	if !ok {
		return nil, false
	}
	if term != leadership.term {
		return nil, true // the first tick of this term was lost
	}
	left := at - s.cfg.now().Sub(leadership.origin)
	if left <= 0 {
		return nil, true
	}
	return time.After(left), false
}

func (o *leadershipTracker) tick(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	_, _, err := o.store.applyHere(ctx, kv.Command{V: kv.Version, Op: kv.OpTick})
	if err != nil {
		routines.Pause(ctx, 20*time.Millisecond)
	}
}

// wait waits for one of raft's futures, but no longer than ctx. Raft's own timeouts limit only how long a call is
// queued. On a leader that was cut off, the call ends only when the leader notices.
func (s *Store) wait(ctx context.Context, start func() raft.Future) error {
	done := make(chan error, 1)
	if !s.futures.Start(func() { done <- start().Error() }) {
		return errClosed
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

var errClosed = errors.New("the store is closed")

// certainlyNot reports whether raft's error means that an entry isn't in the log
// and never will be.
func certainlyNot(err error) bool {
	return errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrEnqueueTimeout) ||
		errors.Is(err, raft.ErrLeadershipTransferInProgress) || errors.Is(err, errClosed)
}
