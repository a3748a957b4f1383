package fsm

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/slots"
)

// The primary records in the status key which consumers have missed changes.

// SlotLosses are the losses that no operator has acknowledged yet.
func (s *State) SlotLosses() []events.SlotLoss {
	all := slices.Clone(s.view().Status.SlotLosses)
	for _, loss := range s.Permanent.Unrecorded {
		if !covers(all, loss) {
			all = append(slices.DeleteFunc(all, func(unsure events.SlotLoss) bool { return unsure.Name == loss.Name }), loss)
		}
	}
	return all
}

// covers reports whether the list has a loss of that slot that is at least as certain.
func covers(all []events.SlotLoss, loss events.SlotLoss) bool {
	return slices.ContainsFunc(all, func(l events.SlotLoss) bool { return l.Name == loss.Name && (!l.Unsure || loss.Unsure) })
}

func (s *State) addLoss(loss events.SlotLoss) {
	i := slices.IndexFunc(s.Settings.Slots, func(p events.PermanentSlot) bool { return p.Name == loss.Name })
	if i < 0 {
		return
	}
	if local := s.slotSituation(); !s.Settings.Slots[i].Logical() {
		if local.OfMember(loss.Name) || !local.Gap(loss.Name) { // a member that lacks WAL says so itself
			return
		}
		loss.Physical, loss.Unsure = true, true
	}
	if !covers(s.SlotLosses(), loss) {
		loss.At = time.Unix(0, s.Wall).UTC().Format(time.RFC3339)
		s.Permanent.Unrecorded = append(slices.Clone(s.Permanent.Unrecorded), loss)
		s.Publish.hurryStatus()
	}
}

// recordLosses writes the losses among the notes to the status key, and reports whether any is not there yet. A former
// leader forgets the losses that it could not record. Its successor notices a missing slot by itself, but not WAL that
// was lost before it took over.
func (e *effects) recordLosses() bool {
	w := &e.Permanent
	w.Unrecorded = slices.DeleteFunc(slices.Clone(w.Unrecorded), func(l events.SlotLoss) bool {
		return !e.holds() || covers(e.view().Status.SlotLosses, l)
	})
	for _, n := range w.Notes {
		if n.Kind == slots.Recreated || n.Kind == slots.Ahead {
			e.addLoss(events.SlotLoss{Name: n.Slot, Why: n.Why})
		}
	}
	if len(w.Unrecorded) > 0 && e.primaryUp() {
		e.keepStatus()
	}
	return len(w.Unrecorded) > 0
}

// noteAhead records the consumers that had read beyond the position at which this leader was promoted. Only the history
// key has that position, since the last observation of the standby may have been a loop_wait old.
func (s *State) noteAhead() {
	h := s.view().History
	if !s.primaryUp() || len(h.Lines) == 0 || h.Timeline() != s.pg().Timeline {
		return
	}
	for _, at := range s.Permanent.Inherited {
		if fork := h.Lines[len(h.Lines)-1].LSN; at.LSN > fork {
			s.noteSlot(slots.Ahead, at.Name, fmt.Sprintf("its consumer had confirmed %s, and %s took over at %s", at.LSN, s.Self, fork))
		}
	}
	s.Permanent.Inherited = nil
}

// GaveUp is what a member's key last said about diverged WAL that the member has discarded.
type GaveUp struct {
	Member events.NodeName `json:"member"`
	What   string          `json:"what,omitempty"`
}

// noteDivergedWAL records a possible loss when a member is seen to discard diverged WAL. A primary that was cut off
// could not publish how far its consumers had read. So any of them may have read that WAL, unless
// synchronized_standby_slots held them back. What a member reports when it is first seen is old news, and is ignored.
func (s *State) noteDivergedWAL(members []events.Member) {
	w := &s.Permanent
	for _, m := range members {
		i := slices.IndexFunc(w.GaveUp, func(g GaveUp) bool { return g.Member == m.Name })
		if i < 0 {
			w.GaveUp = append(slices.Clone(w.GaveUp), GaveUp{m.Name, m.GivenUp})
		}
		if i < 0 || m.GivenUp == "" || m.GivenUp == w.GaveUp[i].What {
			continue
		}
		w.GaveUp = slices.Clone(w.GaveUp)
		w.GaveUp[i].What = m.GivenUp
		for _, p := range s.slotSituation().Permanent() {
			have := s.slotSituation().Slot(p.Name)
			if held := have != nil && have.Failover && s.holdsConsumers() && s.Settings.Sync; s.holds() && !held && p.Logical() {
				why := fmt.Sprintf("it may have read the diverged WAL that %s discarded when it rejoined", m.Name)
				s.addLoss(events.SlotLoss{Name: p.Name, Why: why, Unsure: true})
			}
		}
	}
}

// holdsConsumers reports whether Regent manages synchronized_standby_slots here.
func (s *State) holdsConsumers() bool {
	return s.Settings.HoldConsumers && events.CanHoldConsumers(s.pg().ServerVersion)
}
