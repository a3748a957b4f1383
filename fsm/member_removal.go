package fsm

import (
	"slices"

	"github.com/pgregent/regent/events"
)

// absorbRemoval forgets a member that is gone for good: races no longer ask it, and its slot is dropped. The request is
// refused while there is no leader, since the race may have to wait for that member (S26).
func (e *effects) absorbRemoval(ev events.RemovalRequested) {
	slot, local := SlotName(ev.Member), e.slotSituation()
	_, listed := local.SlotMember(slot)
	refusal := ""
	switch have := local.Slot(slot); {
	case listed || slot == SlotName(e.Self) || slot == SlotName(e.leader().Name):
		refusal = string(ev.Member) + " has a key in the DCS"
	case !e.leader().Locked():
		refusal = "the cluster has no leader"
	case e.Settings.Pause:
		refusal = "no slot is dropped in maintenance mode"
	case have != nil && have.Active:
		refusal = "slot " + slot + " is in use"
	}
	e.order(Respond{ID: ev.ID, OK: refusal == "", Text: refusal})
	if refusal != "" {
		return
	}
	e.Memory.forgetDeparted(ev.Member)
	e.markSlotRemoved(slot)
}

// Remains is what one member still keeps of another.
type Remains struct {
	// Remembered is set if a race would ask the other member.
	Remembered bool
	// Slot is set if a slot is kept for it that its removal would drop: here, or on the standbys by this leader's status
	// key.
	Slot bool
	// Foreign is set if a slot of its name would stay: a permanent or ignored slot, or one that never was a member's.
	Foreign bool
	// InUse is set if its slot had a reader at the last observation.
	InUse bool
}

// RemainsOf returns what this member still keeps of the named one.
func (s *State) RemainsOf(name events.NodeName) (r Remains) {
	slot, local := SlotName(name), s.slotSituation()
	seen, have := local.SeenSlot(slot), local.Slot(slot)
	ours := seen.Name != "" && !seen.Permanent
	r.Remembered = slices.ContainsFunc(s.Peers(), func(m events.Member) bool { return m.Name == name })
	if have != nil {
		r.Foreign = !ours || local.Ignores(*have) || have.Type != events.SlotPhysical
		r.InUse = have.Active
	}
	keptOnStandbys := s.holdsLock() && slices.Contains(s.view().Status.RetainSlots, slot)
	r.Slot = !r.Foreign && (ours || keptOnStandbys)
	return r
}
