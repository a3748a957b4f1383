package fsm

import (
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/slots"
)

// keepStatus publishes the leader's position and those of its slots, once per loop_wait.
func (e *effects) keepStatus() {
	v, at := e.view(), e.position()
	if e.Lease.ID == "" || e.Publish.Status || e.Now < e.Publish.Again || at == 0 || e.InFlight(WriteStatus{}) {
		return
	}
	positions, local := e.slotPositions(), e.slotSituation()
	moved := slices.ContainsFunc(positions, func(p SlotPosition) bool {
		told := v.Status.Slot(p.Name)
		if local.SeenSlot(p.Name).Permanent {
			return told != p.LSN || !local.StatusIsLeaders()
		}
		return told != 0 && slots.LaterSegment(p.LSN, told)
	})
	gone := slices.ContainsFunc(v.Status.Slots, func(told events.SlotAt) bool {
		return !slices.ContainsFunc(positions, func(p SlotPosition) bool { return p.Name == told.Name })
	})
	data := e.currentSyncData()
	if moved || gone || len(e.Permanent.Unrecorded) > 0 || !slices.Equal(data, v.Status.SyncData) || at != v.Status.Optime ||
		!slices.Equal(e.retained(), v.Status.RetainSlots) || e.Settings.Site != v.Status.CurrentSite {
		e.Publish.wroteStatus()
		write := WriteStatus{
			Optime: at, Lease: e.Lease.ID, Slots: positions, RetainSlots: e.retained(), SyncData: data, SlotLosses: e.SlotLosses(),
			Site: e.Settings.Site,
		}
		if len(v.Status.SlotLosses) > 0 {
			write.Version = v.Status.Version
		}
		e.order(write)
	}
}

// retained returns the members' slots that the leader keeps, for the status key.
func (s *State) retained() []string {
	out := []string{SlotName(s.Self)}
	for _, seen := range s.Slots {
		if !seen.Permanent {
			out = append(out, seen.Name)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// slotPositions returns the positions of the slots for the status key, including the leader's own. A permanent slot
// that has to be re-created stays in the list, so that the member that creates it knows that it existed. Standbys
// advance their copies to these positions, also in failsafe mode. So the position of a missing logical slot moves only
// after the store has recorded its loss.
func (s *State) slotPositions() []SlotPosition {
	local := s.slotSituation()
	out := []SlotPosition{{Name: SlotName(s.Self), LSN: s.position()}}
	for _, have := range s.pg().Slots {
		if have.Position() != 0 && have.Name != SlotName(s.Self) {
			out = append(out, SlotPosition{Name: have.Name, LSN: have.Position()})
		}
	}
	for _, p := range local.Permanent() {
		switch have := local.Slot(p.Name); {
		case have != nil && have.Position() != 0 || local.LastKnown(p.Name) == 0:
		case p.Logical() && !covers(s.view().Status.SlotLosses, events.SlotLoss{Name: p.Name}):
			out = append(out, SlotPosition{Name: p.Name, LSN: local.LastKnown(p.Name)})
		default:
			out = append(out, SlotPosition{Name: p.Name, LSN: s.position()})
		}
	}
	slices.SortFunc(out, func(a, b SlotPosition) int { return strings.Compare(a.Name, b.Name) })
	return out
}
