package fsm

import (
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
)

// holdsLock reports whether the leader key is this member's, by the store's last answer. That alone does not allow it to
// act as the leader: see mayActAsLeader.
func (s *State) holdsLock() bool { return s.Holder.Revision != 0 }

// mayActAsLeader reports whether this member holds the leader key, and can rely on that now.
func (s *State) mayActAsLeader() bool {
	return s.holdsLock() && s.Now.Before(s.fenceAt()) && !s.lockAtRisk()
}

func (s *State) gainLock(rev events.Revision) {
	if s.Holder.Revision == rev {
		return
	}
	if !s.holdsLock() {
		s.Failsafe.Reset(rev)
		s.inheritSlots()
	}
	s.Holder = Holder{Revision: rev, Since: s.Now}
	s.discardViewsBefore(rev)
}

func (s *State) loseLock(cause events.LossCause) {
	s.noteLockOnLease(false)
	if s.holdsLock() {
		s.noteLostVersion()
		s.Holder = Holder{Lost: cause}
		s.Failsafe.Reset(0)
	}
}

// reset records that this member has released the leader key itself.
func (h *Holder) reset() { *h = Holder{} }

func (h *Holder) noteOutage(length time.Duration) { h.Outage = length }

// reconcileLeadership updates Holder from the last view and the last renewal. A leader key that names this member makes
// it the leader only after a renewal has confirmed, linearizably, that the key is attached to its lease (S8, S15).
func (s *State) reconcileLeadership() {
	l := s.leader()
	taken, _ := s.syncKeyOfOtherLeader()
	// While the lease is being replaced, the key may rightly be on the next one.
	onOtherLease := l.Name == s.Self && l.Lease != s.Lease.ID && s.Lease.Next == nil
	switch {
	case !s.Store.Known || s.viewPredatesOwnWrite(): // the view is older than this member's own write
	case s.foundLock():
		s.useLock()
	case s.holdsLock() && l.Locked() && l.Name != s.Self:
		s.loseLock(events.LossTaken)
	case s.holdsLock() && !l.Locked() && taken: // deleted by hand, and another member has led since
		s.loseLock(events.LossRefused)
	case s.lockWithoutLease(): // it is deleted and taken back, and until then the lease deadline does not move
	case s.holdsLock() && onOtherLease && !s.outlivedLease():
		s.loseLock(events.LossRefused)
	}
}

// useLock makes this member the leader if the leader key is on its lease, unless that key may come from a backup of the store.
func (s *State) useLock() {
	if !s.foundLock() || s.migrationUnclaimed() {
		return
	}
	if verdict, _ := s.lockVerdict(); verdict != succession.Admit {
		return
	}
	s.gainLock(s.leader().Version)
	s.suspectFormerRelease()
}

// outlivedLease reports whether the view shows the leader key on a lease that is known to be gone, while this member
// still leads by the promises of failsafe mode. The key is then gone as well, and will be taken back (S12).
func (s *State) outlivedLease() bool {
	l := s.leader()
	return s.leadsOnPromises() && l.Name == s.Self && l.Lease == s.Lease.Void
}

// lockAwaitsRenewal reports whether the leader key names this member under a lease that may
// still exist, and that remains to be confirmed by a renewal.
func (s *State) lockAwaitsRenewal() bool {
	l := s.leader()
	leaseMayExist := l.Lease != "" && l.Lease != s.Lease.Void
	return l.Name == s.Self && leaseMayExist && !s.holdsLock()
}

// lockUnconfirmed reports whether the leader key names this member, and the agent is still finding out whether that
// holds. Nothing is decided on such a view.
func (s *State) lockUnconfirmed() (bool, string) {
	l := s.leader()
	switch {
	case s.lockAtRisk() && s.lockAwaitsRewrite():
		return true, "this member holds the leader lock, but an earlier request to release it may still arrive; rewriting the lock first"
	case s.rereadsAfterResume():
		return true, "maintenance mode has just ended, and a call to the DCS has failed; reading the leader lock again"
	case l.Name != s.Self || s.holdsLock():
		return false, "the leader lock does not name this member, or is already confirmed"
	case s.primaryAdoptable():
		return true, "the leader lock names this member; confirming its lease while the keeper's deadline is still valid"
	case s.storeDown():
		return false, "the DCS does not answer, so the leader lock can't be confirmed"
	case s.viewPredatesOwnWrite():
		return true, "the leader lock was released; reading who holds it now"
	case s.lockWithoutLease():
		return true, "the leader lock names this member, but has no lease; deleting it"
	case s.lockAwaitsRenewal() && !s.lockLeaseIsOwn():
		return true, "the leader lock names this member under a lease that this agent never had: another host may have the same name; " +
			"waiting for the end of that lease"
	case s.lockAwaitsRenewal():
		if verdict, why := s.lockVerdict(); s.foundLock() && verdict != succession.Admit {
			return true, "the leader lock names this member; " + why
		}
		return true, "the leader lock names this member; confirming its lease"
	case s.InFlight(RefreshView{}):
		return true, "the leader lock has expired with its lease; reading who leads now"
	default:
		return false, "the lease of the leader lock has expired"
	}
}

// lockAwaitsRewrite reports whether a leader key that is at risk is worth waiting for, until it is rewritten (S33).
func (s *State) lockAwaitsRewrite() bool {
	if s.InFlight(ReleaseLeader{}) || dataDirEmpty(s) { // a member without data releases the key
		return false
	}
	return !s.storeDown() || s.primaryAdoptable()
}

// primaryAdoptable reports whether a restarted agent has found the primary that its previous run armed. Until the keeper's
// deadline there is time to confirm the lease and rewrite the leader key, even if calls to the store fail (S10).
func (s *State) primaryAdoptable() bool {
	beforeDeadline := s.Keeper.Armed && s.Now < s.Keeper.Sent
	if s.Phase != Joining || !beforeDeadline {
		return false
	}
	return s.lockAwaitsRenewal() || s.lockAtRisk()
}

func (e *effects) rereadLock() {
	if e.viewPredatesOwnWrite() || e.rereadsAfterResume() && e.Now >= e.Store.RetryAt {
		e.readStore()
	}
}

// mustHold returns the rules that stop the server when the leader lock is lost, or can no longer be relied on. applies says in
// which states of the phase the lock is needed.
func mustHold(applies func(s *State) bool) []rule {
	return []rule{
		{
			id: "leadership-lost", trigger: LeadershipLost,
			when: func(s *State) (bool, string) {
				switch {
				case !applies(s):
					return false, "the lease isn't needed yet"
				case s.holdsLock():
					return false, "this member holds the leader lock"
				case s.Holder.Lost == "":
					return true, "this member does not hold the leader lock"
				case s.Holder.Lost == events.LossTaken && !s.otherLeads():
					return true, "another member says that it has taken the leader lock"
				case s.Holder.Lost == events.LossTaken:
					return true, "another member holds the leader lock: " + s.leaderName()
				default:
					return true, "the DCS says that this member has lost its lease (" + string(s.Holder.Lost) + ")"
				}
			},
			do: func(e *effects) {
				e.beginDemotion(DemoteWork{Why: "leadership lost: " + orNone(string(e.Holder.Lost)), Mode: "immediate"})
			},
			status: func(s *State) string {
				if s.Holder.Lost == events.LossTaken {
					return "demoting self because I do not have the lock and I was a leader"
				}
				return "demoted self because failed to update leader lock in DCS"
			},
		},
		{
			id: "belief-ending", trigger: BeliefEnding,
			when: func(s *State) (bool, string) {
				if !applies(s) || s.mayActAsLeader() {
					return false, "the local lease deadline is not near"
				}
				if s.Now.Before(s.fenceAt()) {
					return !s.pauseConfirmed(), "the leader lock was being released in maintenance mode, and may be lost at any time"
				}
				return true, s.whyLeaseUnconfirmed()
			},
			do: func(e *effects) {
				mode := "fast"
				if e.Now >= e.leaseDeadline() {
					mode = "immediate" // a freeze has used up the stop budget (S24)
				}
				e.beginDemotion(DemoteWork{Why: "the DCS did not confirm the lease in time", Mode: mode, Offer: true})
			},
			status: says("demoted self because DCS is not accessible and I was a leader"),
		},
		standByRule(applies),
	}
}

// acquire takes the leader key, if this member may lead (S61). The write is guarded by the keys that made it eligible.
// The guard on the config key stops a member that has not yet heard of a migration (M1) or of synchronous mode. For the
// latter, a member that considers the mode off uses the version of its current settings.
func (e *effects) acquire() {
	if !e.mayLeadBy(e.wayToLock()) {
		return
	}
	config := e.view().Config.Stored()
	if e.view().Sync.Leader != "" && !e.Settings.Sync {
		config = e.Settings.ConfigVersion
	}
	a := AcquireLeader{Lease: e.Lease.ID, Sync: e.view().Sync.Version, Config: config, Failsafe: e.view().Failsafe.Version}
	if st := e.view().Status; st.Final != nil {
		a.Optime = st.Optime
	}
	e.once(a)
}

// lockAcquired records that a write of this member has attached the leader key to its lease.
func (e *effects) lockAcquired(rev events.Revision) {
	e.gainLock(rev)
	e.Failsafe.LeaseConfirmed()
	e.noteLockOnLease(true)
	e.readStore()
}

// outcomeAcquire handles an attempt to take the leader key that failed, or whose outcome is unknown.
func (e *effects) outcomeAcquire(ev events.ActionFinished) {
	if ev.Class != events.Done {
		e.retryStoreNow()
		e.readStore()
	}
	if ev.Class == events.Unknown {
		e.Failsafe.MayAcquireUntil(e.Now.Add(e.Settings.TTL))
	}
	if e.Phase == Bootstrapping && ev.Class != events.Done {
		// The cause of a refusal may be an earlier attempt with an unknown outcome.
		e.Boots.readBeforeRetry(e.Now)
	}
	if e.Phase == Racing {
		e.Race.wait("could not take the leader lock: "+ev.Why, e.Now.Add(raceRetry))
	}
}

// Holder says since which revision this member holds the leader key. Revision is 0 if it doesn't.
type Holder struct {
	Revision events.Revision `json:"revision,omitempty"`
	Since    events.Instant  `json:"since,omitempty"`
	// Outage is how long clients could not write during the change to this leader.
	Outage time.Duration `json:"outage,omitempty"`
	// Lost tells why the leadership ended last.
	Lost events.LossCause `json:"lost,omitempty"`
}

// fromTheStart is the argument of mustHold or claimRule for a phase in which the rule applies at all times.
func fromTheStart(*State) bool { return true }

// keyMissingRule takes the leader key back when it has gone and no other member leads: it was deleted,
// or promises carried the leadership beyond the end of its lease (S12).
func keyMissingRule() rule {
	return rule{id: "key-missing", when: (*State).keyMissing, do: (*effects).takeBack}
}

func (s *State) keyMissing() (bool, string) {
	if !s.holdsLock() || !s.lockFree() || s.viewPredatesOwnWrite() {
		return false, "the leader lock exists"
	}
	if verdict, why := s.mayLead(succession.Keeping); verdict == succession.Refuse {
		return false, "the leader lock is not taken back: " + why
	}
	if s.Lease.ID == "" {
		return true, "the leader lock has expired with its lease, and no other member leads; waiting for a new lease"
	}
	return true, "the leader lock is gone, and no other member leads; taking it back"
}

func (e *effects) takeBack() {
	if e.Lease.ID != "" && !e.InFlight(RefreshView{}) { // a refused attempt is followed by a read
		e.acquire()
	}
}

func (s *State) worksAsPrimary() bool {
	return s.Phase == Leading && s.mayActAsLeader() && s.primaryUp()
}
