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

// keepSlots brings the local server's slots in line. Those that are neither a member's nor were ever permanent
// aren't touched, but for logical ones that are stuck on a standby.
func (e *effects) keepSlots() {
	w := &e.Permanent
	w.Notes = nil
	members := e.memberSlots()
	e.seePermanent()
	plan := slotPlan{keep: SyncSlots{Want: []string{}, Stuck: e.stuckSlots()}}
	e.planMembers(&plan, members)
	e.planPermanent(&plan, members)
	e.planCopies(&plan)
	e.noteAhead()
	if e.recordLosses() {
		plan.logical.Create = nil // once it is there again, nothing else would tell of the loss
	}
	keep, logical := plan.keep, plan.logical
	e.slotJob(&w.Keep, keep, plan.missing || len(keep.Drop)+len(keep.Stuck)+len(keep.Discard)+len(keep.Remove) > 0)
	touches := e.planTouches(&plan)
	if e.slotJob(&w.Advance, SyncSlots{Advance: plan.advance}, len(plan.advance) > 0) && touches {
		w.Touched = e.Now
	}
	if e.slotJob(&w.Logical, logical, len(logical.Create)+len(logical.Enlist)+len(logical.Fetch) > 0 || logical.Check != "") {
		w.Checked = logical.Check
	}
	e.wakeSlots(e.copyTurn())
}

// slotPlan is what is to be done, by the kind of work.
type slotPlan struct {
	keep, logical SyncSlots
	missing       bool // one of keep.Want
	advance       map[string][]events.SlotAt
}

func (p *slotPlan) move(have events.SlotState, to events.LSN) {
	if p.advance == nil {
		p.advance = map[string][]events.SlotAt{}
	}
	p.advance[have.Database] = append(p.advance[have.Database], events.SlotAt{Name: have.Name, LSN: to})
}

// planTouches advances idle slots to where they are, and reports whether it is time for that. Otherwise idle_replication_slot_timeout
// would invalidate the copy of a slot whose consumer confirms nothing, or the slot of a delayed replica. A permanent slot on the primary
// is left to that timeout, and a member's slot ends by member_slots_ttl.
func (e *effects) planTouches(plan *slotPlan) bool {
	due := e.Permanent.Touched.Add(e.pg().SlotTimeout / 3)
	if e.wakeSlots(due); e.pg().SlotTimeout == 0 || e.Now < due {
		return false
	}
	for _, seen := range e.Slots {
		have := e.slot(seen.Name)
		if have == nil || have.Active || have.Synced || have.Position() == 0 || seen.Permanent && !e.pg().InRecovery {
			continue
		}
		if !slices.ContainsFunc(plan.advance[have.Database], func(at events.SlotAt) bool { return at.Name == have.Name }) {
			plan.move(*have, have.Position())
		}
	}
	return true
}

// slotJob orders work that is needed when its time has come, and reports whether it did.
func (e *effects) slotJob(j *SlotJob, a SyncSlots, needed bool) bool {
	if !needed {
		j.Failed = ""
		return false
	}
	if j.Failed != "" {
		e.noteSlot(SlotFailed, "", j.Failed)
	}
	e.wakeSlots(j.Again)
	if e.Now < j.Again || slices.ContainsFunc(e.Flight, func(f Flight) bool { return f.ID == j.ID }) {
		return false
	}
	j.ID, j.Notable = e.order(a), len(a.Advance) == 0
	return true
}

// wakeSlots has the machine stepped at that time, or earlier.
func (s *State) wakeSlots(at events.Instant) {
	if next := &s.Postgres.SlotsAgain; at > s.Now && (*next <= s.Now || at < *next) {
		*next = at
	}
}

func (s *State) noteSlot(kind SlotNews, slot, why string) {
	s.Permanent.Notes = append(slices.Clone(s.Permanent.Notes), SlotNote{Kind: kind, Slot: slot, Why: why})
}

// memberSlots are the other members' slots by what they are here: fed ones are to be streamed through, spare ones keep
// WAL for the day on which they are, and the unwanted are left from another time.
type memberSlots struct{ fed, spare, unwanted []string }

func (s *State) memberSlots() (out memberSlots) {
	spares := s.Settings.MemberSlotsTTL > 0 && (s.holds() || !s.Settings.Tags.NoFailover)
	for _, m := range s.view().Members {
		switch name := SlotName(m.Name); {
		case m.Name == s.Self:
		case s.feeds(m):
			out.fed = append(out.fed, name)
		case spares && !m.Tags.NoStream:
			out.spare = append(out.spare, name)
		default:
			out.unwanted = append(out.unwanted, name)
		}
	}
	for _, name := range s.view().Status.RetainSlots {
		if spares && !s.holds() && name != SlotName(s.Self) && !out.wants(name) && !slices.Contains(out.unwanted, name) {
			out.spare = append(out.spare, name)
		}
	}
	return out
}

func (m memberSlots) wants(name string) bool {
	return slices.Contains(m.fed, name) || slices.Contains(m.spare, name)
}

// planMembers keeps the members' slots, and that of one that vanished for member_slots_ttl, so that it finds its WAL
// when it comes back. The slot of a member that is there and gets nowhere would keep WAL until the disk is full: it is made
// anew each time that it stood still for as long, and keeps later WAL then. Without use_slots those that are remembered end.
func (e *effects) planMembers(plan *slotPlan, members memberSlots) {
	if e.Settings.UseSlots {
		e.seeSlots(members)
	}
	over := func(s SlotSeen) bool {
		keep := e.Settings.MemberSlotsTTL
		if members.wants(s.Name) {
			keep = max(keep, time.Minute) // time enough to connect
		} else if s.Removed {
			return true
		}
		return !e.Settings.UseSlots || slices.Contains(members.unwanted, s.Name) || e.Now.Sub(s.At) > keep
	}
	unneeded := func(s SlotSeen) bool { return over(s) || !e.holds() && !members.wants(s.Name) }
	// One whose time is over is remembered until it is seen to be gone.
	e.Slots = slices.DeleteFunc(slices.Clone(e.Slots), func(s SlotSeen) bool { return !s.Permanent && e.absent(s.Name) && unneeded(s) })
	for _, s := range e.Slots {
		switch have := e.slot(s.Name); {
		case s.Permanent, have == nil && unneeded(s):
		case !over(s):
			e.planPhysical(plan, s.Name, members, e.readerAt(s.Name))
			e.followDelayed(plan, s.Name, members)
		case have.Type == events.SlotPhysical:
			e.planDrop(plan, *have)
		}
	}
}

// followDelayed advances the slot of a delayed replica that doesn't stream yet. With a restore_command it may never.
func (e *effects) followDelayed(plan *slotPlan, name string, members memberSlots) {
	m, _ := e.slotMember(name)
	have, to := e.slot(name), min(m.ReplayLSN, e.releasable())
	if m.AwaitsDelay && slices.Contains(members.fed, name) && have != nil && !have.Active && have.Position() != 0 && laterSegment(to, have.RestartLSN) {
		plan.move(*have, to)
	}
}

// planPhysical keeps a physical slot. One whose reader streams from another member follows that reader's position.
func (e *effects) planPhysical(plan *slotPlan, name string, members memberSlots, reader events.LSN) {
	have := e.slot(name)
	spare := slices.Contains(members.spare, name) || slices.Contains(members.unwanted, name) || !e.holds() && !slices.Contains(members.fed, name)
	if have != nil && have.Type == events.SlotPhysical {
		// Only a reader moves an xmin, which a standby's feedback would hold up on the primary for ever.
		useless := have.Lost || spare && (have.HoldsRows && !e.awaitsReader(name, reader) || have.RestartLSN == 0)
		if have.Lost {
			e.noteSlot(SlotLost, name, "")
		}
		if useless && e.planDrop(plan, *have) {
			return // it is made anew once it is gone
		}
		if to := min(reader, e.releasable()); spare && !have.Active && have.Position() != 0 && laterSegment(to, have.RestartLSN) {
			plan.move(*have, to)
		}
	}
	plan.keep.Want = append(plan.keep.Want, name)
	plan.missing = plan.missing || have == nil
}

// awaitsReader reports whether a permanent slot keeps WAL for its reader that a new slot would not: that begins at the last restartpoint.
func (s *State) awaitsReader(slot string, reader events.LSN) bool {
	return s.seenSlot(slot).Permanent && reader <= s.pg().Data.RedoLSN
}

// laterSegment reports whether a may lie in a later file of the WAL than b; the smallest have a megabyte. A physical slot
// frees nothing by a shorter way, which would cost a connection each heartbeat.
func laterSegment(a, b events.LSN) bool { return a>>20 > b>>20 }

// planDrop drops a slot if that is allowed now, and reports whether it is.
func (e *effects) planDrop(plan *slotPlan, have events.SlotState) bool {
	switch {
	case have.Active || e.Settings.Pause || e.ignores(have) || have.Synced && e.pg().InRecovery:
		return false
	case have.Type == events.SlotPhysical:
		plan.keep.Drop = append(plan.keep.Drop, have.Name)
	case e.pg().InRecovery:
		plan.keep.Discard = append(plan.keep.Discard, have.Name)
	default:
		plan.keep.Remove = append(plan.keep.Remove, have.Name)
	}
	return true
}

// readerAt is where the reader of a physical slot is; 0: nobody says. The leader goes by the member's own word, and so
// does everybody under a Patroni before 4, which publishes no member's slot.
func (s *State) readerAt(slot string) events.LSN {
	if at := s.leaderSlot(slot); at != 0 || !s.holds() && !s.statusIsLeaders() {
		return at
	}
	m, _ := s.slotMember(slot)
	return max(m.XLogLocation, s.failsafeReader(slot))
}

// slotMember is the member whose slot has that name.
func (s *State) slotMember(slot string) (events.Member, bool) {
	for _, m := range s.view().Members {
		if SlotName(m.Name) == slot {
			return m, true
		}
	}
	return events.Member{}, false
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

// absent reports whether a slot is known not to exist: no job may have made it since the last look.
func (s *State) absent(name string) bool {
	w := &s.Permanent
	making := slices.ContainsFunc(s.Flight, func(f Flight) bool { return f.ID == w.Keep.ID || f.ID == w.Logical.ID })
	return s.slot(name) == nil && !making && w.Unseen == 0
}

// seeSlots notes which slots are of use now, and which others there are that are members'.
func (e *effects) seeSlots(members memberSlots) {
	seen := slices.Clone(e.Slots)
	for _, name := range slices.Concat(members.fed, members.spare, members.unwanted, e.view().Status.RetainSlots) {
		known := slices.ContainsFunc(seen, func(s SlotSeen) bool { return s.Name == name })
		if !known && (members.wants(name) || e.slot(name) != nil && name != SlotName(e.Self)) {
			seen = append(seen, SlotSeen{Name: name, At: e.Now})
		}
	}
	for i, s := range seen {
		if s.Permanent {
			continue
		}
		if s.Removed {
			_, back := e.slotMember(s.Name)
			seen[i].Removed = !back
		}
		have := e.slot(s.Name)
		used := have != nil && have.Active || members.wants(s.Name) && (have == nil || e.comes(s.Name))
		if have != nil && slices.Contains(members.spare, s.Name) {
			used = used || have.RestartLSN != s.LSN || !laterSegment(e.releasable(), have.RestartLSN)
			seen[i].LSN = have.RestartLSN
		}
		if used || e.Settings.Pause { // who is stopped in maintenance mode comes back after it
			seen[i].At = e.Now
		}
	}
	slices.SortFunc(seen, func(a, b SlotSeen) int { return strings.Compare(a.Name, b.Name) })
	e.Slots = seen
}

// comes reports whether the member of a slot is being copied or started, or waits for its recovery_min_apply_delay: it will need
// the WAL since then.
func (s *State) comes(slot string) bool {
	return slices.ContainsFunc(s.view().Members, func(m events.Member) bool {
		return SlotName(m.Name) == slot && (m.State == "creating replica" || m.State == "starting" || m.AwaitsDelay)
	})
}

// inheritSlots: a new holder keeps slots for those that the one before it kept them for. That
// one itself is among them, and needs the WAL since then when it comes back.
func (s *State) inheritSlots() {
	if !s.Settings.UseSlots {
		return
	}
	s.inheritCopies()
	s.Permanent.Keep.Again, s.Permanent.Logical.Again = 0, 0
	names := s.view().Status.RetainSlots
	s.Slots = slices.DeleteFunc(slices.Clone(s.Slots), func(have SlotSeen) bool { return !have.Permanent && slices.Contains(names, have.Name) })
	for _, name := range names {
		if name != SlotName(s.Self) && !s.seenSlot(name).Permanent {
			s.Slots = append(s.Slots, SlotSeen{Name: name, At: s.Now})
		}
	}
}

// seenSlot is what is remembered of a slot; zero: nothing.
func (s *State) seenSlot(name string) SlotSeen {
	if i := slices.IndexFunc(s.Slots, func(seen SlotSeen) bool { return seen.Name == name }); i >= 0 {
		return s.Slots[i]
	}
	return SlotSeen{}
}

// outcomeSlots: what came of it is seen before more is done, whatever the outcome says. A member that comes
// now is not to wait a heartbeat for its slot.
func (e *effects) outcomeSlots(ev events.ActionFinished) {
	w, again := &e.Permanent, e.Settings.LoopWait
	job := &w.Keep
	switch ev.ID {
	case w.Advance.ID:
		job = &w.Advance
	case w.Logical.ID:
		job = &w.Logical
		e.copyChecked(ev.Result.Position)
	}
	if ev.Class == events.Done && (job != &w.Logical || ev.Result.Position != 0) {
		again = min(again, time.Second)
	}
	if job != &w.Advance {
		w.Unseen = e.Now
	}
	*job = SlotJob{Again: e.Now.Add(again), Failed: ev.Why}
	e.order(ObservePostgres{})
}
