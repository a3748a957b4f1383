package fsm

import (
	"cmp"

	"github.com/pgregent/regent/events"
)

// A release or a hand-over whose answer was lost may arrive at any later time, and would take the leader key from under a primary
// whose keeper knows nothing of it. So both are guarded by the key's version, and nobody leads under a version that he has sent away (S33).

// RetakeLeader writes the leader key again as it is, which gives it another version.
type RetakeLeader struct {
	Lease   events.LeaseID  `json:"lease"`
	Version events.Revision `json:"version"`
}

// Kind implements Action.
func (RetakeLeader) Kind() string   { return "retake-leader" }
func (RetakeLeader) traits() traits { return traits{laneFree, anybody, callsStore} }

// keyVersion is that of the leader key which this member holds.
func (s *State) keyVersion() events.Revision {
	if s.Store.View.Revision < s.Store.Floor {
		return s.Holder.Revision
	}
	return cmp.Or(s.Store.View.Leader.Version, s.Holder.Revision)
}

// given: the key may yet go, by a request of this member's. One that is still giving it up makes nothing writable anyway.
func (s *State) given() bool {
	return s.Store.Given != 0 && s.holds() && s.Store.Given == s.keyVersion() && s.Phase != Demoting && s.Phase != Stopping
}

// releaseKey frees the leader key; end and final say where the WAL ends, if that is known.
func (e *effects) releaseKey(end events.LSN, final *events.FinalPosition) {
	if e.unrevoked() { // the deposed leader would take it back (S32)
		return
	}
	e.sendAway(ReleaseLeader{Lease: e.Lease.ID, Version: e.keyVersion(), Optime: end, Final: final})
}

func (e *effects) sendAway(a Action) {
	before := len(e.out)
	if e.once(a); len(e.out) > before {
		e.Store.Given = e.keyVersion()
	}
}

// keepKey makes what may be on its way miss the key, once no rule gives that up any more.
func (e *effects) keepKey() {
	if e.given() && !e.InFlight(ReleaseLeader{}) && !e.InFlight(HandOver{}) && e.leader().Locked() {
		e.retake(e.Store.Given)
	}
}

// retake is followed by a read, which tells how it went.
func (e *effects) retake(version events.Revision) {
	if !e.InFlight(RefreshView{}) {
		e.once(RetakeLeader{Lease: e.Lease.ID, Version: version})
	}
}
