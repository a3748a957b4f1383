package kubernetes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/kubernetes/internal/api"
	"github.com/pgregent/regent/dcs/kubernetes/internal/layout"
	"github.com/pgregent/regent/events"
)

// Grant implements dcs.Store.
func (s *Store) Grant(ctx context.Context, id events.LeaseID, ttl time.Duration) (dcs.Lease, error) {
	if ttl <= 0 {
		return dcs.Lease{}, fmt.Errorf("grant a lease of %v: %w", ttl, dcs.ErrBroken)
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	s.start()
	owner, err := s.admit(ctx)
	if err != nil {
		return dcs.Lease{}, err
	}
	id = cmp.Or(id, events.LeaseID(newNonce()))
	_, err = s.update(ctx, false, func(c *layout.Change) (bool, error) {
		if _, taken := c.Leases[id]; taken {
			return false, fmt.Errorf("grant lease %s: %w: it exists", id, dcs.ErrRefused)
		}
		c.Extend(id, ttl, owner)
		if owner.Subsets == nil {
			return true, nil
		}
		// An address that the API server rejects must show now, and not when the lock is handed to this member.
		trial := c.Patch()
		trial.Subsets = owner.Subsets
		return true, s.rehearse(ctx, []layout.Patch{trial})
	})
	if err != nil {
		return dcs.Lease{}, err
	}
	return dcs.Lease{ID: id, TTL: ttl}, nil
}

// Renew implements dcs.Store. It never waits for an open note.
//
// A member without the lock renews on its pod, out of the leader's way. If that fails, perhaps for an admission webhook
// that is down, the next attempt goes to the ledger.
func (s *Store) Renew(ctx context.Context, id events.LeaseID) (dcs.Lease, error) {
	ctx, cancel := s.within(ctx)
	defer cancel()
	self, err := s.self(ctx)
	if err != nil {
		return dcs.Lease{}, err
	}
	onPod, first, podFails := false, "", s.podFails.Swap(false)
	state, err := s.update(ctx, false, func(c *layout.Change) (bool, error) {
		l, exists := c.Leases[id]
		if !exists {
			return false, fmt.Errorf("renew lease %s: %w: it is gone", id, dcs.ErrRefused)
		}
		if err := checkNamesake(self, l); err != nil {
			return false, err
		}
		onPod = !podFails && self.Pod != "" && !c.Anchored(id) && reflect.DeepEqual(l.Owner, self)
		// A swap that has extended the lease since this call's first read will do. On a slow server a second one takes too long.
		if first = cmp.Or(first, l.Beat); onPod || l.Beat != first && !l.Foreign {
			return false, nil
		}
		if l.Pod == self.Pod {
			l.Owner = self
		}
		c.Extend(id, l.TTL, l.Owner)
		return true, nil
	})
	if err == nil && onPod {
		err = s.writePod(ctx, layout.Beat(self, id, newNonce()))
		s.podFails.Store(err != nil)
	}
	if err != nil {
		return dcs.Lease{}, err
	}
	pods, _ := s.pods.get()
	return dcs.Lease{ID: id, TTL: state.Leases[id].TTL, Keys: state.Attached(id, pods)}, nil
}

// Revoke implements dcs.Store.
func (s *Store) Revoke(ctx context.Context, id events.LeaseID) error {
	ctx, cancel := s.within(ctx)
	defer cancel()
	self, err := s.self(ctx)
	if err != nil && !errors.Is(err, errSuperseded) {
		return err
	}
	var l layout.Lease
	_, err = s.update(ctx, false, func(c *layout.Change) (exists bool, _ error) {
		if l, exists = c.Leases[id]; exists {
			c.Revoke(id)
		}
		return exists, checkNamesake(self, l)
	})
	if err == nil && l.Pod != "" {
		// Patroni still sees the member, and this may be the last Regent. If this fails, it is another one's chore.
		_ = s.tidy(ctx, l.Pod)
	}
	return err
}

// admit returns this member's pod, if it may get a lease or the leader lock.
func (s *Store) admit(ctx context.Context) (layout.Owner, error) {
	owner, err := s.self(ctx)
	if err == nil {
		err = s.checkRival(ctx)
	}
	return owner, err
}

// checkNamesake keeps a member away from the lease of another pod with its name. After a forced deletion that pod may
// still run a primary (S63).
func checkNamesake(self layout.Owner, l layout.Lease) error {
	if l.Pod == self.Pod && l.UID != "" && l.UID != self.UID {
		return fmt.Errorf("%w: the lease belongs to another pod named %s, which may still run; waiting until it expires",
			dcs.ErrUnavailable, l.Pod)
	}
	return nil
}

// rival is the last sighting of a lock in the resource that this member doesn't use.
type rival struct {
	mu    sync.Mutex
	pulse string
	since events.Instant
}

// checkRival fails while members with the opposite use_endpoints hold a lock. Both groups would elect a primary.
func (s *Store) checkRival(ctx context.Context) error {
	other := layout.Cluster{Scope: s.cluster.Scope, Endpoints: !s.cluster.Endpoints}
	name, sent := other.Name(layout.Leader), s.now()
	list, err := s.server.List(ctx, api.Selection{Resource: other.Resource(), Labels: s.cfg.Labels, Name: name})
	if errors.Is(err, api.ErrForbidden) {
		return nil // then no member with this service account can hold it
	} else if err != nil {
		return err
	}
	state, err := other.Read(list, false)
	if err != nil || state.Holder() == "" {
		return err
	}
	r := &s.rival
	r.mu.Lock()
	defer r.mu.Unlock()
	if pulse := state.Holder() + state.Pulse(state.LockLease(), layout.List{}); pulse != r.pulse {
		r.pulse, r.since = pulse, s.now()
	}
	if sent.Sub(r.since) >= state.LockTTL() {
		return nil
	}
	return fmt.Errorf("%w: %s holds the leader lock in %s %s; all members need the same kubernetes.use_endpoints, "+
		"and a lock that is left over must be deleted", dcs.ErrUnavailable, state.Holder(), other.Resource(), name)
}
