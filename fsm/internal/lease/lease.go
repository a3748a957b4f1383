// Package lease has the arithmetic of a member's lease: until when it can be relied on, when it is renewed, how it is replaced by one
// of another ttl, and which deadline the keeper is sent. ADR 0006 gives the reasons.
package lease

import (
	"cmp"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
)

// Lease is this member's own lease, which carries its member key and, when it
// holds the leadership, the leader key.
type Lease struct {
	ID  events.LeaseID `json:"id,omitempty"`
	TTL time.Duration  `json:"ttl,omitempty"` // as granted
	// Trust is how much of TTL counts for the local deadline. It is at most the ttl in the current settings, so a shorter
	// ttl takes effect before the lease is replaced.
	Trust time.Duration `json:"trust,omitempty"`
	// Asked is the ttl that was asked for; Next is a lease of another ttl that is to
	// take this one's place.
	Asked time.Duration `json:"asked,omitempty"`
	Next  *Lease        `json:"next,omitempty"`
	// Moving is set if the leader key may be on Next by now, or may still get there while it has the version From.
	Moving bool            `json:"moving,omitempty"`
	From   events.Revision `json:"from,omitempty"`
	// Doubt is when an attempt to move the key last had an unknown outcome, or 0. A read sent after that shows the result.
	Doubt events.Instant `json:"doubt,omitempty"`
	Sent  events.Instant `json:"sent,omitempty"`
	// Tried is when the last renewal was sent, answered or not.
	Tried    events.Instant `json:"tried,omitempty"`
	Failures int            `json:"failures,omitempty"` // renewals failed in a row
	// Leads is set if the last renewal showed the leader key attached to the lease.
	Leads bool `json:"leads,omitempty"`
	// Void is a lease under this member's name that the store said is gone.
	Void events.LeaseID `json:"void,omitempty"`
	// Former are the leases of the previous run, if that was since the host booted. The leader key may still be attached
	// to one of them (S10).
	Former []events.LeaseID `json:"former,omitempty"`
	// Revoked is a lease whose revocation was requested, and may take effect at any time. No later run adopts it (S33).
	Revoked events.LeaseID `json:"revoked,omitempty"`
	// Inherited is set for a previous run's lease, until this run holds the leader key with a running primary. The journal
	// may lack that run's last requests, so it may have requested the revocation (S33).
	Inherited bool `json:"inherited,omitempty"`
	// GrantAfter holds back the next attempt to get a lease.
	GrantAfter events.Instant `json:"grant_after,omitempty"`
}

// Granted returns the lease that the store has granted after this one, for a request of that ttl.
func (l *Lease) Granted(r events.Result, ttl time.Duration) Lease {
	return Lease{ID: r.Lease, TTL: r.TTL, Trust: min(r.TTL, ttl), Asked: ttl, Sent: r.SentAt, Tried: r.SentAt, Void: l.Void}
}

// Renewed applies a confirmed renewal. ttl is that of the current settings.
func (l *Lease) Renewed(ev events.LeaseRenewed, ttl time.Duration) {
	l.Sent, l.TTL, l.Trust, l.Failures = ev.SentAt, ev.TTL, min(ev.TTL, ttl), 0
}

// Trusted returns how much of the ttl counts towards the local deadline.
func (l *Lease) Trusted() time.Duration { return cmp.Or(l.Trust, l.TTL) }

func (l *Lease) span() time.Duration { return events.Belief(l.Trusted()) }

// Half returns when half of the time to the local deadline has passed.
func (l *Lease) Half() events.Instant { return l.Sent.Add(l.span() / 2) }

// End returns until when the lease can be relied on, counted from before the last confirmed renewal was sent (S6). It is 0
// if none was confirmed.
func (l *Lease) End() events.Instant {
	switch {
	case l.ID == "" || l.Sent == 0:
		return 0
	case l.Next != nil && l.Moving: // the leader key may be attached to either lease
		return min(l.ownEnd(), l.Next.ownEnd())
	}
	return l.ownEnd()
}

func (l *Lease) ownEnd() events.Instant { return l.Sent.Add(l.span()) }

// Budget returns B: how long before the deadline the stop of the server begins (S2). Under the promises of failsafe mode
// alone, it follows from the ttl of the settings.
func (l *Lease) Budget(ttl time.Duration) time.Duration {
	if l.ID != "" {
		ttl = l.Trusted()
	}
	return events.StopBudget(ttl)
}

// RenewAt returns when the next renewal is due (S7). A lease that carries only the member key protects no writes. It is
// renewed half as often, which halves a replica's load on the store.
func (l *Lease) RenewAt(loopWait time.Duration, leads bool) events.Instant {
	every := l.span() / 4
	switch {
	case l.Failures > 0:
		return l.Tried.Add(l.span() / 16)
	case !leads:
		every *= 2
	}
	return l.Sent.Add(min(loopWait, every))
}

// All returns the leases to which the leader key may be attached.
func (l Lease) All() []events.LeaseID {
	ids := slices.Clone(l.Former)
	if l.ID != "" {
		ids = []events.LeaseID{l.ID}
	}
	if l.Next != nil {
		ids = append(ids, l.Next.ID)
	}
	return slices.DeleteFunc(ids, func(id events.LeaseID) bool { return id == l.Revoked })
}

// A lease keeps the ttl with which it was granted, so a changed ttl needs a new lease. So does a stopped primary that a
// previous run has left (S33). The leader moves its key to the new lease in one guarded transaction, and then revokes
// the old lease.
//
// A shorter ttl needs care. The keeper's deadline can't be moved back. Once the key is on the new lease, other members
// may lead when that lease ends, even if the agent dies in between. So the renewals of the old lease first count for
// less (Lease.Trust), and the key is moved only when the keeper's deadline lies within the new lease.

// Step is what a leader does next about its new lease.
type Step string

// The steps.
const (
	Move    Step = "move"    // the leader key to the new lease
	Read    Step = "read"    // whether an attempt has succeeded
	Rewrite Step = "rewrite" // the leader key, so that no attempt can arrive any more
	Drop    Step = "drop"    // the new lease
)

// Situation is what a leader knows while its key is not seen on the new lease.
type Situation struct {
	// Read is when the last answered read of the store was sent. KeeperUntil is the latest deadline that the keeper may have.
	Now, Read, KeeperUntil events.Instant
	// Seen is the version of the leader key in the last view. Held is the version that the leader knows it to have.
	Seen, Held events.Revision
}

// Replace returns the next step towards Next, which must exist.
func (l *Lease) Replace(s Situation) Step {
	// A move that arrived just before the new lease ends would lose the key with it (S33).
	late := s.KeeperUntil > l.Next.ownEnd() || s.Now >= l.Next.Half()
	switch {
	case l.Doubt != 0 && s.Read <= l.Doubt:
		return Read
	case late && l.Doubt != 0 && l.From == s.Seen:
		return Rewrite
	case late, l.Moving && l.From != s.Held: // or the move was cancelled by rewriting the key
		return Drop
	}
	return Move
}

// AdoptNext makes the new lease the current one. leads is set if the leader key is on it.
func (l *Lease) AdoptNext(leads bool) {
	next := *l.Next
	next.Void, next.Leads = l.Void, leads
	*l = next
}

// DropNext forgets the new lease, and asks for no other before that time.
func (l *Lease) DropNext(until events.Instant) {
	l.Next, l.Moving, l.From, l.Doubt, l.GrantAfter = nil, false, 0, 0, until
}
