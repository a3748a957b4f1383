package fsm

import (
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
)

// stuckSlots notes the logical slots that hold WAL on this standby for nobody, and returns those whose
// time is over. A former primary has the slots of its consumers, who read from its successor now: they
// would keep its WAL until the disk is full. They stay for member_slots_ttl, since a consumer finds its
// slot, and misses nothing, if the leadership comes back. One that advances without being active is
// kept in step with the primary's by an extension, and needed when this member leads.
func (e *effects) stuckSlots() (over []string) {
	var stuck []StuckSlot
	for _, have := range e.pg().Slots {
		holds := have.Type == events.SlotLogical && have.RestartLSN != 0 && !have.Active && !have.Synced
		if !e.pg().InRecovery || !holds || e.ignores(have) || e.tended(have.Name) {
			continue
		}
		now := StuckSlot{Name: have.Name, LSN: have.RestartLSN, At: e.Now}
		if i := slices.IndexFunc(e.Stuck, func(s StuckSlot) bool { return s.Name == have.Name }); i >= 0 {
			old := e.Stuck[i]
			now.Moved = old.Moved || old.LSN != now.LSN
			if old.LSN == now.LSN && !e.Settings.Pause {
				now.At = old.At
			}
		}
		stuck = append(stuck, now)
		if e.Now.Sub(now.At) > max(e.Settings.MemberSlotsTTL, time.Minute) {
			over = append(over, now.Name)
		}
	}
	e.Stuck = stuck
	return over
}

// tended reports whether a logical slot is a permanent one, unless leaders have long told of none that it could follow.
func (s *State) tended(name string) bool {
	seen := s.seenSlot(name)
	return seen.Permanent && (s.leaderSlot(name) != 0 || s.Now.Sub(seen.At) < copyGrace)
}

// ignores reports whether ignore_slots names a slot.
func (s *State) ignores(slot events.SlotState) bool {
	return slices.ContainsFunc(s.Settings.IgnoreSlots, func(m events.SlotMatch) bool { return m.Matches(slot) })
}

// StuckSlots names the logical slots that hold WAL on this standby for nobody.
func (s *State) StuckSlots() string {
	var names []string
	for _, slot := range s.Stuck {
		if !slot.Moved {
			names = append(names, slot.Name)
		}
	}
	return strings.Join(names, ", ")
}
