package slots

import (
	"cmp"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/topology"
)

// Permanent returns the permanent slots that this member should have. The leader has them whatever its tags say,
// because their readers connect to it.
func (s *Situation) Permanent() []events.PermanentSlot {
	if !s.Settings.UseSlots || s.Settings.Tags.NoFailover && !s.Holds {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(s.Settings.Slots), func(p events.PermanentSlot) bool {
		if p.Name == events.SlotName(s.Self) {
			return true
		}
		if !p.Logical() {
			return false
		}
		// A standby's copy is protected by its feedback, which has to reach the leader.
		return s.nameClashes(p) || !s.Holds && s.slotOnLeader() == ""
	})
}

// nameClashes reports whether a logical slot would take the name of a member's slot. An existing logical slot stays: a new
// member's name must not make a consumer miss changes.
func (s *Situation) nameClashes(p events.PermanentSlot) bool {
	_, taken := s.SlotMember(p.Name)
	have := s.Slot(p.Name)
	exists := have != nil && s.slotFitsEntry(p, *have)
	return p.Logical() && taken && !exists
}

// slotFitsEntry reports whether a slot is the one that an entry means. It still is when its database was renamed: only a change
// of the entry asks for a slot in another database.
func (s *Situation) slotFitsEntry(p events.PermanentSlot, have events.SlotState) bool {
	agreed := s.SeenSlot(p.Name).Database
	sameEntry := agreed == "" || agreed == p.Database
	renamed := p.Logical() && p.Plugin == have.Plugin && sameEntry
	return p.Fits(have) || renamed
}

// Named reports whether the list has a slot of that name.
func Named(slots []events.PermanentSlot, name string) bool {
	return slices.ContainsFunc(slots, func(p events.PermanentSlot) bool { return p.Name == name })
}

// upstreamChain returns a member and the members that it streams through, without the leader.
func (s *Situation) upstreamChain(m events.Member) []events.Member {
	way := []events.Member{m}
	for range s.View.Members { // replicatefrom tags may form a cycle
		var ok bool
		if m, ok = s.View.Member(topology.Follows(*s.View, m, s.View.Leader.Name)); !ok || m.Name == s.View.Leader.Name {
			break
		}
		way = append(way, m)
	}
	return way
}

// slotOnLeader is the leader's slot that this standby's feedback arrives at; empty: a member on the way is tagged nostream.
func (s *Situation) slotOnLeader() string {
	way := s.upstreamChain(events.Member{Name: s.Self, Tags: s.Settings.Tags})
	if top := way[len(way)-1]; !top.Tags.NoStream {
		return events.SlotName(top.Name)
	}
	return ""
}

// RelaysFeedback reports whether this member needs hot_standby_feedback only for other members: it has no copies of
// logical slots, but a member that has some streams through it.
func (s *Situation) RelaysFeedback() bool {
	if !s.Settings.Tags.NoFailover || !slices.ContainsFunc(s.Settings.Slots, events.PermanentSlot.Logical) {
		return false
	}
	return slices.ContainsFunc(s.View.Members, func(m events.Member) bool {
		return !m.Tags.NoFailover && slices.ContainsFunc(s.upstreamChain(m)[1:], func(up events.Member) bool { return up.Name == s.Self })
	})
}

// LastKnown returns the last known position of a permanent slot, here or on a leader. It is 0 if no member is known to
// have had the slot. The memory is needed because Patroni 3.0 removes the positions from the status key when it steps
// down.
func (s *Situation) LastKnown(name string) events.LSN {
	var here events.LSN
	if have := s.Slot(name); have != nil {
		here = cmp.Or(have.Confirmed, have.Position())
	}
	return cmp.Or(s.View.Status.Slot(name), here, s.SeenSlot(name).LSN)
}

// seePermanent remembers the permanent slots. One that is no longer permanent is remembered until it is gone, or is
// only a member's slot.
func (e *planner) seePermanent() {
	if !e.Shared {
		return
	}
	permanent := e.Permanent()
	seen := slices.DeleteFunc(slices.Clone(e.Seen), func(s Seen) bool {
		if !s.Permanent || Named(permanent, s.Name) {
			return false
		}
		have := e.Slot(s.Name)
		if have != nil && Named(e.Settings.Slots, s.Name) {
			return false
		}
		_, member := e.SlotMember(s.Name)
		physical := have != nil && have.Type == events.SlotPhysical
		ofMember := member && physical && e.Settings.UseSlots
		return e.slotAbsent(s.Name) || ofMember
	})
	for _, p := range e.Settings.Slots {
		i := slices.IndexFunc(seen, func(s Seen) bool { return s.Name == p.Name })
		_, member := e.SlotMember(p.Name)
		switch wanted := Named(permanent, p.Name); {
		case e.nameClashes(p):
			e.note(Failed, p.Name, "the logical slot "+p.Name+" has the name of a member's slot: rename it")
			fallthrough
		case !wanted && member:
			if i >= 0 {
				seen[i].Permanent = false
			}
		case i >= 0:
			seen[i].LSN, seen[i].Permanent = e.LastKnown(p.Name), true
			if e.Holds || e.View.Status.Slot(p.Name) != 0 {
				seen[i].At = e.Now
			}
		case wanted || e.Slot(p.Name) != nil:
			seen = append(seen, Seen{Name: p.Name, At: e.Now, LSN: e.LastKnown(p.Name), Permanent: true})
		}
	}
	for i, s := range seen {
		have := e.Slot(s.Name)
		if have != nil && slices.ContainsFunc(e.Settings.Slots, func(p events.PermanentSlot) bool { return p.Fits(*have) }) {
			seen[i].Database = have.Database
		}
		seen[i].Read, seen[i].Stood = e.seeReader(s, have)
	}
	e.Seen = seen
}

// seeReader returns the new Read and Stood of a slot. Only the leader can tell a reader, because the agents advance the copies.
func (s *Situation) seeReader(seen Seen, have *events.SlotState) (read bool, stood events.LSN) {
	physical := have != nil && have.Type == events.SlotPhysical
	switch {
	case !seen.Permanent:
		return false, 0
	case s.wasRead(seen.Name):
		return true, 0
	case !s.Holds || !physical || s.OfMember(seen.Name):
		return false, 0
	case have.Consumer != "" || seen.Stood != 0 && have.Position() > seen.Stood:
		return true, 0
	}
	return false, have.Position()
}

// wasRead reports whether this member or another knows that a permanent physical slot has had a reader.
func (s *Situation) wasRead(name string) bool {
	return s.SeenSlot(name).Read || slices.ContainsFunc(s.View.Members, func(m events.Member) bool {
		r, _ := m.Slot(name)
		return r.Read
	})
}

// planPermanent creates missing permanent slots and drops unwanted ones. The copies of logical slots are left to
// planCopies.
func (e *planner) planPermanent(members memberSlots) {
	if !e.Shared {
		e.planUnsure(members)
		return
	}
	wanted := e.Permanent()
	for _, s := range e.Seen {
		if have := e.Slot(s.Name); s.Permanent && have != nil && !Named(wanted, s.Name) {
			e.planDrop(*have)
			if have.Synced && e.Postgres.InRecovery && !e.Postgres.SyncsSlots {
				e.note(Failed, s.Name, "the slot "+s.Name+" keeps WAL here, and only PostgreSQL may drop it: turn sync_replication_slots on again")
			}
		}
	}
	for _, p := range wanted {
		have := e.Slot(p.Name)
		if e.Holds {
			e.noteRecreated(p, have)
		}
		switch {
		case have != nil && !e.slotFitsEntry(p, *have):
			e.planDrop(*have)
		case have != nil && have.Lost && e.Holds: // a standby's lost slot is left to planPhysical and planCopies
			e.planDrop(*have)
		case p.Logical():
			e.planOriginal(p, have)
		case e.Holds || e.readerAt(p.Name) != 0 || !e.StatusIsLeaders():
			e.planPhysical(p.Name, members, e.readerAt(p.Name))
		case have != nil || members.wants(p.Name):
			// Patroni before 3.2 never publishes the slot's position, and the slot must not fill this disk.
			e.planPhysical(p.Name, members, e.Position)
		}
	}
}

// planOriginal creates a permanent logical slot on the primary, and gives it the failover property if that is needed.
func (e *planner) planOriginal(p events.PermanentSlot, have *events.SlotState) {
	held := e.HoldsConsumers
	switch {
	case !e.PrimaryUp:
	case have == nil:
		e.plan.Logical.Create, e.plan.Logical.Native = append(e.plan.Logical.Create, p), e.Postgres.SyncsSlots || held
	case !held || have.Failover: // only a held consumer's slot needs the failover property
	case have.Confirmed != 0 && p.Fits(*have) && !e.Settings.Pause:
		e.plan.Logical.Enlist = append(e.plan.Logical.Enlist, p)
	}
}

// planUnsure advances the slots that were permanent to the leader's positions, while the dynamic configuration isn't
// known.
func (e *planner) planUnsure(members memberSlots) {
	for _, s := range e.Seen {
		switch have := e.Slot(s.Name); {
		case !s.Permanent || have == nil || have.Lost:
		case have.Type == events.SlotPhysical:
			e.planPhysical(s.Name, members, e.readerAt(s.Name))
		default:
			e.advanceCopy(*have)
		}
	}
}

// noteRecreated adds a note if the reader of the leader's slot can't continue where it was.
func (e *planner) noteRecreated(p events.PermanentSlot, have *events.SlotState) {
	switch {
	case have == nil && e.LastKnown(p.Name) != 0:
		e.note(Recreated, p.Name, "the cluster had it, and "+string(e.Self)+" doesn't")
	case have == nil:
	case have.Lost:
		e.note(Recreated, p.Name, "PostgreSQL has invalidated it, usually for max_slot_wal_keep_size")
	case !e.slotFitsEntry(p, *have):
		e.note(Recreated, p.Name, "its type, database or plugin isn't what slots says")
	case !p.Fits(*have):
		e.note(Failed, p.Name, "the slot "+p.Name+" is in the database "+have.Database+", and slots says "+p.Database+
			": it is kept, but not copied to new standbys until the two agree")
	}
}
