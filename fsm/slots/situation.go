// Package slots decides which replication slots a server should have, and how far they may be advanced. It is pure: [Situation.Plan]
// returns the work to do, and the state machine decides when to order it.
//
// There are three kinds of slots: those of the other members (members.go), the permanent slots of the dynamic configuration
// (permanent.go), and a standby's copies of the logical ones among these (copies.go). No other slot is touched, except for one that
// is stuck on a standby (stuck.go).
//
// [Progress] is the state between plans: the jobs, a standby's restart for its copies (restart.go), and lost changes (losses.go).
package slots

import (
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
)

// Situation is all that a plan depends on. What it points to is only read.
type Situation struct {
	Self     events.NodeName
	Now      events.Instant
	Wall     int64 // nanoseconds since the Unix epoch
	Settings *events.Settings
	// Shared is set if the settings come from the cluster's dynamic configuration. Otherwise they come from bootstrap.dcs in the
	// file, which may be years old. No permanent slot is created or dropped because of that.
	Shared bool
	View   *events.ClusterView
	// Holds is set if this member has the leader lock, and OtherLeads if another has. LeaderSince is when that was first seen.
	Holds, OtherLeads bool
	LeaderSince       events.Instant
	// MayAct is set if this member can rely on its leader lock now, and Promoted if its agent has made the server writable.
	MayAct, Promoted bool
	// Following is set if it is a standby with nothing else to do. StoreDown is set if the store doesn't answer.
	Following, StoreDown bool
	// Postgres is the local server, and Position how far its WAL goes. PrimaryUp is set if it accepts writes.
	Postgres  *events.PostgresState
	Position  events.LSN
	PrimaryUp bool
	// Stale is set if slots may have been created since Postgres was observed.
	Stale bool
	// Voted is set while this standby has voted, and follows no leader (S31).
	Voted bool
	// HoldsConsumers is set if Regent manages synchronized_standby_slots here.
	HoldsConsumers bool
	// Readers are the positions that standbys have sent this primary in failsafe mode, by the names of their slots.
	Readers events.SlotPositions
	// Touched is when idle slots were last advanced to keep them from timing out.
	Touched events.Instant
	Memory
}

// Slot is a slot of the local server; nil: there is none of that name.
func (s *Situation) Slot(name string) *events.SlotState {
	i := slices.IndexFunc(s.Postgres.Slots, func(have events.SlotState) bool { return have.Name == name })
	if i < 0 {
		return nil
	}
	return &s.Postgres.Slots[i]
}

// SeenSlot is what is remembered of a slot; zero: nothing.
func (s *Situation) SeenSlot(name string) Seen {
	if i := slices.IndexFunc(s.Seen, func(seen Seen) bool { return seen.Name == name }); i >= 0 {
		return s.Seen[i]
	}
	return Seen{}
}

// SlotMember is the member whose slot has that name.
func (s *Situation) SlotMember(slot string) (events.Member, bool) {
	for _, m := range s.View.Members {
		if events.SlotName(m.Name) == slot {
			return m, true
		}
	}
	return events.Member{}, false
}

// StatusIsLeaders reports whether the current leader wrote the status key. A previous leader's positions may lie in WAL
// that was lost. The same numbers then stand for other changes, which no consumer has read.
func (s *Situation) StatusIsLeaders() bool { return s.View.Status.Version > s.View.Leader.Version }

// LeaderSlot returns the slot's position as published by the leader. It is 0 if there is none, or this member leads.
func (s *Situation) LeaderSlot(name string) events.LSN {
	if !s.OtherLeads || !s.StatusIsLeaders() {
		return 0
	}
	return s.View.Status.Slot(name)
}

// Ignores reports whether ignore_slots names a slot.
func (s *Situation) Ignores(slot events.SlotState) bool {
	return slices.ContainsFunc(s.Settings.IgnoreSlots, func(m events.SlotMatch) bool { return m.Matches(slot) })
}

// Local names a primary's logical slots that are not permanent, and that ignore_slots doesn't name. An entry that says nothing
// matches every slot, but may be a typing error. Even with the failover property a slot may have only a temporary copy.
func (s *Situation) Local() (names []string) {
	for _, slot := range s.Postgres.Slots {
		excused := slices.ContainsFunc(s.Settings.IgnoreSlots, func(m events.SlotMatch) bool {
			return m != events.SlotMatch{} && m.Matches(slot)
		})
		firstCopy := strings.HasPrefix(slot.Name, "pg_") && strings.Contains(slot.Name, "_sync_") // of a subscriber's table
		read := slot.Type == events.SlotLogical && !slot.Lost && !firstCopy
		if read && s.Settings.UseSlots && !s.Postgres.InRecovery && !excused && !Named(s.Settings.Slots, slot.Name) {
			names = append(names, slot.Name)
		}
	}
	return names
}

// LaterSegment reports whether a may lie in a later WAL segment than b. The smallest segments have a megabyte.
// Advancing a physical slot by less frees nothing, and would cost a connection every loop_wait.
func LaterSegment(a, b events.LSN) bool { return a>>20 > b>>20 }

func positionOf(all events.SlotPositions, slot string) events.LSN {
	if i := slices.IndexFunc(all, func(at events.SlotAt) bool { return at.Name == slot }); i >= 0 {
		return all[i].LSN
	}
	return 0
}

// slotAbsent reports whether a slot is known not to exist.
func (s *Situation) slotAbsent(name string) bool { return s.Slot(name) == nil && !s.Stale }
