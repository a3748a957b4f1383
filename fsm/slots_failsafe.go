package fsm

import (
	"slices"

	"github.com/pgregent/regent/events"
)

// Without the store, the positions of slots travel with failsafe mode's questions and answers. An outage of hours would
// otherwise fill every disk that has a slot which nobody reads.

// FailsafeSlots are positions that did not come through the store.
type FailsafeSlots struct {
	// Told are those of the primary From, on a standby.
	From events.NodeName      `json:"from,omitempty"`
	Told events.SlotPositions `json:"told,omitempty"`
	// Readers are the standbys' own, on the primary, by the names of their slots.
	Readers events.SlotPositions `json:"readers,omitempty"`
}

func positionOf(all events.SlotPositions, slot string) events.LSN {
	if i := slices.IndexFunc(all, func(at events.SlotAt) bool { return at.Name == slot }); i >= 0 {
		return all[i].LSN
	}
	return 0
}

// notePrimarySlots believes only a primary that this member has given its promise to.
func (s *State) notePrimarySlots(ev events.FailsafeAsked) {
	if s.refusesPromise(ev.From) != "" {
		return
	}
	s.Permanent.Failsafe = FailsafeSlots{}
	if ev.Slots != nil {
		s.Permanent.Failsafe = FailsafeSlots{From: ev.From, Told: *ev.Slots}
	}
}

func (s *State) noteStandbyPosition(ev events.FailsafeAnswered) {
	if ev.ID != s.Failsafe.Round.ID || ev.Position == 0 {
		return
	}
	slot := SlotName(ev.Member)
	others := slices.DeleteFunc(slices.Clone(s.Permanent.Failsafe.Readers), func(at events.SlotAt) bool { return at.Name == slot })
	s.Permanent.Failsafe = FailsafeSlots{Readers: append(others, events.SlotAt{Name: slot, LSN: ev.Position})}
}

// failsafeReader is where the member with that slot last said it was, while the promises carry the leadership; 0: unknown.
func (s *State) failsafeReader(slot string) events.LSN {
	if !s.vouched() {
		return 0
	}
	return positionOf(s.Permanent.Failsafe.Readers, slot)
}

// followFailsafeSlots advances a standby's slots to the primary's. The leader key may have expired meanwhile, so it is the history
// key that says whether positions mean the same on both. No slot is made or dropped.
func (e *effects) followFailsafeSlots() {
	f, promise := e.Permanent.Failsafe, e.Failsafe.Promise
	switch {
	case len(f.Told) == 0 || f.From != promise.To || e.Now >= promise.Until || e.otherLeads() && e.leader().Name != f.From:
		return
	case e.Phase != Following || !e.standbyUp() || !e.pg().Streaming || e.pg().Timeline != max(e.view().History.Timeline(), 1):
		return
	}
	var plan slotPlan
	for _, seen := range e.Slots {
		have, to := e.slot(seen.Name), min(positionOf(f.Told, seen.Name), e.pg().Replayed)
		if have == nil || have.Active || have.Synced || have.Position() == 0 {
			continue
		}
		if have.Type == events.SlotLogical && to > have.Confirmed || have.Type == events.SlotPhysical && laterSegment(to, have.RestartLSN) {
			plan.move(*have, to)
		}
	}
	if len(plan.advance) > 0 {
		e.slotJob(&e.Permanent.Advance, SyncSlots{Advance: plan.advance}, true)
	}
}
