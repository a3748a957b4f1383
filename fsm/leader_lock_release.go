package fsm

import (
	"cmp"

	"github.com/pgregent/regent/events"
)

// A release or a hand-over whose answer was lost may reach the store at any later time. It would take the leader key
// from a primary whose keeper does not know. So both are guarded by the key's version, and a member never leads under a
// version that it has tried to release (S33).
//
// A new run can't know for certain what the previous run has sent. A leader releases key and lease only after its
// server has stopped. So a stopped server is made writable only after the key has moved to a lease of the new run.
// Under a running server the previous run may have been moving the key to a lease with another ttl. So the version that
// a new run finds always counts as released.

// RetakeLeader rewrites the leader key unchanged, which gives it a new version.
type RetakeLeader struct {
	Lease   events.LeaseID  `json:"lease"`
	Version events.Revision `json:"version"`
}

func (RetakeLeader) Kind() string   { return "retake-leader" }
func (RetakeLeader) traits() traits { return traits{laneFree, anyMember, callsStore} }

func (s *State) keyVersion() events.Revision {
	if s.viewPredatesOwnWrite() {
		return s.Holder.Revision
	}
	return cmp.Or(s.Store.View.Leader.Version, s.Holder.Revision)
}

// lockAtRisk reports whether an earlier request of this member may still remove the leader key. It is false while the
// member is releasing the key anyway, since it makes nothing writable then.
func (s *State) lockAtRisk() bool { return s.releasePending() || s.onInheritedLease() }

func (s *State) releasePending() bool {
	return s.Store.Given != 0 && s.Store.Given == s.keyVersion() && s.keepsLock()
}

// onInheritedLease reports whether the leader key must first move from a previous run's lease to a new one. It is false
// while the keeper is armed: the server may be a primary that has not been observed yet, and its deadline has to be
// extended.
func (s *State) onInheritedLease() bool { return s.Lease.Inherited && s.keepsLock() && !s.Keeper.Armed }

func (s *State) keepsLock() bool { return s.holdsLock() && !s.stepsDown() }

// releaseKey releases the leader key. end and final say where the WAL ends, if that is known.
func (e *effects) releaseKey(end events.LSN, final *events.FinalPosition) {
	if e.deposedLeaseMayLive() { // the deposed leader would take it back (S32)
		return
	}
	if handed := e.handedFinal(); end == 0 && handed != nil {
		end, final = handed.End, handed
	}
	e.orderRelease(ReleaseLeader{Lease: e.Lease.ID, Version: e.keyVersion(), Optime: end, Final: final})
}

func (e *effects) orderRelease(a Action) {
	if e.once(a) {
		e.Store.Given = e.keyVersion()
	}
}

// keepUnreleasedLock rewrites a leader key that this member had tried to release, and now keeps. The new version makes the release
// fail, should it still arrive.
func (e *effects) keepUnreleasedLock() {
	if e.Store.Given != 0 && e.keepsLock() && e.keyVersion() > e.Store.Given {
		e.Store.Given = 0
		if e.mayActAsLeader() {
			e.extendFence() // the last renewal could not extend it
		}
	}
	switch {
	case !e.releasePending():
	case e.onInheritedLease(): // the move to a lease of this run gives the key a new version anyway
	case e.InFlight(ReleaseLeader{}) || e.InFlight(HandOver{}): // the outcome is still to come
	case e.leader().Locked():
		e.retake(e.Store.Given)
	}
}

// retake rewrites the leader key. Its outcome prompts a read, which shows the result.
func (e *effects) retake(version events.Revision) {
	if !e.InFlight(RefreshView{}) {
		e.once(RetakeLeader{Lease: e.Lease.ID, Version: version})
	}
}

// ClearLeader deletes a leader key that has no lease, if it is still at Version.
type ClearLeader struct {
	Version events.Revision `json:"version"`
}

func (ClearLeader) Kind() string   { return "clear-leader" }
func (ClearLeader) traits() traits { return traits{laneFree, anyMember, maintainsKey} }

// lockWithoutLease reports whether the leader key names this member, and has no lease. It was copied from another store or written
// by hand, and would never expire.
func (s *State) lockWithoutLease() bool {
	l := s.leader()
	return l.Name == s.Self && l.Lease == "" && s.storeWasRead()
}

// clearUnleased deletes such a key, which grants nothing. The free lock is then taken with all the usual checks. Other members
// leave the key alone, because the member that it names may still lead in the store from which it was copied.
func (e *effects) clearUnleased() {
	// A member with another cluster's data may only have the leader's name, and must not delete its lock.
	ownCluster := e.Postgres.Known && !e.dataOfOtherCluster()
	if e.lockWithoutLease() && ownCluster && e.Lease.ID != "" {
		e.once(ClearLeader{Version: e.leader().Version})
	}
}

// lockReleased records that the leader key is no longer this member's, and that older views are stale.
func (e *effects) lockReleased(ev events.ActionFinished) {
	e.noteLockOnLease(false)
	e.Holder.reset()
	if ev.Class == events.Done {
		e.Store.Given = 0
	}
	e.discardViewsBefore(ev.Result.Revision)
	e.enterDemoteStage(demoteDone)
	e.readStore()
}

// suspectFormerRelease treats a leader key on the previous run's lease as one that this member has tried to release.
func (s *State) suspectFormerRelease() {
	if s.Lease.Inherited {
		s.Store.Given = s.leader().Version
	}
}
