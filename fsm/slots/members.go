package slots

import (
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/topology"
)

// memberSlots sorts the other members' slots by their purpose on this server. A member streams through a fed slot. A spare slot
// retains WAL in case its member streams from here later, as after a failover. An unwanted slot is left over from an earlier
// topology.
type memberSlots struct{ fed, spare, unwanted []string }

func (s *Situation) memberSlots() (out memberSlots) {
	spares := s.Settings.MemberSlotsTTL > 0 && (s.Holds || !s.Settings.Tags.NoFailover)
	for _, m := range s.View.Members {
		name := events.SlotName(m.Name)
		switch {
		case m.Name == s.Self:
		case s.feeds(m):
			out.fed = append(out.fed, name)
		case spares && !m.Tags.NoStream:
			out.spare = append(out.spare, name)
		default:
			out.unwanted = append(out.unwanted, name)
		}
	}
	if !spares || s.Holds {
		return out
	}
	for _, name := range s.View.Status.RetainSlots {
		sorted := out.wants(name) || slices.Contains(out.unwanted, name)
		if name != events.SlotName(s.Self) && !sorted {
			out.spare = append(out.spare, name)
		}
	}
	return out
}

func (m memberSlots) wants(name string) bool {
	return slices.Contains(m.fed, name) || slices.Contains(m.spare, name)
}

// planMembers maintains the members' slots. The slot of a member that has vanished is kept for member_slots_ttl, so
// that the member finds its WAL when it returns. A member that is present keeps its slot, unless room runs out (room.go).
// With use_slots off, the remembered slots are dropped.
func (e *planner) planMembers(members memberSlots) {
	if e.Settings.UseSlots {
		e.seeSlots(members)
	}
	over := func(s Seen) bool {
		removed := s.Removed && !members.wants(s.Name)
		expired := e.Now.Sub(s.At) > e.Settings.MemberSlotsTTL
		return removed || expired || !e.Settings.UseSlots || slices.Contains(members.unwanted, s.Name)
	}
	unneeded := func(s Seen) bool { return over(s) || !e.Holds && !members.wants(s.Name) }
	// An expired slot is remembered until it is seen to be gone.
	e.Seen = slices.DeleteFunc(slices.Clone(e.Seen), func(s Seen) bool { return !s.Permanent && e.slotAbsent(s.Name) && unneeded(s) })
	crowding := e.crowdingSlots()
	for _, s := range e.Seen {
		switch have := e.Slot(s.Name); {
		case s.Permanent, have == nil && unneeded(s):
		case slices.Contains(crowding, s.Name) && e.giveUp(*have):
		case !over(s):
			e.planPhysical(s.Name, members, e.readerAt(s.Name))
			e.followDelayed(s.Name, members)
		case have.Type == events.SlotPhysical:
			e.planDrop(*have)
		}
	}
}

// followDelayed advances the slot of a delayed replica that doesn't stream yet. With a restore_command it may never.
func (e *planner) followDelayed(name string, members memberSlots) {
	m, _ := e.SlotMember(name)
	have, to := e.Slot(name), min(m.ReplayLSN, e.advanceLimit())
	delayed := m.AwaitsDelay && slices.Contains(members.fed, name)
	if delayed && slotHasNoReader(have) && LaterSegment(to, have.RestartLSN) {
		e.move(*have, to)
	}
}

// slotHasNoReader reports whether a slot exists, has a position, and has no reader now.
func slotHasNoReader(have *events.SlotState) bool {
	return have != nil && !have.Active && have.Position() != 0
}

// planPhysical keeps a physical slot. One whose reader streams from another member follows that reader's position.
func (e *planner) planPhysical(name string, members memberSlots, reader events.LSN) {
	have := e.Slot(name)
	readElsewhere := !e.Holds && !slices.Contains(members.fed, name)
	spare := slices.Contains(members.spare, name) || slices.Contains(members.unwanted, name) || readElsewhere
	if have != nil && have.Type == events.SlotPhysical {
		// Only a reader advances a slot's xmin. Through hot_standby_feedback, an old one would block vacuum on the primary
		// for ever.
		blocksVacuum := have.HoldsRows && !e.awaitsReader(name, reader)
		uselessSpare := spare && (blocksVacuum || have.RestartLSN == 0)
		useless := have.Lost || uselessSpare
		if have.Lost {
			e.note(Lost, name, "")
		}
		if useless && e.planDrop(*have) {
			return // it is re-created once it is gone
		}
		if to := min(reader, e.advanceLimit()); spare && slotHasNoReader(have) && LaterSegment(to, have.RestartLSN) {
			e.move(*have, to)
		}
	}
	e.plan.Keep.Want = append(e.plan.Keep.Want, name)
	e.plan.Missing = e.plan.Missing || have == nil
}

// awaitsReader reports whether a permanent slot retains WAL that its reader still needs, and that a re-created slot would lose. A
// new slot begins at the last restartpoint.
func (s *Situation) awaitsReader(slot string, reader events.LSN) bool {
	return s.SeenSlot(slot).Permanent && reader <= s.Postgres.Data.RedoLSN
}

// readerAt returns the position of a physical slot's reader, or 0 if it isn't published. The leader uses the position
// in the member's key. So do the standbys under a Patroni before version 4, which publishes no members' slots.
func (s *Situation) readerAt(slot string) events.LSN {
	if at := s.LeaderSlot(slot); at != 0 || !s.Holds && !s.StatusIsLeaders() {
		return at
	}
	m, _ := s.SlotMember(slot)
	return max(m.XLogLocation, positionOf(s.Readers, slot))
}

// feeds reports whether a member is to stream from this one.
func (s *Situation) feeds(m events.Member) bool {
	leader := s.View.Leader.Name
	if s.Holds {
		leader = s.Self
	} else if leader == s.Self {
		leader = "" // this member no longer leads, or does not yet
	}
	return topology.Feeds(*s.View, s.Self, m, leader)
}

// seeSlots records which of the members' slots exist, and which members are present.
func (e *planner) seeSlots(members memberSlots) {
	seen := slices.Clone(e.Seen)
	for _, name := range slices.Concat(members.fed, members.spare, members.unwanted, e.View.Status.RetainSlots) {
		if slices.ContainsFunc(seen, func(s Seen) bool { return s.Name == name }) {
			continue
		}
		if members.wants(name) || e.Slot(name) != nil && name != events.SlotName(e.Self) {
			seen = append(seen, Seen{Name: name, At: e.Now})
		}
	}
	for i, s := range seen {
		if s.Permanent {
			continue
		}
		m, registered := e.SlotMember(s.Name)
		present, have := registered && m.Name != e.Self, e.Slot(s.Name)
		streams := have != nil && have.Active // its PostgreSQL may outlive its agent
		seen[i].Removed = s.Removed && !present
		if present || streams || e.Settings.Pause { // a member that is stopped in maintenance mode returns afterwards
			seen[i].At = e.Now
		}
	}
	slices.SortFunc(seen, func(a, b Seen) int { return strings.Compare(a.Name, b.Name) })
	e.Seen = seen
}
