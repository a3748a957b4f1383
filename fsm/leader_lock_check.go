package fsm

import (
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
)

// A backup of the store brings its leader key back, on a lease that the member may still renew. To that member it looks
// like a hand-over. So a key that this member did not just take counts only if nobody knows of a later term (S29). A
// member that has been in touch with the store knows that itself. One that has lost the key or was restarted since may
// have missed a leader, and asks the others once.

// LockCheck is the state of the question to the other members whether one of them has led since.
type LockCheck struct {
	// Lost is the version of the leader key that this member last held and lost.
	Lost events.Revision `json:"lost,omitempty"`
	// Version is that of the key for which they were asked. Probe is zero once all have answered or timed out.
	Version events.Revision `json:"version,omitempty"`
	Probe   events.ActionID `json:"probe,omitzero"`
	// Later is a member that remembers a later term than the store has.
	Later events.NodeName `json:"later,omitempty"`
}

// foundLock reports whether the leader key is on this member's lease, and this member has not made use of that yet.
func (s *State) foundLock() bool {
	if !s.storeWasRead() || s.viewPredatesOwnWrite() {
		return false // the view may show a key that is gone, or that this member has released since
	}
	confirmed := s.leader().Lease == s.Lease.ID && s.Lease.Leads // by the last renewal (S8)
	return s.lockAwaitsRenewal() && confirmed
}

// lockOutdated returns why a leader key that this member has found on its lease comes from a backup of the store, or "".
func (s *State) lockOutdated() string {
	const from = "the leader lock comes from a backup of the DCS: "
	switch {
	case !s.foundLock():
		return ""
	case s.knowsMoreThanStore():
		return from + "this member remembers a later term"
	case s.Check.Version == s.leader().Version && s.Check.Later != "":
		return from + string(s.Check.Later) + " remembers a later term"
	default:
		return ""
	}
}

// lockUnchecked reports whether a leader key that this member has found on its lease may be a backup's, and the other members have
// yet to say whether one of them has led since.
func (s *State) lockUnchecked() bool {
	if !s.foundLock() {
		return false
	}
	version := s.leader().Version
	mayHaveMissedLeader := s.Lease.Inherited || version <= s.Check.Lost // it was restarted, or has lost this key before
	answered := s.Check.Version == version && s.Check.Probe.Zero()
	return mayHaveMissedLeader && !answered && len(s.Peers()) > 0
}

// lockVerdict says whether this member may use a leader key that it has found on its lease. Two checks are left to later rules: a
// running primary is checked when it is adopted, and replaced data just before it would be made writable.
func (s *State) lockVerdict() (succession.Verdict, string) {
	switch {
	case s.Keeper.Armed || s.primaryUp():
		return succession.Admit, ""
	case !s.Postgres.Known:
		return succession.Wait, "PostgreSQL has not been observed yet"
	}
	if verdict, why := s.mayLead(s.wayToServe()); verdict != succession.Refuse {
		return verdict, why
	}
	return succession.Admit, ""
}

// checkLock asks the other members about a leader key that this member has found on its lease, or releases it.
func (e *effects) checkLock() {
	if !e.foundLock() || e.stepsDown() {
		return
	}
	switch verdict, _ := e.lockVerdict(); {
	case verdict == succession.Release:
		e.orderRelease(ReleaseLeader{Lease: e.Lease.ID, Version: e.leader().Version})
	case verdict == succession.Wait && e.Postgres.Known && e.Check.Version != e.leader().Version:
		probe := e.order(ProbePeers{Peers: addresses(e.Peers()), Timeout: e.forDistance(probeTimeout)})
		e.Check = LockCheck{Lost: e.Check.Lost, Version: e.leader().Version, Probe: probe}
	}
}

func (s *State) absorbLockAnswer(ev events.PeerObserved) {
	if ev.ID == s.Check.Probe && !ev.ID.Zero() && s.situation().KnowsLater(ev.Peer, s.StoreEpoch()) {
		s.Check.Later = ev.Peer.Name
	}
}

func (s *State) outcomeLockCheck(ev events.ActionFinished) {
	if ev.ID == s.Check.Probe {
		s.Check.Probe = events.ActionID{}
	}
}

// noteLostVersion remembers the leader key that this member is losing. If that key comes back, a backup of the store has brought it.
func (s *State) noteLostVersion() { s.Check = LockCheck{Lost: s.keyVersion()} }
