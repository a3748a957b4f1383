package layout

import (
	"cmp"
	"maps"
	"math"
	"strconv"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

// These annotations are Patroni's leader lock. A Patroni takes the lock once it has seen all five unchanged for the ttl.
// Nobody compares the times with a clock.
const (
	lockHolder      = "leader"
	lockTTL         = "ttl"
	lockAcquired    = "acquireTime"
	lockRenewed     = "renewTime"
	lockTransitions = "transitions"
)

// Holder returns the name in the leader lock, as it was read.
func (s *State) Holder() string { return s.Object(Leader).Annotations[lockHolder] }

// LockLease returns the lease of the leader lock.
func (s *State) LockLease() events.LeaseID { return s.Keys[dcs.KeyLeader].Lease }

// PatroniLeads reports whether the lock is held, and not by a Regent.
func (s *State) PatroniLeads() bool { return s.Leases[s.LockLease()].Foreign }

// Drifts reports whether a Patroni's renewals give the lock or other keys new versions. Any write of the ledger ends that.
func (s *State) Drifts() bool { return s.floating && s.PatroniLeads() && !s.Pending() }

// LockTTL returns the ttl of the current or last lock, or else Patroni's default.
func (s *State) LockTTL() time.Duration {
	seconds, _ := strconv.ParseUint(s.Object(Leader).Annotations[lockTTL], 10, 31)
	return time.Duration(cmp.Or(seconds, 30)) * time.Second
}

// readLock gives a lock that Regent didn't write or renew last a lease of its own. So the lock expires like any key, and
// an agent that replaces a Patroni can adopt it (S10).
func (s *State) readLock() {
	maps.DeleteFunc(s.Leases, func(_ events.LeaseID, l Lease) bool { return l.Foreign })
	o, e := s.Object(Leader), s.Keys[dcs.KeyLeader]
	a := o.Annotations
	if s.Holder() == "" {
		delete(s.Keys, dcs.KeyLeader)
		return
	}
	if e.Hash == hash(a[lockHolder], a[lockAcquired], a[lockRenewed]) {
		return
	}
	tenure := hash(a[lockHolder], a[lockAcquired])
	id := events.LeaseID("patroni-" + tenure)
	s.Leases[id] = Lease{
		TTL: s.LockTTL(), Beat: hash(a[lockRenewed], a[lockTTL], a[lockTransitions]), Foreign: true, Pod: s.Holder(),
	}
	if e.Hash != tenure {
		s.floating = true
		s.Keys[dcs.KeyLeader] = entry{Created: o.Version, Version: o.Version, Lease: id, Hash: tenure}
	}
}

// writeLock shows the leader key to Patroni as just renewed, and points the Service at its holder.
func (c *Change) writeLock(holder string) {
	const iso = "2006-01-02T15:04:05.000000-07:00"
	was, e := c.Object(Leader).Annotations, c.Keys[dcs.KeyLeader]
	now := c.wall.UTC().Format(iso)
	if now == was[lockRenewed] {
		now = c.wall.UTC().Add(time.Microsecond).Format(iso)
	}
	acquired := cmp.Or(was[lockAcquired], now)
	transitions, err := strconv.Atoi(was[lockTransitions])
	if holder != was[lockHolder] {
		acquired = now
		if err == nil {
			transitions++
		}
	}
	ttl := math.MaxInt32
	l, leased := c.Leases[e.Lease]
	if leased {
		ttl, l.Foreign = int(math.Ceil(l.TTL.Seconds())), false
		c.Leases[e.Lease] = l
	}
	for name, text := range map[string]string{
		lockHolder: holder, lockAcquired: acquired, lockRenewed: now, lockTTL: strconv.Itoa(ttl), lockTransitions: strconv.Itoa(transitions),
	} {
		c.patch.Annotations.set(name, text)
	}
	e.Hash = hash(holder, acquired, now)
	c.Keys[dcs.KeyLeader] = e
	c.route(l.Subsets)
}

func (c *Change) route(to []Subset) {
	if c.cluster.Endpoints {
		c.patch.Subsets = append([]Subset{}, to...)
	}
}
