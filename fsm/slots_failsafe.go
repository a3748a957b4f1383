package fsm

import (
	"slices"

	"github.com/pgregent/regent/events"
)

// While the store is unreachable, the requests and answers of failsafe mode carry the positions of slots. Otherwise an
// outage of hours would fill every disk that has a slot without a reader.

// FailsafeSlots are positions that did not come through the store.
type FailsafeSlots struct {
	// Told, on a standby, are the slot positions of the primary From.
	From events.NodeName      `json:"from,omitempty"`
	Told events.SlotPositions `json:"told,omitempty"`
	// Readers, on the primary, are the standbys' own positions, by the names of their slots.
	Readers events.SlotPositions `json:"readers,omitempty"`
}

// notePrimarySlots records a primary's slot positions, but only if this member gives it a promise.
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

// followFailsafeSlots advances a standby's slots to the primary's positions. The leader key may have expired by now, so
// the history key decides whether both are on the same timeline. No slot is created or dropped.
func (e *effects) followFailsafeSlots() {
	f, promise := e.Permanent.Failsafe, e.Failsafe.Promise
	switch {
	case len(f.Told) == 0 || f.From != promise.To || e.Now >= promise.Until || e.otherLeads() && e.leader().Name != f.From:
		return
	case e.Phase != Following || !e.standbyUp() || !e.pg().Streaming || e.pg().Timeline != max(e.view().History.Timeline(), 1):
		return
	}
	if advance := e.slotSituation().Follow(f.Told); len(advance) > 0 {
		e.slotJob(&e.Permanent.Advance, SyncSlots{Advance: advance}, true)
	}
}
