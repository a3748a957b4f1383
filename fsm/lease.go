package fsm

import (
	"cmp"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/lease"
)

// changeTTL replaces a lease that has another ttl than the settings, or was a previous run's. It waits for a settled role, so that
// it does not interfere with a change of the leader.
func (e *effects) changeTTL() {
	if e.Lease.Next != nil {
		e.moveLease()
		return
	}
	if !e.leaseOutdated() || e.Now < e.Lease.GrantAfter || e.leader().Name == "" {
		return
	}
	leads := e.Phase == Leading || e.Phase == Relaying
	// Within one leadership the keeper never moves its deadline back. So a leader waits until no deadline rests on a longer ttl any
	// more.
	withinNewTTL := e.Lease.Trusted() <= e.Settings.TTL && e.Keeper.Latest() <= e.leaseDeadline()
	if e.Phase == Following || leads && withinNewTTL || e.mayReplaceInherited() {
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
	case l.Name == e.Self && l.Lease == e.Lease.Next.ID && !e.viewPredatesOwnWrite():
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
		e.Lease.Doubt = e.Now
		e.retryStoreNow()
		e.readStore()
	}
}

func absorbLease(e *effects) {
	switch ev := e.entry.Event.(type) {
	case events.LeaseAcquired:
		if e.completed(ev.ID, AcquireLeader{}.Kind()) {
			e.lockAcquired(ev.Revision)
		}
	case events.LeaseRenewed:
		absorbRenewal(e, ev)
	case events.RenewalFailed:
		if e.completed(ev.ID, RenewLease{}.Kind()) {
			e.Lease.Failures++
		}
	case events.LeaseLost:
		switch ev.Cause {
		case events.LossRefused:
			absorbLeaseGone(e, ev.Lease)
		case events.LossTaken:
			e.absorbDeposed(ev)
		case events.LossExpired:
			// The rules see the expiry by the clock. The event is only for the journal.
		}
	}
}

func absorbLeaseGone(e *effects, gone events.LeaseID) {
	e.forgetRenewal()
	if gone == e.Lease.ID {
		if !e.leadsOnPromises() {
			e.loseLock(events.LossRefused)
		}
		e.Lease = Lease{Void: gone}
		e.Publish.reset()
	} else {
		e.Lease.Void = gone
	}
	e.readStore()
}

// lateRenewalCounts reports whether a renewal counts although its action has timed out (S7). It must be the newest one, of the lease
// that would be renewed now.
func (s *State) lateRenewalCounts(ev events.LeaseRenewed) bool {
	current := ev.Lease == s.Lease.ID || s.lockOnFormerLease() && ev.Lease == s.leader().Lease
	return current && ev.Lease != s.Lease.Revoked && ev.SentAt > s.Lease.Sent
}

func absorbRenewal(e *effects, ev events.LeaseRenewed) {
	if !e.completed(ev.ID, RenewLease{}.Kind()) && !e.lateRenewalCounts(ev) {
		return
	}
	e.forgetReplacement() // a replaced store would not know the lease
	if ev.Lease != e.Lease.ID {
		// The lease of a former run, adopted from the leader key (S10).
		e.Lease = Lease{ID: ev.Lease, Asked: ev.TTL, Inherited: true}
	}
	if ev.SentAt < e.Lease.Sent {
		return
	}
	hasLock := slices.Contains(ev.Keys, "leader")
	// The lock is rightly missing if the renewal was sent before this member took it, or if it is being moved to the next lease.
	lacksLock := !hasLock && ev.SentAt >= e.Holder.Since && e.Lease.Next == nil
	if lacksLock && e.holdsLock() && e.leader().Locked() && !e.outlivedLease() {
		// Another member may have taken the lock, so this renewal must not move the lease deadline. The next view will tell.
		e.Lease.Failures++
		e.readStore()
		return
	}
	e.Lease.Renewed(ev, e.Settings.TTL)
	if !slices.Contains(ev.Keys, "members/"+string(e.Self)) && !e.InFlight(PublishMember{}) {
		e.Publish.forgetMember() // the key was deleted or overwritten
	}
	switch {
	case hasLock:
		e.noteLockOnLease(true)
		e.Failsafe.LeaseConfirmed()
	case lacksLock:
		e.noteLockOnLease(false)
	}
	e.reconcileLeadership()
	if hasLock && !e.holdsLock() {
		e.readStore()
	}
	if e.mayActAsLeader() {
		e.extendFence()
	}
}

// outcomeRevoke treats the lease as revoked, whatever the outcome's class.
func (e *effects) outcomeRevoke(ev events.ActionFinished) {
	switch {
	case e.Lease.ID == "" && e.Phase == Stopping:
		e.Lease.Void = e.leader().Lease // a previous run's lease is revoked only once
	case ev.Result.Lease == e.Lease.ID:
		e.Lease = Lease{}
		e.Holder.reset()
	}
}

// outcomeGrant stores the new lease, or revokes it if another one was adopted meanwhile.
func (e *effects) outcomeGrant(ev events.ActionFinished) {
	switch {
	case ev.Class != events.Done:
		e.Lease.GrantAfter = e.Now.Add(e.Settings.LoopWait / 4)
	case e.Lease.ID != "" && (!e.leaseOutdated() || e.Lease.Next != nil):
		e.order(RevokeLease{Lease: ev.Result.Lease})
	case e.Lease.ID != "":
		e.Lease.Next = new(e.Lease.Granted(ev.Result, e.Settings.TTL))
	default:
		e.Lease = e.Lease.Granted(ev.Result, e.Settings.TTL)
		e.Publish.reset()
	}
}

// lockOnFormerLease reports whether the leader key is attached to a previous run's lease. That lease is adopted before a new one
// is requested (S10).
func (s *State) lockOnFormerLease() bool {
	needsLease := s.Store.Known && s.Lease.ID == ""
	return needsLease && s.lockAwaitsRenewal() && s.lockLeaseIsOwn()
}

// lockLeaseIsOwn reports whether this host got the lease of the leader key, and not another host with the same name, such as a
// clone. The evidence is an armed keeper or the journal. After a switch from Patroni, or in maintenance mode, a server that runs
// as the leader is evidence too.
func (s *State) lockLeaseIsOwn() bool {
	l := s.leader()
	if s.Keeper.Armed || slices.Contains(s.Lease.Former, l.Lease) || l.Lease == s.Lease.ID {
		return true
	}
	m, ok := s.view().Member(s.Self)
	runsAsLeader := s.primaryUp() || s.inStandbyCluster() && s.standbyUp()
	leftByPatroni := ok && m.Regent == ""
	return runsAsLeader && (s.Settings.Pause || leftByPatroni)
}

// keepLease gets a lease, adopts that of a former run, and renews it in time.
func (e *effects) keepLease() {
	switch {
	case (e.Shutdown != "" || e.Phase == Stopping) && !e.holdsLock():
		// The lease is about to be revoked.
	case e.Unkillable():
		// Let the lease end, so that another member may lead.
	case e.lockOnFormerLease():
		if !e.InFlight(RenewLease{}) && e.Now >= e.renewAt() {
			e.renew(e.leader().Lease, e.Settings.TTL)
		}
	case e.Lease.ID == "" && e.lockAwaitsRenewal() && !e.Postgres.Known:
		// Whether the leader key's lease is this host's shows once PostgreSQL has been observed.
	case e.Lease.ID == "" && !e.storeWasRead():
		// The first view may be empty, or this node's own stale copy. Once this run has a lease of its own, it would no
		// longer adopt the leader key's.
	case e.Lease.ID == "":
		if e.Store.Known && e.Now >= e.Lease.GrantAfter {
			e.once(GrantLease{TTL: e.Settings.TTL})
		}
	case e.renewDue() && !e.InFlight(RenewLease{}):
		e.renew(e.Lease.ID, e.Lease.Trusted())
	}
}

// renewDue reports whether the lease should be renewed now. Besides the schedule, that is so when the leader key has
// come to name this member and needs confirming (S15). It is also so when this leader's key has vanished, perhaps with
// the lease.
func (s *State) renewDue() bool {
	l := s.leader()
	lockGained := s.lockAwaitsRenewal() && l.Lease == s.Lease.ID
	lockVanished := s.holdsLock() && s.lockFree()
	// Renew only once for each change of the key. A view and a renewal may contradict each other for a while, and the
	// regular schedule is enough then.
	untried := !s.viewPredatesOwnWrite() && s.Lease.Tried < s.Store.LeaderSince
	return (lockGained || lockVanished) && untried || s.Now >= s.renewAt()
}

func (e *effects) renew(id events.LeaseID, ttl time.Duration) {
	e.Lease.Tried = e.Now
	e.order(RenewLease{Lease: id, Timeout: events.Belief(ttl) / 8})
}

// renewAt is when the next renewal is due, of this run's lease or of a previous run's.
func (s *State) renewAt() events.Instant {
	switch {
	case s.Lease.ID != "":
		return s.Lease.RenewAt(s.Settings.LoopWait, s.holdsLock() || s.lockNamesSelf())
	case s.lockOnFormerLease() && s.Lease.Tried != 0:
		return s.Lease.Tried.Add(events.Belief(s.Settings.TTL) / 16)
	}
	return 0
}

// reviewInherited decides whether this run may keep the previous run's lease. That run may have asked for its revocation, but only
// after it had stopped its primary. So a running primary makes the lease trustworthy. It is also kept in maintenance mode, which
// guarantees nothing, and on a standby leader, which takes no writes.
func (s *State) reviewInherited() {
	if !s.holdsLock() {
		return
	}
	if s.primaryUp() || s.pauseConfirmed() || s.inStandbyCluster() {
		s.Lease.Inherited = false
	}
}

// noteLockOnLease records whether the leader key is attached to this member's lease.
func (s *State) noteLockOnLease(attached bool) { s.Lease.Leads = attached }

// revokeLease ends this run's lease. Without one, it ends the previous run's, which this run has not adopted yet.
func (e *effects) revokeLease() {
	e.Lease.Revoked = cmp.Or(e.Lease.ID, e.leader().Lease)
	e.once(RevokeLease{Lease: e.Lease.Revoked})
}
