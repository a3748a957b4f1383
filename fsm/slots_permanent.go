package fsm

import (
	"cmp"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/topology"
)

// permanent are the permanent slots that this member is to have. The leader has them whatever its tags say: their
// readers are there.
func (s *State) permanent() []events.PermanentSlot {
	if !s.Settings.UseSlots || s.Settings.Tags.NoFailover && !s.holds() {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(s.Settings.Slots), func(p events.PermanentSlot) bool {
		return p.Name == SlotName(s.Self) || p.Logical() && (s.clashes(p) || !s.holds() && s.slotOnLeader() == "")
	})
}

// clashes reports whether a logical slot would take the place of a member's. One that is there stays: a
// newcomer's name must not cost a consumer its changes.
func (s *State) clashes(p events.PermanentSlot) bool {
	_, taken := s.slotMember(p.Name)
	have := s.slot(p.Name)
	return p.Logical() && taken && (have == nil || !s.fits(p, *have))
}

// fits reports whether a slot is the one that an entry means. It still is when its database was renamed: only a change
// of the entry asks for a slot in another database.
func (s *State) fits(p events.PermanentSlot, have events.SlotState) bool {
	agreed := s.seenSlot(p.Name).Database
	return p.Fits(have) || p.Logical() && p.Plugin == have.Plugin && (agreed == "" || agreed == p.Database)
}

func named(slots []events.PermanentSlot, name string) bool {
	return slices.ContainsFunc(slots, func(p events.PermanentSlot) bool { return p.Name == name })
}

// wayUp is a member and those that it streams through, without the leader.
func (s *State) wayUp(m events.Member) []events.Member {
	way := []events.Member{m}
	for range s.view().Members { // tags may form a ring
		var ok bool
		if m, ok = s.view().Member(topology.Follows(s.view(), m, s.leader().Name)); !ok || m.Name == s.leader().Name {
			break
		}
		way = append(way, m)
	}
	return way
}

// slotOnLeader is the leader's slot that this standby's feedback arrives at; empty: a member on the way is tagged nostream.
func (s *State) slotOnLeader() string {
	way := s.wayUp(events.Member{Name: s.Self, Tags: s.Settings.Tags})
	if top := way[len(way)-1]; !top.Tags.NoStream {
		return SlotName(top.Name)
	}
	return ""
}

// RelaysFeedback reports whether this member needs hot_standby_feedback only for others: it has no copies of logical
// slots, and one that has streams through it.
func (s *State) RelaysFeedback() bool {
	if !s.Settings.Tags.NoFailover || !slices.ContainsFunc(s.Settings.Slots, events.PermanentSlot.Logical) {
		return false
	}
	return slices.ContainsFunc(s.view().Members, func(m events.Member) bool {
		return !m.Tags.NoFailover && slices.ContainsFunc(s.wayUp(m)[1:], func(up events.Member) bool { return up.Name == s.Self })
	})
}

// slotsAreShared reports whether the settings are the cluster's. The file's bootstrap.dcs may be years old, and
// no permanent slot is made or dropped by its word.
func (s *State) slotsAreShared() bool {
	return s.Settings.ConfigVersion != 0 && s.Configuration.Unusable == ""
}

// lastKnown is where a permanent slot last was, here or on a leader; 0: nobody is known to have had it. Patroni 3.0
// takes the positions out of the status key when it steps down, hence the memory.
func (s *State) lastKnown(name string) events.LSN {
	var here events.LSN
	if have := s.slot(name); have != nil {
		here = cmp.Or(have.Confirmed, have.Position())
	}
	return cmp.Or(s.view().Status.Slot(name), here, s.seenSlot(name).LSN)
}

// seePermanent remembers the permanent slots, and those that were until they are gone or a member's alone.
func (e *effects) seePermanent() {
	if !e.slotsAreShared() {
		return
	}
	seen := slices.DeleteFunc(slices.Clone(e.Slots), func(s SlotSeen) bool {
		if !s.Permanent || named(e.Settings.Slots, s.Name) && e.slot(s.Name) != nil || named(e.permanent(), s.Name) {
			return false
		}
		have := e.slot(s.Name)
		_, member := e.slotMember(s.Name)
		return e.absent(s.Name) || have != nil && member && have.Type == events.SlotPhysical && e.Settings.UseSlots
	})
	for _, p := range e.Settings.Slots {
		i := slices.IndexFunc(seen, func(s SlotSeen) bool { return s.Name == p.Name })
		_, member := e.slotMember(p.Name)
		switch wanted := named(e.permanent(), p.Name); {
		case e.clashes(p):
			e.noteSlot(SlotFailed, p.Name, "the logical slot "+p.Name+" has the name of a member's slot: give it another")
			fallthrough
		case !wanted && member:
			if i >= 0 {
				seen[i].Permanent = false
			}
		case i >= 0:
			seen[i].LSN, seen[i].Permanent = e.lastKnown(p.Name), true
			if e.holds() || e.view().Status.Slot(p.Name) != 0 {
				seen[i].At = e.Now
			}
		case wanted || e.slot(p.Name) != nil:
			seen = append(seen, SlotSeen{Name: p.Name, At: e.Now, LSN: e.lastKnown(p.Name), Permanent: true})
		}
	}
	for i, s := range seen {
		if have := e.slot(s.Name); have != nil && slices.ContainsFunc(e.Settings.Slots, func(p events.PermanentSlot) bool { return p.Fits(*have) }) {
			seen[i].Database = have.Database
		}
	}
	e.Slots = seen
}

// planPermanent makes what is missing and drops what is no longer wanted, but for the copies of logical slots.
func (e *effects) planPermanent(plan *slotPlan, members memberSlots) {
	if !e.slotsAreShared() {
		e.planUnsure(plan, members)
		return
	}
	wanted := e.permanent()
	for _, s := range e.Slots {
		if have := e.slot(s.Name); s.Permanent && have != nil && !named(wanted, s.Name) {
			e.planDrop(plan, *have)
			if have.Synced && e.pg().InRecovery && !e.pg().SyncsSlots {
				e.noteSlot(SlotFailed, s.Name, "the slot "+s.Name+" keeps WAL here, and only PostgreSQL may drop it: turn sync_replication_slots on again")
			}
		}
	}
	for _, p := range wanted {
		have := e.slot(p.Name)
		if e.holds() {
			e.noteAnew(p, have)
		}
		switch {
		case have != nil && (!e.fits(p, *have) || have.Lost && e.holds()):
			e.planDrop(plan, *have)
		case p.Logical():
			e.planOriginal(plan, p, have)
		case e.holds() || e.readerAt(p.Name) != 0 || !e.statusIsLeaders():
			e.planPhysical(plan, p.Name, members, e.readerAt(p.Name))
		case have != nil || members.wants(p.Name):
			// Patroni before 3.2 never says where it is, and it must not fill this disk.
			e.planPhysical(plan, p.Name, members, e.position())
		}
	}
}

// planOriginal gives a primary the logical slot.
func (e *effects) planOriginal(plan *slotPlan, p events.PermanentSlot, have *events.SlotState) {
	held := e.holdsConsumers()
	switch {
	case !e.primaryUp():
	case have == nil:
		plan.logical.Create, plan.logical.Native = append(plan.logical.Create, p), e.pg().SyncsSlots || held
	case held && !have.Failover && have.Confirmed != 0 && p.Fits(*have) && !e.Settings.Pause:
		plan.logical.Enlist = append(plan.logical.Enlist, p)
	}
}

// planUnsure has the slots that were permanent follow the leader's while it isn't known which ones are.
func (e *effects) planUnsure(plan *slotPlan, members memberSlots) {
	for _, s := range e.Slots {
		switch have := e.slot(s.Name); {
		case !s.Permanent || have == nil || have.Lost:
		case have.Type == events.SlotPhysical:
			e.planPhysical(plan, s.Name, members, e.readerAt(s.Name))
		default:
			e.advanceCopy(plan, *have)
		}
	}
}

// noteAnew says when the leader's slot can't go on where its reader was.
func (e *effects) noteAnew(p events.PermanentSlot, have *events.SlotState) {
	switch {
	case have == nil && e.lastKnown(p.Name) != 0:
		e.noteSlot(SlotAnew, p.Name, "the cluster had it, and "+string(e.Self)+" doesn't")
	case have == nil:
	case have.Lost:
		e.noteSlot(SlotAnew, p.Name, "PostgreSQL has invalidated it, usually for max_slot_wal_keep_size")
	case !e.fits(p, *have):
		e.noteSlot(SlotAnew, p.Name, "its type, database or plugin isn't what slots says")
	case !p.Fits(*have):
		e.noteSlot(SlotFailed, p.Name, "the slot "+p.Name+" is in the database "+have.Database+", and slots says "+p.Database+
			": it is kept, but not copied to new standbys until the two agree")
	}
}
