package etcd3

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

// Store is one cluster's keys in etcd. It implements dcs.Store and is safe for
// concurrent use. Close it to free its connections.
type Store struct {
	cfg   Config
	log   *slog.Logger
	pool  *pool
	guard guard
	login atomic.Pointer[login]

	mirror mirror
	// following starts the watch when the first reader needs it.
	following sync.Once
	// trouble requests a refresh of etcd's member list, and slow a search for a nearer server.
	trouble, slow chan struct{}
	hasSite       atomic.Bool
	// latency is how long the last answered round took.
	latency  atomic.Int64
	surveyed atomic.Pointer[surveyed]

	// life ends when the store is closed. calls are the goroutines that Close waits for.
	life  context.Context
	end   context.CancelFunc
	calls routines.Group

	closing sync.Once
	closed  error
	// discovered is the last result of Config.Discover. Only keepMembers uses it.
	discovered []string
}

var _ dcs.Store = (*Store)(nil)

// Open makes a store. It connects to nothing yet, so it succeeds while etcd is down; its
// errors are about the configuration (ErrBroken).
func Open(cfg Config) (*Store, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("open etcd: %w", err)
	}
	s := &Store{
		cfg: cfg, log: cfg.Logger, pool: &pool{tls: cfg.TLS, caFile: cfg.CAFile, moved: make(chan struct{}, 1)},
		trouble: make(chan struct{}, 1), slow: make(chan struct{}, 1),
	}
	s.mirror.changed = make(chan struct{})
	s.life, s.end = context.WithCancel(context.Background())
	s.Login(cfg.Username, cfg.Password)
	if err := s.pool.set(cfg.Endpoints); err != nil {
		return nil, errors.Join(fmt.Errorf("open etcd: %w: %w", dcs.ErrBroken, err), s.Close())
	}
	if !cfg.Fixed || cfg.Discover != nil {
		s.calls.Start(s.keepMembers)
	}
	if !cfg.Fixed {
		s.calls.Start(s.keepNearest)
	}
	return s, nil
}

// Login changes user and password; connections stay, and log in again.
func (s *Store) Login(username, password string) {
	if username == "" {
		s.login.Store(nil)
		return
	}
	s.login.Store(&login{username, password})
}

// Commit implements dcs.Store. It is sent once.
func (s *Store) Commit(ctx context.Context, t dcs.Txn) (events.Revision, error) {
	if err := t.Validate(); err != nil {
		return 0, err
	}
	ctx, cancel, err := s.bound(ctx)
	if err != nil {
		return 0, fmt.Errorf("commit: %w", err)
	}
	defer cancel()
	guards, writes := s.transaction(t)
	r, err := once(ctx, s, func(ctx context.Context, e *endpoint) (*pb.TxnResponse, error) {
		r, err := e.client.Txn(ctx).If(guards...).Then(writes...).Commit()
		return (*pb.TxnResponse)(r), err
	})
	if err != nil {
		return 0, fmt.Errorf("commit: %w", err)
	}
	s.guard.note(r.Header)
	if !r.Succeeded {
		return 0, fmt.Errorf("commit: %w: a guard doesn't hold", dcs.ErrRefused)
	}
	return events.Revision(r.Header.Revision), nil
}

// Grant implements dcs.Store. An id of 16 hexadecimal digits is kept, except for its highest bit. Any other id is
// hashed. TTLs are whole seconds, and etcd has a minimum that depends on its election timeout.
func (s *Store) Grant(ctx context.Context, id events.LeaseID, ttl time.Duration) (dcs.Lease, error) {
	if ttl <= 0 {
		return dcs.Lease{}, fmt.Errorf("grant: %w: a lease of %v", dcs.ErrBroken, ttl)
	}
	n := leaseNumber(cmp.Or(id, events.LeaseID(rand.Text())))
	ctx, cancel, err := s.bound(ctx)
	if err != nil {
		return dcs.Lease{}, fmt.Errorf("grant: %w", err)
	}
	defer cancel()
	r, err := once(ctx, s, func(ctx context.Context, e *endpoint) (*pb.LeaseGrantResponse, error) {
		// The client's own Grant lets the server choose the id. A lost answer would then leave a lease whose id is unknown.
		return pb.NewLeaseClient(e.client.ActiveConnection()).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: n, TTL: wholeSeconds(ttl)})
	})
	if err != nil {
		return dcs.Lease{}, fmt.Errorf("grant: %w", err)
	}
	return dcs.Lease{ID: leaseID(r.ID), TTL: time.Duration(r.TTL) * time.Second}, nil
}

// Revoke implements dcs.Store.
func (s *Store) Revoke(ctx context.Context, id events.LeaseID) error {
	ctx, cancel, err := s.bound(ctx)
	if err != nil {
		return fmt.Errorf("revoke: %w", err)
	}
	defer cancel()
	_, _, err = hedged(ctx, s, func(ctx context.Context, e *endpoint) (*pb.LeaseRevokeResponse, error) {
		r, err := e.client.Revoke(ctx, clientv3.LeaseID(leaseNumber(id)))
		return (*pb.LeaseRevokeResponse)(r), err
	})
	if !settled(err) { // a refusal means that the lease is gone; it went through etcd's log, so it is reliable
		return fmt.Errorf("revoke: %w", err)
	}
	return nil
}

// Renew implements dcs.Store.
//
// etcd's leader answers a renewal without consulting the other servers. So a leader that was replaced while it was
// frozen may answer too, and both its yes and its no may be wrong. An answer counts only if a linearizable read that is
// sent after it shows the same term (safety rule S8).
func (s *Store) Renew(ctx context.Context, id events.LeaseID) (dcs.Lease, error) {
	ctx, cancel, err := s.bound(ctx)
	if err != nil {
		return dcs.Lease{}, fmt.Errorf("renew: %w", err)
	}
	defer cancel()
	n := leaseNumber(id)
	keepAlive := (*endpoint).keepAliveOnce
	if s.cfg.Proxied {
		keepAlive = (*endpoint).keepAliveProxied
	}
	missing, found, tried := 0, 0, false
	for {
		kept, _, err := hedged(ctx, s, func(ctx context.Context, e *endpoint) (*pb.LeaseKeepAliveResponse, error) {
			return keepAlive(e, ctx, n)
		})
		if err != nil && tried {
			return dcs.Lease{}, fmt.Errorf("renew: %w: it was answered, but not confirmed: %v", dcs.ErrUnknown, err)
		}
		if err != nil {
			return dcs.Lease{}, fmt.Errorf("renew: %w", err)
		}
		tried = true
		now, err := s.read(ctx)
		if errors.Is(err, dcs.ErrReplaced) {
			return dcs.Lease{}, fmt.Errorf("renew: %w: %w: not confirmed: %v", dcs.ErrUnknown, dcs.ErrReplaced, err)
		}
		if err != nil {
			return dcs.Lease{}, fmt.Errorf("renew: %w: not confirmed: %v", dcs.ErrUnknown, err)
		}
		keys := now.attached(leaseID(n))
		switch {
		case now.term != kept.Header.RaftTerm:
			missing, found = 0, 0
		case kept.TTL > 0 && len(keys) == 0 && found == 0:
			// No key is attached, so only etcd's answer shows that the lease exists. A lease that is just expiring may be
			// reported as renewed once, but not twice.
			found++
			continue
		case kept.TTL > 0:
			return dcs.Lease{ID: id, TTL: time.Duration(kept.TTL) * time.Second, Keys: keys}, nil
		case len(keys) > 0:
			missing = 0 // a leader that hasn't caught up with its own log yet
		default:
			missing++
		}
		if missing == 2 {
			return dcs.Lease{}, fmt.Errorf("renew: %w: the lease is gone", dcs.ErrRefused)
		}
		if missing == 0 && !routines.Pause(ctx, pauseMin) {
			return dcs.Lease{}, fmt.Errorf("renew: %w: etcd's leader changed in between", dcs.ErrUnknown)
		}
	}
}

// Close implements dcs.Store.
func (s *Store) Close() error {
	s.closing.Do(func() {
		s.calls.Close()
		s.end()
		s.calls.Wait()
		s.closed = s.pool.set(nil)
	})
	return s.closed
}

// snapshot is the whole cluster by one linearizable read.
type snapshot struct {
	revision events.Revision
	term     uint64
	kvs      []dcs.KV
	// asked is when the read was sent. The snapshot includes every write that completed before then.
	asked events.Instant
}

func (s snapshot) attached(id events.LeaseID) []string {
	var keys []string
	for _, kv := range s.kvs {
		if kv.Lease == id {
			keys = append(keys, kv.Key)
		}
	}
	return keys // sorted, as the read is
}

// read makes a linearizable read from the server that answers first, and refreshes the mirror.
func (s *Store) read(ctx context.Context) (snapshot, error) {
	floor, asked := s.guard.floor(), s.cfg.now()
	floor.revision = max(floor.revision, s.mirror.reached()) // a watch reports only committed changes
	r, _, err := hedged(ctx, s, func(ctx context.Context, e *endpoint) (*pb.RangeResponse, error) {
		r, err := e.get(ctx, s.cfg.Prefix, clientv3.WithPrefix())
		if err == nil {
			err = floor.behind(r.Header)
		}
		return r, err
	})
	if err != nil {
		return snapshot{}, err
	}
	s.guard.note(r.Header)
	now := snapshot{revision: events.Revision(r.Header.Revision), term: r.Header.RaftTerm, kvs: s.entries(r), asked: asked}
	if err := s.mirror.install(now); err != nil {
		return snapshot{}, err
	}
	return now, nil
}
