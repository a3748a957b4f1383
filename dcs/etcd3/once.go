package etcd3

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/internal/base/routines"
)

const (
	// steadyFor is how recently a server must have answered to be sent a request that cannot be repeated.
	steadyFor = 300 * time.Millisecond
	// onceLimit is how long such a request waits for its answer if there are other servers. Reading from another server
	// tells the caller more than waiting for a dead one.
	onceLimit = 2 * time.Second
)

// once sends a request that must not be sent twice. It moves on to another server only if the first has certainly not
// accepted it.
func once[R headed](ctx context.Context, s *Store, send request[R]) (R, error) {
	var none R
	for pause := pauseMin; ; pause = min(2*pause, pauseMax) {
		e, err := s.steady(ctx)
		if err != nil {
			return none, err
		}
		limited, cancel := ctx, func() {}
		if len(s.pool.order()) > 1 {
			limited, cancel = s.whileAnswerable(ctx, e)
		}
		sent := s.cfg.now()
		r, err := ask(limited, s, e, send)
		lost := errors.Is(context.Cause(limited), errNewLeader)
		cancel()
		if settled(err) {
			s.pool.answered(e, sent, s.cfg.now())
			return r, err
		}
		if lost { // the server itself works
			return none, fmt.Errorf("%w: etcd server %s: %w", dcs.ErrUnknown, e.url, errNewLeader)
		}
		s.pool.failed(e, s.cfg.now())
		if errors.Is(err, dcs.ErrUnknown) {
			s.pool.avoid(e, s.cfg.now().Add(avoidFor))
		}
		if !errors.Is(err, dcs.ErrUnavailable) || !routines.Pause(ctx, pause) {
			return none, err
		}
	}
}

var errNewLeader = errors.New("etcd elected a new leader while the request was under way")

// whileAnswerable returns the context of a write to e. It ends after onceLimit, or when e serves reads under a new leader. A
// server does not notice that a write which it forwarded was lost with the old leader, and would wait for seconds.
func (s *Store) whileAnswerable(ctx context.Context, e *endpoint) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, s.allow(onceLimit))
	if !s.hasSite.Load() {
		return ctx, cancel
	}
	ctx, abandon := context.WithCancelCause(ctx)
	term := e.term.Load()
	s.calls.Start(func() {
		for pause := hedgeMax; routines.Pause(ctx, pause); pause = hedgeMax / 4 {
			if r, err := ask(ctx, s, e, s.probe); err == nil && r.Header.GetRaftTerm() > term {
				routines.Pause(ctx, pauseMin) // if the write survived, its answer is on the way
				abandon(errNewLeader)
			}
		}
	})
	return ctx, cancel
}

// steady finds a server that answers and is in touch with a majority.
func (s *Store) steady(ctx context.Context) (*endpoint, error) {
	if e := s.pool.steady(s.cfg.now().Add(-steadyFor)); e != nil {
		return e, nil
	}
	_, e, err := hedged(ctx, s, s.probe)
	return e, err
}

// probe is the cheapest request that a server can answer only with etcd's majority.
func (s *Store) probe(ctx context.Context, e *endpoint) (*pb.RangeResponse, error) {
	return e.get(ctx, s.cfg.Prefix, clientv3.WithCountOnly())
}
