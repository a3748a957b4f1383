package kubernetes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/pgregent/regent/dcs"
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
	rehearsed := false
	_, err = s.update(ctx, false, func(c *layout.Change) (bool, error) {
		if _, taken := c.Leases[id]; taken {
			return false, fmt.Errorf("grant lease %s: %w: it exists", id, dcs.ErrRefused)
		}
		c.Extend(id, ttl, owner)
		if owner.Subsets == nil || rehearsed {
			return true, nil
		}
		// An address that the API server rejects must show now, and not when the lock is handed to this member.
		trial := c.Patch()
		trial.Subsets, trial.Version = owner.Subsets, 0
		err := s.rehearse(ctx, []layout.Patch{trial})
		rehearsed = err == nil
		return true, err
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
