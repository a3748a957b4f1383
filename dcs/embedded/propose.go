package embedded

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/embedded/kv"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

// fate is what is known about a proposal that got no result.
type fate int

const (
	// never means that it is not in the log and never will be.
	never fate = iota
	// perhaps means that it may be in the log, now or later.
	perhaps
)

// Up to retry, errors carry no class except ErrBroken. The fate determines the class later.
var (
	errNotLeading = errors.New("this node isn't the leader of the store")
	errNoLeader   = errors.New("the store has no leader")
	errNoResult   = errors.New("an answer without a result")
)

// applyHere proposes a command on this node, which must be the leader. A result
// comes with a nil error; without one, fate says what may have become of it.
func (s *Store) applyHere(ctx context.Context, c kv.Command) (kv.Result, fate, error) {
	leadership := s.current()
	if leadership == nil {
		return kv.Result{}, never, errNotLeading
	}
	if s.disk.speed.stalledFor() > 0 {
		return kv.Result{}, never, errDiskStalled
	}
	asked := s.cfg.now()
	c.Term, c.Stamp = leadership.term, int64(asked.Sub(leadership.origin))
	if c.Op == kv.OpTick {
		c.Between = int64(leadership.between)
	}
	data, err := c.Encode()
	if err != nil {
		return kv.Result{}, never, fmt.Errorf("%w: %w", dcs.ErrBroken, err)
	}
	var future raft.ApplyFuture
	err = s.wait(ctx, func() raft.Future {
		future = s.raft.Apply(data, queueTime(ctx))
		return future
	})
	switch {
	case err == nil:
		s.noteQuorum(asked)
		result, ok := future.Response().(kv.Result)
		if !ok {
			return kv.Result{}, perhaps, errNoResult
		}
		return result, never, nil
	case certainlyNot(err):
		return kv.Result{}, never, err
	default:
		return kv.Result{}, perhaps, err
	}
}

// queueTime is how long an entry may queue before raft takes it.
func queueTime(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return max(time.Until(deadline), time.Millisecond)
	}
	return time.Second
}

// serveProposal carries out a proposal that came from another node. It takes at most one detour, and is passed to a leader
// at most once.
func (s *Store) serveProposal(ctx context.Context, req request) (kv.Result, fate, error) {
	c := *req.Command
	switch {
	case !req.Relay || !s.participating():
		return s.applyHere(ctx, c)
	case req.Detour:
		return retry(ctx, s.life, c, &s.leaderChanged, s.try)
	default:
		return retry(ctx, s.life, c, &s.leaderChanged, s.tryAnyWay)
	}
}

// propose executes a command on whichever node leads. It retries within ctx while that is safe: always after a try that
// certainly had no effect, and after an unclear one only if the command is idempotent.
func (s *Store) propose(ctx context.Context, c kv.Command) (kv.Result, error) {
	result, outcome, err := retry(ctx, s.life, c, &s.leaderChanged, s.tryAnyWay)
	if missing, _ := s.missing.Load().(string); err != nil && missing != "" && !s.participating() {
		err = fmt.Errorf("%s (%s): %w", events.WhyNotFounded, missing, err)
	}
	return classed(c)(result, outcome, err)
}

// try makes one attempt: here, on the leader, or through any other node if this one is outside the cluster.
func (s *Store) try(ctx context.Context, c kv.Command) (kv.Result, fate, error) {
	stalled := s.disk.speed.stalledFor() > 0
	if s.current() != nil && !stalled {
		return s.applyHere(ctx, c)
	}
	addr, id := s.raft.LeaderWithID()
	if !s.participating() || stalled && id == s.raftDir.id {
		return s.outside.try(ctx, c)
	}
	if addr == "" || id == s.raftDir.id {
		return kv.Result{}, never, errNoLeader
	}
	// Stop waiting for this leader's answer once raft follows another one, or a detour is found.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer s.onNewLeader(id, cancel)()
	defer time.AfterFunc(s.answerTime(), s.unanswered.Raise).Stop()
	result, outcome, err := callPropose(ctx, s.peers, string(addr), request{Verb: verbPropose, Command: &c})
	if err != nil {
		s.unanswered.Raise()
	}
	return result, outcome, err
}

// callPropose sends a proposal to a node and sorts out its answer.
func callPropose(ctx context.Context, p *peers, addr string, req request) (kv.Result, fate, error) {
	answer, sent, err := p.call(ctx, addr, req)
	switch {
	case err != nil && sent:
		return kv.Result{}, perhaps, err
	case err != nil && settingsError(err):
		return kv.Result{}, never, fmt.Errorf("%w: %w", dcs.ErrBroken, err)
	case err != nil:
		return kv.Result{}, never, err
	}
	switch {
	case answer.Class == wireUnavailable:
		return kv.Result{}, never, fmt.Errorf("%s: %s", addr, answer.Error)
	case answer.Class == wireBroken:
		return kv.Result{}, never, fmt.Errorf("%w: %s: %s", dcs.ErrBroken, addr, answer.Error)
	case answer.Class != "":
		return kv.Result{}, perhaps, fmt.Errorf("%s: %s", addr, answer.Error)
	case answer.Result == nil:
		return kv.Result{}, perhaps, fmt.Errorf("%s: %w", addr, errNoResult)
	}
	return *answer.Result, never, nil
}

const (
	retryFirst = 10 * time.Millisecond
	retryMax   = 200 * time.Millisecond
)

// retry repeats try until it succeeds, the command may not be repeated, or ctx or life ends. Between tries it waits for
// news, with a growing timeout.
func retry(ctx, life context.Context, c kv.Command, news *routines.Signal,
	try func(context.Context, kv.Command) (kv.Result, fate, error),
) (kv.Result, fate, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(life, cancel)()
	known := never
	last := ctx.Err()
	for backoff := retryFirst; ctx.Err() == nil; {
		changed := news.Next()
		result, fate, err := try(ctx, c)
		if err == nil {
			return result, never, nil
		}
		last = err
		if fate == perhaps {
			known = perhaps
		}
		if (known == perhaps && !c.Repeatable()) || (known == never && errors.Is(err, dcs.ErrBroken)) {
			break
		}
		select {
		case <-ctx.Done():
		case <-changed: // a follower hears of a new leader a moment before that takes proposals
			backoff = retryFirst
		case <-time.After(backoff):
			backoff = min(2*backoff, retryMax)
		}
	}
	if last == nil {
		last = context.Canceled // life ended before the first try
	}
	return kv.Result{}, known, last
}

// classed converts a command's outcome into the errors of the Store contract.
func classed(c kv.Command) func(kv.Result, fate, error) (kv.Result, error) {
	return func(r kv.Result, f fate, err error) (kv.Result, error) {
		switch {
		case err == nil:
			return r, resultError(c, r)
		case f == perhaps && c.Op != kv.OpRead: // a read has no effect, so its outcome is never unknown
			// Wrap exactly one class. The last error is included only as text.
			return r, fmt.Errorf("%s: %w: %v", c.Op, dcs.ErrUnknown, err)
		case errors.Is(err, dcs.ErrBroken):
			return r, fmt.Errorf("%s: %w", c.Op, err)
		default:
			return r, fmt.Errorf("%s: %w: %w", c.Op, dcs.ErrUnavailable, err)
		}
	}
}

// resultError converts a result of the state machine into an error.
func resultError(c kv.Command, r kv.Result) error {
	switch r.Class {
	case kv.OK:
		return nil
	case kv.Refused:
		return fmt.Errorf("%s: %w: %s", c.Op, dcs.ErrRefused, r.Why)
	default:
		return fmt.Errorf("%s: %w: %s", c.Op, dcs.ErrBroken, r.Why)
	}
}

// onNewLeader calls f when raft's leader changes to a server other than id, until stop is called.
func (s *Store) onNewLeader(id raft.ServerID, f func()) (stop func()) {
	s.watchLeader.Lock()
	defer s.watchLeader.Unlock()
	s.leaderTicket++
	ticket := s.leaderTicket
	s.leaderWaits[ticket] = leaderWait{id: id, f: f}
	return func() {
		s.watchLeader.Lock()
		defer s.watchLeader.Unlock()
		delete(s.leaderWaits, ticket)
	}
}

type leaderWait struct {
	id raft.ServerID
	f  func()
}

// leaderIs is called when raft's leader changes, or when the server of a detour stands in for it.
func (s *Store) leaderIs(id raft.ServerID) {
	s.watchLeader.Lock()
	defer s.watchLeader.Unlock()
	for _, w := range s.leaderWaits {
		if id != "" && w.id != id {
			w.f()
		}
	}
}

// noteQuorum records that an entry proposed at asked was committed. So the local content includes everything that was
// committed by then.
func (s *Store) noteQuorum(asked events.Instant) {
	for {
		old := s.quorumAt.Load()
		if int64(asked) <= old || s.quorumAt.CompareAndSwap(old, int64(asked)) {
			return
		}
	}
}
