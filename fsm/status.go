package fsm

import (
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
)

// keepStatus publishes the holder's position and those of its slots, once a heartbeat.
func (e *effects) keepStatus() {
	v, at := e.view(), e.position()
	if e.Lease.ID == "" || e.Publish.Status || e.Now < e.Publish.Again || at == 0 || e.InFlight(WriteStatus{}) {
		return
	}
	slots := e.slotPositions()
	moved := slices.ContainsFunc(slots, func(p SlotPosition) bool {
		told := v.Status.Slot(p.Name)
		if e.seenSlot(p.Name).Permanent {
			return told != p.LSN || !e.statusIsLeaders()
		}
		return told != 0 && laterSegment(p.LSN, told)
	})
	gone := slices.ContainsFunc(v.Status.Slots, func(told events.SlotAt) bool {
		return !slices.ContainsFunc(slots, func(p SlotPosition) bool { return p.Name == told.Name })
	})
	data := e.currentSyncData()
	if moved || gone || len(e.Permanent.Unrecorded) > 0 || !slices.Equal(data, v.Status.SyncData) || at != v.Status.Optime || !slices.Equal(e.retained(), v.Status.RetainSlots) {
		e.Publish.Status = true
		write := WriteStatus{Optime: at, Lease: e.Lease.ID, Slots: slots, RetainSlots: e.retained(), SyncData: data, SlotLosses: e.SlotLosses()}
		if len(v.Status.SlotLosses) > 0 {
			write.Version = v.Status.Version
		}
		e.order(write)
	}
}

// statusIsLeaders reports whether the status key was written under the present leadership. A predecessor's positions may
// lie in WAL that was lost with it: the same numbers stand for other changes now, which nobody has read.
func (s *State) statusIsLeaders() bool { return s.view().Status.Version > s.leader().Version }

// leaderSlot is where another member that leads says that its slot is; 0: it doesn't.
func (s *State) leaderSlot(name string) events.LSN {
	if !s.otherLeads() || !s.statusIsLeaders() {
		return 0
	}
	return s.view().Status.Slot(name)
}

// retained are the members' slots that the holder keeps, as published in the status key.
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

// slotPositions are the slots' positions for the status key, the holder's own included. A permanent slot that is to be
// recreated stays in it, so that whoever creates it knows that there was one. Standbys advance their copies to these positions,
// in failsafe mode too, so that of a missing logical slot moves on only once the store has its loss.
func (s *State) slotPositions() []SlotPosition {
	out := []SlotPosition{{Name: SlotName(s.Self), LSN: s.position()}}
	for _, have := range s.pg().Slots {
		if have.Position() != 0 && have.Name != SlotName(s.Self) {
			out = append(out, SlotPosition{Name: have.Name, LSN: have.Position()})
		}
	}
	for _, p := range s.permanent() {
		switch have := s.slot(p.Name); {
		case have != nil && have.Position() != 0 || s.lastKnown(p.Name) == 0:
		case p.Logical() && !covers(s.view().Status.SlotLosses, events.SlotLoss{Name: p.Name}):
			out = append(out, SlotPosition{Name: p.Name, LSN: s.lastKnown(p.Name)})
		default:
			out = append(out, SlotPosition{Name: p.Name, LSN: s.position()})
		}
	}
	slices.SortFunc(out, func(a, b SlotPosition) int { return strings.Compare(a.Name, b.Name) })
	return out
}
