package slots

import (
	"slices"
	"time"

	"github.com/pgregent/regent/events"
)

// stuckSlots records the logical slots that retain WAL on this standby without a reader, and returns those that have
// expired. A former primary still has the slots of its consumers, which now read from its successor. These slots would
// retain WAL until the disk is full. They are kept for member_slots_ttl, so that a consumer misses nothing if this
// member leads again. A slot that advances without being active is synchronized by an extension, and is needed when
// this member leads.
func (e *planner) stuckSlots() (over []string) {
	var stuck []Stuck
	for _, have := range e.Postgres.Slots {
		holds := have.Type == events.SlotLogical && have.RestartLSN != 0
		unused := !have.Active && !have.Synced
		if !e.Postgres.InRecovery || !holds || !unused {
			continue
		}
		if e.Ignores(have) || e.slotIsMaintained(have.Name) {
			continue
		}
		now := Stuck{Name: have.Name, LSN: have.RestartLSN, At: e.Now}
		if i := slices.IndexFunc(e.Stuck, func(s Stuck) bool { return s.Name == have.Name }); i >= 0 {
			old := e.Stuck[i]
			now.Moved = old.Moved || old.LSN != now.LSN
			if old.LSN == now.LSN && !e.Settings.Pause {
				now.At = old.At
			}
		}
		stuck = append(stuck, now)
		if e.stuckSlotExpired(now) {
			over = append(over, now.Name)
		}
	}
	e.Stuck = stuck
	return over
}

func (s *Situation) stuckSlotExpired(slot Stuck) bool {
	return s.Now.Sub(slot.At) > max(s.Settings.MemberSlotsTTL, time.Minute)
}

// planLeftovers does the same for physical slots that are neither a member's nor permanent. A consumer may read from a standby on
// purpose, and may pause for any time. So a slot expires only if it was there while this member led, and nobody has read it since.
// The slots in a copy of another member's disk count as such too.
func (e *planner) planLeftovers(before []Stuck, members memberSlots) {
	copied := e.planOwnSlot(members)
	for _, have := range e.Postgres.Slots {
		managed := e.OfMember(have.Name) || e.SeenSlot(have.Name).Name != "" || Named(e.Settings.Slots, have.Name)
		holds := have.Type == events.SlotPhysical && have.RestartLSN != 0
		mayDrop := e.Settings.UseSlots && !e.Ignores(have)
		if !holds || managed || !mayDrop {
			continue
		}
		now := Stuck{Name: have.Name, Physical: true}
		if !e.Holds {
			i := slices.IndexFunc(before, func(s Stuck) bool { return s.Name == have.Name && s.Physical })
			var old Stuck
			if i >= 0 {
				old = before[i]
			} else if !copied { // it was not there while this member led
				continue
			}
			moved := old.LSN != 0 && old.LSN != have.RestartLSN
			if have.Active || moved {
				continue
			}
			now.LSN, now.At = have.RestartLSN, e.Now
			if old.LSN != 0 && e.Shared && !e.Settings.Pause {
				now.At = old.At
			}
			if e.stuckSlotExpired(now) {
				e.planDrop(have)
			}
		}
		e.Stuck = append(e.Stuck, now)
	}
}

// planOwnSlot drops the slot that has this standby's own name, and reports whether it does. That slot comes with a snapshot of
// another member's disk, and nothing would ever advance it.
func (e *planner) planOwnSlot(members memberSlots) bool {
	have := e.Slot(events.SlotName(e.Self))
	unwanted := have != nil && have.Type == events.SlotPhysical && !members.wants(have.Name)
	manages := e.Settings.UseSlots && e.Shared
	return unwanted && manages && !e.Holds && e.planDrop(*have)
}

// Restarted returns what an agent keeps of its stuck slots when it starts: which physical ones are left from its time as the leader.
func Restarted(stuck []Stuck, now events.Instant) (kept []Stuck) {
	for _, s := range stuck {
		if s.Physical {
			s.At = now
			kept = append(kept, s)
		}
	}
	return kept
}

// slotIsMaintained reports whether a logical slot is a permanent one that the agent advances. That ends when no leader has
// published its position for CopyGrace.
func (s *Situation) slotIsMaintained(name string) bool {
	seen := s.SeenSlot(name)
	return seen.Permanent && (s.LeaderSlot(name) != 0 || s.Now.Sub(seen.At) < CopyGrace)
}
