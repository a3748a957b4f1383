package fsm

import (
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/topology"
)

// SlotName is the replication slot that a member of that name streams through.
func SlotName(n events.NodeName) string { return events.SlotName(n) }

// keepSlots keeps a slot for each member that streams from here, and that of a member that
// vanished for member_slots_ttl, so that it finds its WAL when it comes back. Other members'
// slots are left from a time when they did stream from here, and are dropped: nothing advances
// them, so they keep WAL until the disk is full. So does the slot of a member that is there and
// can't stream: it is made anew each time that it was idle for as long, and keeps later WAL then.
// Physical slots without a member's name aren't touched. Without use_slots those that are remembered end.
func (e *effects) keepSlots() {
	var fed, others []string
	for _, m := range e.view().Members {
		switch {
		case m.Name == e.Self:
		case e.feeds(m):
			fed = append(fed, SlotName(m.Name))
		default:
			others = append(others, SlotName(m.Name))
		}
	}
	if e.Settings.UseSlots {
		e.seeSlots(fed, slices.Concat(others, e.view().Status.RetainSlots))
	}
	over := func(s SlotSeen) bool {
		if !e.Settings.UseSlots {
			return true
		}
		keep := e.Settings.MemberSlotsTTL
		if slices.Contains(fed, s.Name) {
			keep = max(keep, time.Minute) // time enough to connect
		}
		return slices.Contains(others, s.Name) || e.Now.Sub(s.At) > keep
	}
	// One whose time is over is remembered until it is seen to be gone. A standby makes none for
	// a member that isn't there.
	e.Slots = slices.DeleteFunc(slices.Clone(e.Slots), func(s SlotSeen) bool {
		return e.slot(s.Name) == nil && (over(s) || !e.holds() && !slices.Contains(fed, s.Name))
	})
	var missing bool
	sync := SyncSlots{Want: make([]string, 0, len(e.Slots)), Stuck: e.stuckSlots()}
	for _, s := range e.Slots {
		have := e.slot(s.Name)
		// A slot that was given up keeps no WAL: it is made anew, once it is gone.
		lost := have != nil && have.Lost && !have.Active && !e.Settings.Pause
		switch {
		case !over(s) && !lost:
			sync.Want = append(sync.Want, s.Name)
			missing = missing || have == nil
		case have.Type == "physical" && !have.Active && !e.Settings.Pause && !e.ignores(*have):
			sync.Drop = append(sync.Drop, s.Name)
		}
	}
	if (missing || len(sync.Drop)+len(sync.Stuck) > 0) && e.Now >= e.Postgres.SlotsAgain {
		e.once(sync)
	}
}

// feeds reports whether a member is to stream from this one.
func (s *State) feeds(m events.Member) bool {
	leader := s.leader().Name
	if s.holds() {
		leader = s.Self
	} else if leader == s.Self {
		leader = "" // it is not ours any more, or not yet
	}
	return topology.Feeds(s.view(), s.Self, m, leader)
}

// slot is a slot of the local server; nil: there is none of that name.
func (s *State) slot(name string) *events.SlotState {
	i := slices.IndexFunc(s.pg().Slots, func(have events.SlotState) bool { return have.Name == name })
	if i < 0 {
		return nil
	}
	return &s.pg().Slots[i]
}

// seeSlots notes which slots are of use now, and which others there are that are members'.
func (e *effects) seeSlots(fed, others []string) {
	seen := slices.Clone(e.Slots)
	for _, name := range slices.Concat(fed, others) {
		known := slices.ContainsFunc(seen, func(s SlotSeen) bool { return s.Name == name })
		if !known && (slices.Contains(fed, name) || e.slot(name) != nil && name != SlotName(e.Self)) {
			seen = append(seen, SlotSeen{Name: name, At: e.Now})
		}
	}
	for i, s := range seen {
		have := e.slot(s.Name)
		used := have != nil && have.Active || slices.Contains(fed, s.Name) && (have == nil || e.comes(s.Name))
		if used || e.Settings.Pause { // who is stopped in maintenance mode comes back after it
			seen[i].At = e.Now
		}
	}
	slices.SortFunc(seen, func(a, b SlotSeen) int { return strings.Compare(a.Name, b.Name) })
	e.Slots = seen
}

// comes reports whether the member of a slot is being copied or started: it is about to need
// the WAL since then.
func (s *State) comes(slot string) bool {
	return slices.ContainsFunc(s.view().Members, func(m events.Member) bool {
		return SlotName(m.Name) == slot && (m.State == "creating replica" || m.State == "starting")
	})
}

// inheritSlots: a new holder keeps slots for those that the one before it kept them for. That
// one itself is among them, and needs the WAL since then when it comes back.
func (s *State) inheritSlots() {
	if !s.Settings.UseSlots {
		return
	}
	names := s.view().Status.RetainSlots
	s.Slots = slices.DeleteFunc(slices.Clone(s.Slots), func(have SlotSeen) bool { return slices.Contains(names, have.Name) })
	for _, name := range names {
		if name != SlotName(s.Self) {
			s.Slots = append(s.Slots, SlotSeen{Name: name, At: s.Now})
		}
	}
}

// outcomeSlots: a member that comes now is not to wait a heartbeat for its slot.
func (e *effects) outcomeSlots(ev events.ActionFinished) {
	again := e.Settings.LoopWait
	if ev.Class == events.Done {
		again = min(again, time.Second)
	}
	e.Postgres.SlotsAgain = e.Now.Add(again)
	e.order(ObservePostgres{})
}

// retained are the slots that the holder keeps, as published in the status key.
func (s *State) retained() []string {
	out := []string{SlotName(s.Self)}
	for _, seen := range s.Slots {
		out = append(out, seen.Name)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// slotPositions are the slots' positions for the status key, the holder's own included.
func (s *State) slotPositions() []SlotPosition {
	out := []SlotPosition{{Name: SlotName(s.Self), LSN: s.position()}}
	for _, have := range s.pg().Slots {
		if have.RestartLSN != 0 {
			out = append(out, SlotPosition{Name: have.Name, LSN: have.RestartLSN})
		}
	}
	slices.SortFunc(out, func(a, b SlotPosition) int { return strings.Compare(a.Name, b.Name) })
	return out
}
