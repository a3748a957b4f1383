package embedded

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/embedded/kv"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

// Store is a node of the embedded store. It implements dcs.Store and is safe for concurrent use. Close releases the
// port and the directory.
type Store struct {
	proposer
	cfg       Config
	log       *slog.Logger
	quiet     *throttle
	missing   atomic.Value // a string: what keeps this node from creating the cluster
	raftDir   *raftDir
	replica   *replica
	transport *transport
	raft      *raft.Raft
	listener  *listener
	disk      *disk
	tlsHolder *tlsHolder
	peers     *peers
	sites     siteMemory
	// outside is the client through which this node uses the store while it is not part of the cluster.
	outside *Client
	// detour is nil unless this node uses the store through another server (detour.go).
	detour   atomic.Pointer[detour]
	borrowed borrowedView

	// life ends when the store is closed.
	life context.Context
	end  context.CancelFunc
	// side is whether this node is inside or outside the cluster (membership.go). entering serializes its changes.
	// expelled is true if the node is outside because other nodes said so.
	side     atomic.Pointer[phase]
	entering sync.Mutex
	expelled atomic.Bool
	// changing is held while this leader changes the cluster's servers.
	changing sync.Mutex

	// run counts the store's own goroutines. futures counts those that wait for raft or feed watches.
	run     sync.WaitGroup
	futures routines.Group

	leadershipTracker *leadershipTracker
	leadership        atomic.Pointer[leadership]
	tenure            atomic.Uint64
	// quorumAt is an events.Instant; see noteQuorum.
	quorumAt atomic.Int64
	// leaderChanged signals that leadership may have changed, here or elsewhere. health signals that another voter came
	// back, or that the voters changed. unanswered signals that the leader is silent, or that a call to it is late or has failed.
	leaderChanged routines.Signal
	health        routines.Signal
	unanswered    routines.Signal

	watchLeader  sync.Mutex // guards the two below
	leaderWaits  map[uint64]leaderWait
	leaderTicket uint64

	closing sync.Once
	closed  error
}

var _ dcs.Store = (*Store)(nil)

// alive returns an error when a call shouldn't begin.
func (s *Store) alive(ctx context.Context) error {
	if s.life.Err() != nil {
		return fmt.Errorf("%w: the store is closed", dcs.ErrUnavailable)
	}
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("%w: %w", dcs.ErrUnavailable, err)
	}
	return nil
}

// proposer proposes a command. Its methods express the Store contract as commands, and Store and Client differ
// only in their proposer.
type proposer func(context.Context, kv.Command) (kv.Result, error)

// Commit implements dcs.Store.
func (propose proposer) Commit(ctx context.Context, t dcs.Txn) (events.Revision, error) {
	if err := t.Validate(); err != nil {
		return 0, err
	}
	r, err := propose(ctx, kv.TxnCommand(t))
	if err != nil {
		return 0, err
	}
	return r.Revision, nil
}

// Grant implements dcs.Store. Ids are the caller's choice.
func (propose proposer) Grant(ctx context.Context, id events.LeaseID, ttl time.Duration) (dcs.Lease, error) {
	if ttl <= 0 {
		return dcs.Lease{}, fmt.Errorf("grant: %w: a lease of %v", dcs.ErrBroken, ttl)
	}
	attempt := rand.Text()
	if id == "" {
		id = events.LeaseID(rand.Text())
	}
	r, err := propose(ctx, kv.Command{V: kv.Version, Op: kv.OpGrant, Lease: id, TTL: ttl, ID: attempt})
	if err != nil {
		return dcs.Lease{}, err
	}
	return dcs.Lease{ID: id, TTL: r.TTL}, nil
}

// Renew implements dcs.Store. The keys are read at the renewal's own position in the log, so the read is linearizable
// (safety rule S8).
func (propose proposer) Renew(ctx context.Context, id events.LeaseID) (dcs.Lease, error) {
	r, err := propose(ctx, kv.Command{V: kv.Version, Op: kv.OpRenew, Lease: id})
	if err != nil {
		return dcs.Lease{}, err
	}
	return dcs.Lease{ID: id, TTL: r.TTL, Keys: r.Keys}, nil
}

// Revoke implements dcs.Store.
func (propose proposer) Revoke(ctx context.Context, id events.LeaseID) error {
	_, err := propose(ctx, kv.Command{V: kv.Version, Op: kv.OpRevoke, Lease: id})
	return err
}

// closeTimeout limits each step of a clean shutdown.
const closeTimeout = time.Second

// Close implements dcs.Store. A leader first transfers leadership, so that the others need not wait for an election
// timeout.
func (s *Store) Close() error {
	s.closing.Do(func() { s.closed = s.shutDown() })
	return s.closed
}

func (s *Store) shutDown() error {
	if s.raft.State() == raft.Leader && len(s.configuration().Servers) > 1 {
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		if err := s.wait(ctx, s.raft.LeadershipTransfer); err != nil {
			s.log.Info("could not transfer the leadership of the embedded store", "err", err)
		}
		cancel()
	}
	s.futures.Close()
	s.end()
	// raft never answers proposals that are pending when it shuts down. A leader without a majority fails them within its
	// lease, so wait that long for them.
	idle := make(chan struct{})
	go func() { s.futures.Wait(); close(idle) }()
	select {
	case <-idle:
	case <-time.After(closeTimeout):
	}
	s.listener.close()
	s.peers.close()
	errRaft := s.raft.Shutdown().Error()
	s.run.Wait()
	return errors.Join(errRaft, s.outside.Close(), s.raftDir.close())
}
