package fsm

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
)

// This file finds the standby to which a stopped primary hands the leader lock, and says what would be lost without one.

// offerWait limits the search for a member with all WAL after an unplanned stop. The server is down, so no standby can
// receive any more.
const offerWait = 300 * time.Millisecond

// handoverTargets returns the members to which the leader key can be handed, the best first. Each must have all WAL
// anyway, so synchronous mode only affects the order. A member outside the sync key must be a Regent, unless this is a
// failover: a Patroni races for the key, and synchronous mode would bar it.
func (s *State) handoverTargets() []events.NodeName {
	d := s.Demote
	list := s.handover(d.Standbys).Candidates()
	for _, n := range s.handover(d.Standbys).Able() {
		if m := s.memberKey(n); s.situation().Outsider(n) && (m.HandOff != "" || d.Anyone) {
			list = append(list, n)
		}
	}
	return list
}

func dropFailed(list []events.NodeName, failed []events.NodeName) []events.NodeName {
	return slices.DeleteFunc(slices.Clone(list), func(n events.NodeName) bool { return slices.Contains(failed, n) })
}

// candidateLeft returns the next candidate to ask for its position: the best one that has not failed yet. It is empty
// once stop_wait is over.
func (s *State) candidateLeft() events.NodeName {
	d := s.Demote
	left := dropFailed(s.handoverTargets(), d.Failed)
	switch {
	case s.Now >= d.Until:
		return ""
	case d.To != "" && slices.Contains(left, d.To):
		return d.To
	case d.Asked == "" && len(left) > 0:
		return left[0]
	}
	return ""
}

// expectedLoss describes what a failover would lose now. It uses the best known position of any standby, which may have
// received more since.
func (s *State) expectedLoss() string {
	var nearest events.NodeName
	var at events.LSN
	for _, m := range s.view().Members {
		has := m.XLogLocation
		for _, st := range s.Demote.Standbys {
			if st.Name == m.Name {
				has = max(has, st.Flushed)
			}
		}
		if m.Name != s.Self && has > at && !s.handover(s.Demote.Standbys).Astray(m) {
			nearest, at = m.Name, has
		}
	}
	fate := "may be lost"
	if s.Demote.Planned {
		fate = "are on this member alone, and the others wait for it"
	}
	text := fmt.Sprintf("no candidate has received all WAL up to %s", s.Demote.End)
	switch {
	case len(s.Demote.Failed) == 0 && len(s.handoverTargets()) == 0 && at == 0:
		return fmt.Sprintf("no member can take over; only this member has the WAL up to %s", s.Demote.End)
	case at == 0:
		return text + ", and no standby's position is known"
	case at >= s.Demote.End:
		return fmt.Sprintf("%s in time; %s has it by now", text, nearest)
	default:
		return fmt.Sprintf("%s; the closest known is %s at %s: %d bytes of WAL %s", text, nearest, at, s.Demote.End-at, fate)
	}
}

// stopAllowsRelease reports whether the server has stopped far enough for the leader key to go (S1). After the shutdown checkpoint
// that is so once a candidate has all WAL, or the walsenders send no more, because the archiver may stay for as long as its
// command hangs. Until then a race would end their streams.
func (s *State) stopAllowsRelease() bool {
	sentAll := s.Demote.Shut && (s.Demote.To != "" || s.archiverHangs())
	return !s.doing(Stop{}) || s.Demote.Killed || sentAll
}

// moveKey hands the leader key to the candidate's lease. A Patroni can't take it that way, so for a Patroni the key is
// released instead (S15), which takes longer.
func (e *effects) moveKey() {
	m, ok := e.view().Member(e.Demote.To)
	if !ok || m.HandOff == "" {
		e.release()
		return
	}
	e.orderRelease(HandOver{
		To: m.Name, ToLease: m.HandOff, Lease: e.Lease.ID, Version: e.keyVersion(), Optime: e.Demote.End, Config: e.view().Config.Stored(),
	})
}
