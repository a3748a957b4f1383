package fsm

import (
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/lease"
)

// changeTTL gets a lease of the new ttl, when nothing else is going on.
func (e *effects) changeTTL() {
	if e.Lease.Next != nil {
		e.moveLease()
		return
	}
	if !e.leaseOutdated() || e.Now < e.Lease.GrantAfter || e.leader().Name == "" {
		return
	}
	leads := e.Phase == Leading || e.Phase == Relaying
	// The keeper never moves its deadline back. So a leader waits until no deadline rests on a longer ttl any more.
	withinNewTTL := e.Lease.Trusted() <= e.Settings.TTL && e.Keeper.Latest() <= e.leaseDeadline()
	calm := e.Phase == Following || leads && withinNewTTL
	if calm || e.mayReplaceInherited() {
		e.once(GrantLease{TTL: e.Settings.TTL})
	}
}

func (s *State) leaseOutdated() bool { return s.Lease.Asked != s.Settings.TTL || s.onInheritedLease() }

// mayReplaceInherited reports whether an inherited lease can be replaced now. That is so as soon as it is known that no
// primary runs under it, unless the leader key is about to be released.
func (s *State) mayReplaceInherited() bool {
	return s.onInheritedLease() && s.Phase != Init && !dataDirEmpty(s)
}

func (e *effects) moveLease() {
	l := e.leader()
	at := lease.Situation{Now: e.Now, Read: e.Store.Read, KeeperUntil: e.Keeper.Latest(), Seen: l.Version, Held: e.keyVersion()}
	switch step := e.Lease.Replace(at); {
	case l.Name == e.Self && l.Lease == e.Lease.Next.ID && e.Store.View.Revision >= e.Store.Floor:
		e.adoptNext(l.Version)
	case e.InFlight(AcquireLeader{}), e.InFlight(SeizeLeader{}): // the key is being attached to the old lease
	case !e.holdsLock() && l.Name != e.Self:
		e.adoptNext(0)
	case e.InFlight(HandOver{}):
	case step == lease.Read:
		e.readStore()
	case step == lease.Rewrite:
		e.retake(l.Version)
	case step == lease.Drop:
		e.dropNext()
	case e.mayActAsLeader() && (e.Phase == Leading || e.Phase == Relaying):
		e.moveToNext(e.position())
	case e.mayReplaceInherited():
		e.moveToNext(e.view().Status.Optime) // a stopped server reports no position
	}
}

func (e *effects) moveToNext(optime events.LSN) {
	e.Lease.Moving, e.Lease.From = true, e.keyVersion()
	e.once(HandOver{
		To: e.Self, ToLease: e.Lease.Next.ID, Lease: e.Lease.ID, Version: e.Lease.From, Optime: optime, Config: e.view().Config.Stored(),
	})
}

// adoptNext makes the new lease the current one. rev is the version of the leader key on that lease, or 0 if this
// member doesn't hold the key.
func (e *effects) adoptNext(rev events.Revision) {
	old := e.Lease.ID
	e.Lease.AdoptNext(rev != 0)
	e.forgetRenewal() // its answer would bring the old lease back
	if rev != 0 {
		e.gainLock(rev)
		e.extendFence()
	}
	e.Publish.reset()
	e.order(RevokeLease{Lease: old})
}

// dropNext discards the new lease, when no move of the leader key can arrive any more. The lease is forgotten at once,
// because the revocation may take effect at any time, whatever its outcome.
func (e *effects) dropNext() {
	e.order(RevokeLease{Lease: e.Lease.Next.ID})
	e.Lease.DropNext(e.Now.Add(e.Settings.LoopWait))
}

// outcomeLeaseMove handles the outcome of moving the leader key to the new lease. After an unknown outcome the store is
// read, and moveLease continues from there. Until then the new lease must not be revoked, because the key may be on it.
// The same holds for a refusal that follows an unknown outcome, since the earlier attempt may have caused it.
func (e *effects) outcomeLeaseMove(ev events.ActionFinished) {
	if e.Lease.Next == nil {
		return
	}
	switch {
	case ev.Class == events.Done:
		e.adoptNext(ev.Result.Revision)
	case ev.Class == events.Refused && e.Lease.Doubt == 0:
		e.dropNext()
	case ev.Class == events.Unavailable:
		e.readStore()
	default:
		e.Lease.Doubt, e.Store.RetryAt = e.Now, 0
		e.readStore()
	}
}
