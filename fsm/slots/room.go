package slots

import (
	"slices"

	"github.com/pgregent/regent/events"
)

// nearlyFullRatio is the retained WAL per free byte when nine tenths of the room are used.
const nearlyFullRatio = 9

// crowdingSlots returns the members' slots that regent.limit_member_slots gives up: those that are not in use, and retain more WAL
// than there is free space. Without an archive that can cost the member its data, so a primary waits until its disk is about to fill.
// A server in recovery can't wait, even if its slot is the member's only one: it frees WAL only when it has received another
// checkpoint, so once its disk has filled, it stays full.
//
// Only the WAL counts that nothing else needs. So a member is not sacrificed in vain while a consumer lags as far, and that
// includes a consumer that synchronized_standby_slots holds behind the member. A new slot begins at the last checkpoint, and so
// retains nothing by this measure. Idle members don't count for each other, or two that are broken would keep both slots.
func (s *Situation) crowdingSlots() (names []string) {
	free := events.LSN(s.Postgres.WALFree)
	if !s.Settings.LimitMemberSlots || free == 0 || !s.Shared { // without the dynamic configuration, any slot may be permanent
		return nil
	}
	needed := min(s.Postgres.Data.RedoLSN, s.advanceLimit()) // 0 if either is unknown
	var idle []events.SlotState
	for _, have := range s.Postgres.Slots {
		switch {
		case have.RestartLSN == 0 || have.Lost:
		case s.slotExpendable(have):
			idle = append(idle, have)
		default:
			needed = min(needed, have.RestartLSN)
		}
	}
	fillsFast := s.Postgres.Data.RedoLSN+free < s.Position // another checkpoint cycle like this one would not fit
	for _, have := range idle {
		exceeds := have.RestartLSN+free < needed && LaterSegment(needed, have.RestartLSN)
		nearlyFull := have.RestartLSN+nearlyFullRatio*free < needed
		if exceeds && (s.Settings.Archive || s.Postgres.InRecovery || nearlyFull || fillsFast) {
			names = append(names, have.Name)
		}
	}
	return names
}

// slotExpendable reports whether a slot is only a member's, and that member does not stream through it.
func (s *Situation) slotExpendable(have events.SlotState) bool {
	managed := slices.ContainsFunc(s.Seen, func(seen Seen) bool { return seen.Name == have.Name && !seen.Permanent })
	onlyMembers := managed && !Named(s.Settings.Slots, have.Name) && !s.Ignores(have)
	return onlyMembers && have.Type == events.SlotPhysical && !have.Active
}

// giveUp drops a slot that is crowding. It is re-created once it is gone.
func (e *planner) giveUp(have events.SlotState) bool {
	if !e.planDrop(have) {
		return false
	}
	e.plan.Keep.Crowding = append(e.plan.Keep.Crowding, have.Name)
	return true
}
