package etcd3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

// These are the timeouts and intervals of a call.
const (
	// defaultLimit bounds calls whose context has no deadline.
	defaultLimit = 5 * time.Second
	// hedgeMin and hedgeMax limit how long a call waits for one server before it also asks the next. Within those limits
	// the delay is a fifth of the remaining time.
	hedgeMin, hedgeMax = 20 * time.Millisecond, 200 * time.Millisecond
	// pauseMin and pauseMax limit the pause after a round in which no server could answer.
	pauseMin, pauseMax = 20 * time.Millisecond, 250 * time.Millisecond
)

// headed is any etcd response with a header.
type headed interface{ GetHeader() *pb.ResponseHeader }

// request sends one request to one server.
type request[R headed] func(context.Context, *endpoint) (R, error)

var errClosed = fmt.Errorf("%w: the store is closed", dcs.ErrUnavailable)

// bound returns the context of a call. It ends with the caller's context, when the store is closed, or after
// defaultLimit if the caller set no deadline.
func (s *Store) bound(ctx context.Context) (context.Context, context.CancelFunc, error) {
	if s.life.Err() != nil {
		return nil, nil, errClosed
	}
	if err := ctx.Err(); err != nil {
		return nil, nil, fmt.Errorf("%w: %w", dcs.ErrUnavailable, err)
	}
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(defaultLimit)
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	stop := context.AfterFunc(s.life, cancel)
	return ctx, func() { stop(); cancel() }, nil
}

// ask sends one request to one server, and retries if the server only wanted a fresh token, or an election has
// interrupted a read. Its error has a class, which for a read is never ErrUnknown.
func ask[R headed](ctx context.Context, s *Store, e *endpoint, send request[R]) (none R, err error) {
	if !e.inUse.TryRLock() {
		return none, fmt.Errorf("etcd server %s: %w: %w", e.url, dcs.ErrUnavailable, unsent{errReconnected})
	}
	defer e.inUse.RUnlock()
	defer func() { s.reconnect(ctx, e, err) }()
	for try := 0; ; try++ {
		who := s.login.Load()
		prepared, err := e.prepared(ctx, who)
		if err != nil {
			return none, book.On(fmt.Errorf("etcd server %s: %w", e.url, err))
		}
		marked, wire := withWire(prepared)
		r, err := send(marked, e)
		wire.end(nil)
		if err = cmp.Or(s.guard.admit(r.GetHeader()), err); err == nil {
			e.term.Store(r.GetHeader().GetRaftTerm())
			return r, nil
		}
		if who == nil && anyOf(err, rpctypes.ErrUserEmpty) {
			err = fmt.Errorf("%w: %w", dcs.ErrBroken, err)
		} else if tokenRefused(err) && try < 2 {
			e.ticket.Store(nil)
			continue
		}
		_, reads := any(r).(*pb.RangeResponse)
		if reads && anyOf(err, rpctypes.ErrLeaderChanged) && try < 2 {
			continue // the next round would begin only when the former leader has answered, which may be silent
		}
		err = book.On(fmt.Errorf("etcd server %s: %w", e.url, classify(err, wire.sent.Load())))
		if reads {
			err = asRead(err)
		}
		return none, err
	}
}

// settled reports whether the result is final, so that asking another server would change nothing.
func settled(err error) bool { return err == nil || errors.Is(err, dcs.ErrRefused) }

// hedged asks one server, soon afterwards a second one too, and so on. It repeats such rounds until a server answers or
// the context ends. It is only for idempotent requests. The error is ErrUnknown if any of the requests may have taken
// effect.
func hedged[R headed](ctx context.Context, s *Store, send request[R]) (R, *endpoint, error) {
	var perhaps error
	for pause := pauseMin; ; pause = min(2*pause, pauseMax) {
		r, e, err := round(ctx, s, send)
		if settled(err) || errors.Is(err, dcs.ErrBroken) {
			return r, e, err
		}
		if errors.Is(err, dcs.ErrReplaced) && pause >= pauseMax/2 && perhaps == nil {
			return r, e, err // no server has caught up in several rounds, and the caller must act on a replaced store soon
		}
		if errors.Is(err, dcs.ErrUnknown) {
			perhaps = err
		}
		s.noticeTrouble()
		if !routines.Pause(ctx, pause) {
			return r, nil, cmp.Or(perhaps, err)
		}
	}
}

type outcome[R any] struct {
	from  *endpoint
	value R
	err   error
}

// lastWordWithin is how long requests may take, after their context has ended, to report whether they were sent. The
// caller's deadline must not depend on etcd's client honoring it.
const lastWordWithin = 250 * time.Millisecond

// round asks each server at most once. When one has answered, the other requests are canceled.
func round[R headed](ctx context.Context, s *Store, send request[R]) (R, *endpoint, error) {
	var none R
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	order, began := s.pool.order(), s.cfg.now()
	results := make(chan outcome[R], len(order))
	pending := 0
	next := func() {
		if len(order) == 0 {
			return
		}
		e := order[0]
		order = order[1:]
		if s.calls.Start(func() {
			value, err := ask(ctx, s, e, send)
			results <- outcome[R]{e, value, err}
		}) {
			pending++
		}
	}
	delay := hedgeDelay(ctx)
	hedge := time.NewTimer(delay)
	defer hedge.Stop()
	next()
	var worst error
	var abandon <-chan time.Time
	for over := ctx.Done(); pending > 0; {
		select {
		case <-over:
			over, abandon = nil, time.After(lastWordWithin)
		case <-abandon:
			err := fmt.Errorf("%w: a request has not finished: %w", dcs.ErrUnknown, context.Cause(ctx))
			if _, reads := any(none).(*pb.RangeResponse); reads {
				err = asRead(err)
			}
			return none, nil, err
		case <-hedge.C:
			next()
			hedge.Reset(delay)
		case o := <-results:
			pending--
			if settled(o.err) {
				if s.pool.answered(o.from, began, s.cfg.now()) {
					s.noticeTrouble()
				}
				s.latency.Store(int64(s.cfg.now().Sub(began)))
				s.noticeLatency(s.cfg.now().Sub(began))
				return o.value, o.from, o.err
			}
			if ctx.Err() == nil {
				s.pool.failed(o.from, s.cfg.now())
			}
			if weight(o.err) > weight(worst) {
				worst = o.err
			}
			next()
		}
	}
	return none, nil, cmp.Or(worst, errClosed)
}

// weight ranks the errors of a round, and the first of the heaviest represents it. So the round is ErrUnknown if any request is.
func weight(err error) int {
	_, unreachable := errors.AsType[unsent](err)
	switch broken := errors.Is(err, dcs.ErrBroken); {
	case err == nil:
		return 0
	case errors.Is(err, dcs.ErrUnknown):
		return 5
	case !broken && !unreachable: // such as "no leader": this etcd may work again soon
		return 4
	case errors.Is(err, dcs.ErrReplaced): // a restored etcd may have fewer servers, so the others never answer again
		return 3
	case unreachable:
		return 2
	default: // one server's settings say nothing about the others
		return 1
	}
}

// allow returns a timeout for one request. It is longer than limit while even the fastest server is slow.
func (s *Store) allow(limit time.Duration) time.Duration {
	return max(limit, 3*time.Duration(s.latency.Load()))
}

func hedgeDelay(ctx context.Context) time.Duration {
	delay := hedgeMax
	if deadline, ok := ctx.Deadline(); ok {
		delay = time.Until(deadline) / 5
	}
	return min(hedgeMax, max(hedgeMin, delay))
}

// guard rejects answers that cannot be right: from another etcd cluster, or from a server that lags behind what was
// already seen.
type guard struct {
	mu      sync.Mutex // guards the rest
	cluster uint64
	// seen is the newest revision and term of any answer that etcd's majority has confirmed.
	seen mark
}

type mark struct {
	revision events.Revision
	term     uint64
}

// admit rejects the servers of another etcd cluster. The first answer determines the expected cluster id.
func (g *guard) admit(h *pb.ResponseHeader) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.cluster == 0 {
		g.cluster = h.GetClusterId()
	}
	// The id is zero if there was no answer, or if etcd's proxy answered by itself.
	if h.GetClusterId() != g.cluster && h.GetClusterId() != 0 {
		return fmt.Errorf("%w: %w: it belongs to etcd cluster %x, not to %x", dcs.ErrBroken, dcs.ErrReplaced, h.GetClusterId(), g.cluster)
	}
	return nil
}

func (g *guard) floor() mark {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.seen
}

// note records the header of a linearizable answer.
func (g *guard) note(h *pb.ResponseHeader) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.seen.revision = max(g.seen.revision, events.Revision(h.GetRevision()))
	g.seen.term = max(g.seen.term, h.GetRaftTerm())
}

// behind returns an error if an answer is older than what had been seen before the request. A server that was restored
// from a backup answers like that, and needs an operator.
func (m mark) behind(h *pb.ResponseHeader) error {
	if events.Revision(h.GetRevision()) < m.revision || h.GetRaftTerm() < m.term {
		return fmt.Errorf("%w: %w: the answer has revision %d, term %d, but revision %d, term %d had been seen before",
			dcs.ErrUnavailable, dcs.ErrReplaced, h.GetRevision(), h.GetRaftTerm(), m.revision, m.term)
	}
	return nil
}
