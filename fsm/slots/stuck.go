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
		holds := have.Type == events.SlotLogical && have.RestartLSN != 0 && !have.Active && !have.Synced
		if !e.Postgres.InRecovery || !holds || e.Ignores(have) || e.maintained(have.Name) {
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
		if e.Now.Sub(now.At) > max(e.Settings.MemberSlotsTTL, time.Minute) {
			over = append(over, now.Name)
		}
	}
	e.Stuck = stuck
	return over
}

// maintained reports whether a logical slot is a permanent one that the agent advances. That ends when no leader has
// published its position for CopyGrace.
func (s *Situation) maintained(name string) bool {
	seen := s.SeenSlot(name)
	return seen.Permanent && (s.LeaderSlot(name) != 0 || s.Now.Sub(seen.At) < CopyGrace)
}
