package fsm

import (
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/slots"
)

// SlotName is the replication slot that a member of that name streams through.
func SlotName(n events.NodeName) string { return events.SlotName(n) }

// slotSituation returns what package slots needs to know. The result is invalid once the state changes.
func (s *State) slotSituation() *slots.Situation {
	w := &s.Permanent
	creating := slices.ContainsFunc(s.Flight, func(f Flight) bool { return f.ID == w.Keep.ID || f.ID == w.Logical.ID })
	at := &slots.Situation{
		Self: s.Self, Now: s.Now, Settings: &s.Settings, Shared: s.Settings.ConfigVersion != 0 && s.Configuration.Unusable == "",
		View: &s.Store.View, Holds: s.holds(), OtherLeads: s.otherLeads(), LeaderSince: s.Store.LeaderSince,
		Postgres: &s.Postgres.State, Position: s.position(), PrimaryUp: s.primaryUp(), Stale: creating || w.Unseen != 0,
		Voted: s.abstains(), HoldsConsumers: s.holdsConsumers(), Touched: w.Touched,
		Memory: slots.Memory{
			Seen: s.Slots, Stuck: s.Stuck, Copies: w.Copies, Under: w.Under, Through: w.Through, Checked: w.Checked,
			Restarts: w.Restarts, RestartAfter: w.RestartAfter,
		},
	}
	if s.SiteUpstream != "" || s.Detour.Around != "" {
		routed := s.Settings
		routed.Tags = s.routed(routed.Tags)
		at.Settings = &routed
	}
	if s.onPromises() {
		at.Readers = w.Failsafe.Readers
	}
	return at
}

// keepSlots orders the work that package slots has planned for the local server.
func (e *effects) keepSlots() {
	w, plan := &e.Permanent, e.slotSituation().Plan()
	m := plan.Memory
	e.Slots, e.Stuck, w.Notes = m.Seen, m.Stuck, plan.Notes
	w.Copies, w.Under, w.Through, w.Checked = m.Copies, m.Under, m.Through, m.Checked
	w.Restarts, w.RestartAfter = m.Restarts, m.RestartAfter
	e.noteCopyTurn()
	e.noteAhead()
	keep, logical := SyncSlots(plan.Keep), SyncSlots(plan.Logical)
	if e.recordLosses() {
		logical.Create = nil // a re-created slot would hide the loss
	}
	e.slotJob(&w.Keep, keep, plan.Missing || len(keep.Drop)+len(keep.Stuck)+len(keep.Discard)+len(keep.Remove) > 0)
	e.wakeSlots(plan.TouchAt)
	if e.slotJob(&w.Advance, SyncSlots{Advance: plan.Advance}, len(plan.Advance) > 0) && plan.Touches {
		w.Touched = e.Now
	}
	if e.slotJob(&w.Logical, logical, len(logical.Create)+len(logical.Enlist)+len(logical.Fetch) > 0 || logical.Check != "") {
		w.Checked = logical.Check
	}
	e.wakeSlots(e.copyTurn())
}

// slotJob orders the work if it is needed and due, and reports whether it did.
func (e *effects) slotJob(j *SlotJob, a SyncSlots, needed bool) bool {
	if !needed {
		j.Failed = ""
		return false
	}
	if j.Failed != "" {
		e.noteSlot(slots.Failed, "", j.Failed)
	}
	e.wakeSlots(j.Again)
	if e.Now < j.Again || slices.ContainsFunc(e.Flight, func(f Flight) bool { return f.ID == j.ID }) {
		return false
	}
	j.ID, j.Notable = e.order(a), len(a.Advance) == 0
	return true
}

// wakeSlots makes sure that the state machine is stepped no later than at that time.
func (s *State) wakeSlots(at events.Instant) {
	if next := &s.Postgres.SlotsAgain; at > s.Now && (*next <= s.Now || at < *next) {
		*next = at
	}
}

func (s *State) noteSlot(kind slots.News, slot, why string) {
	s.Permanent.Notes = append(slices.Clone(s.Permanent.Notes), slots.Note{Kind: kind, Slot: slot, Why: why})
}

// inheritSlots makes a new leader keep slots for the same members as the previous leader did. That one is among them,
// and needs the WAL since the failover when it returns.
func (s *State) inheritSlots() {
	if !s.Settings.UseSlots {
		return
	}
	s.inheritCopies()
	s.Permanent.Keep.Again, s.Permanent.Logical.Again = 0, 0
	names := s.view().Status.RetainSlots
	s.Slots = slices.DeleteFunc(slices.Clone(s.Slots), func(have slots.Seen) bool {
		return !have.Permanent && slices.Contains(names, have.Name)
	})
	for _, name := range names {
		if name != SlotName(s.Self) && !s.slotSituation().SeenSlot(name).Permanent {
			s.Slots = append(s.Slots, slots.Seen{Name: name, At: s.Now})
		}
	}
}

// outcomeSlots has PostgreSQL observed before more slot work is done, whatever the outcome. After a success the pause
// is short, so that a member that joins now need not wait a loop_wait for its slot.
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

// SlotReports says for each permanent slot whether its consumer could go on here. Members' slots are left out.
func (s *State) SlotReports() []events.SlotReport { return s.slotSituation().Reports() }

// RelaysFeedback reports whether this member needs hot_standby_feedback only for the standbys that stream through it.
func (s *State) RelaysFeedback() bool { return s.slotSituation().RelaysFeedback() }

// StuckSlots names the slots that retain WAL on this standby, although nothing reads or advances them.
func (s *State) StuckSlots() string {
	var names []string
	for _, slot := range s.Stuck {
		if !slot.Moved && slot.LSN != 0 {
			names = append(names, slot.Name)
		}
	}
	return strings.Join(names, ", ")
}
