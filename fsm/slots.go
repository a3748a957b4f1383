package fsm

import (
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/slots"
)

// The state of the work on slots.
type (
	PermanentWork = slots.Progress
	SlotJob       = slots.Job
	FailsafeSlots = slots.Relayed
	GaveUp        = slots.GaveUp
)

// SyncSlots is work on the local server's slots.
type SyncSlots slots.Work

// SlotName is the replication slot that a member of that name streams through.
func SlotName(n events.NodeName) string { return events.SlotName(n) }

// slotSituation returns what package slots needs to know. The result is invalid once the state changes.
func (s *State) slotSituation() *slots.Situation {
	w := &s.Permanent
	creating := slices.ContainsFunc(s.Flight, func(f Flight) bool { return f.ID == w.Keep.ID || f.ID == w.Logical.ID })
	at := &slots.Situation{
		Self: s.Self, Now: s.Now, Settings: &s.Settings, Shared: s.Settings.ConfigVersion != 0 && s.Configuration.Unusable == "",
		View: &s.Store.View, Holds: s.holdsLock(), OtherLeads: s.otherLeads(), LeaderSince: s.Store.LeaderSince,
		Postgres: &s.Postgres.State, Position: s.position(), PrimaryUp: s.primaryUp(), Stale: creating || w.Unseen != 0,
		Voted: s.mayHaveVoted(), HoldsConsumers: s.holdsConsumers(), Touched: w.Touched, Memory: w.Memory(s.Slots, s.Stuck),
		Wall: s.Wall, MayAct: s.mayActAsLeader(), Promoted: s.Postgres.Promoted, Following: s.Phase == Following,
		StoreDown: s.storeDown(),
	}
	if s.SiteUpstream != "" || s.Detour.Around != "" {
		routed := s.Settings
		routed.Tags = s.tagsInEffect(routed.Tags)
		at.Settings = &routed
	}
	if s.leadsOnPromises() {
		at.Readers = w.Failsafe.Readers
	}
	return at
}

func (e *effects) keepSlots() {
	w, local := &e.Permanent, e.slotSituation()
	plan := local.Plan()
	e.Slots, e.Stuck = plan.Memory.Seen, plan.Memory.Stuck
	e.publishLoss(w.Apply(local, plan))
	keep, logical := SyncSlots(plan.Keep), SyncSlots(plan.Logical)
	if len(w.Unrecorded) > 0 {
		logical.Create = nil // a re-created slot would hide the loss
		if e.primaryUp() {
			e.keepStatus()
		}
	}
	e.slotJob(&w.Keep, keep, plan.Missing || len(keep.Drop)+len(keep.Stuck)+len(keep.Discard)+len(keep.Remove) > 0)
	e.wakeSlots(plan.TouchAt)
	if e.slotJob(&w.Advance, SyncSlots{Advance: plan.Advance}, len(plan.Advance) > 0) && plan.Touches {
		w.Touched = e.Now
	}
	if e.slotJob(&w.Logical, logical, len(logical.Create)+len(logical.Enlist)+len(logical.Fetch) > 0 || logical.Check != "") {
		w.Checked = logical.Check
	}
	e.wakeSlots(w.Turn(local))
}

// slotJob orders the work if it is needed and due, and reports whether it did.
func (e *effects) slotJob(j *SlotJob, a SyncSlots, needed bool) bool {
	if !needed {
		j.Failed = ""
		return false
	}
	if j.Failed != "" {
		e.Permanent.Note(slots.Failed, "", j.Failed)
	}
	e.wakeSlots(j.Again)
	if e.Now < j.Again || slices.ContainsFunc(e.Flight, func(f Flight) bool { return f.ID == j.ID }) {
		return false
	}
	j.ID, j.Notable = e.order(a), len(a.Advance) == 0
	return true
}

func (s *State) wakeSlots(at events.Instant) {
	if next := &s.Postgres.SlotsAgain; at > s.Now && (*next <= s.Now || at < *next) {
		*next = at
	}
}

func (s *State) publishLoss(lost bool) {
	if lost {
		s.Publish.hurryStatus()
	}
}

func (s *State) inheritSlots() {
	local := s.slotSituation()
	s.publishLoss(s.Permanent.Inherit(local))
	s.Slots = local.Seen
}

// outcomeSlots has PostgreSQL observed before more slot work is done, whatever the outcome.
func (e *effects) outcomeSlots(ev events.ActionFinished) {
	e.Permanent.Finish(ev, e.Now, e.Settings.LoopWait)
	e.order(ObservePostgres{})
}

// notePrimarySlots records a primary's slot positions, but only if this member gives it a promise.
func (s *State) notePrimarySlots(ev events.FailsafeAsked) {
	if ReplacedSender(ev) != "" || s.refusesPromise(ev.From) != "" {
		return
	}
	s.Permanent.Failsafe = FailsafeSlots{}
	if ev.Slots != nil {
		s.Permanent.Failsafe = FailsafeSlots{From: ev.From, Told: *ev.Slots}
	}
}

func (s *State) noteStandbyPosition(ev events.FailsafeAnswered) {
	if ev.ID == s.Failsafe.Round.ID && ev.Position != 0 {
		s.Permanent.Failsafe.NoteReader(SlotName(ev.Member), ev.Position)
	}
}

// followFailsafeSlots advances a standby's slots to the primary's positions. The leader key may have expired by now, so
// the history key decides whether both are on the same timeline. No slot is created or dropped.
func (e *effects) followFailsafeSlots() {
	f, promise := e.Permanent.Failsafe, e.Failsafe.Promise
	if len(f.Told) == 0 {
		return
	}
	// Positions from a primary that was replaced, or is on another timeline, would advance a slot past changes that its consumer has
	// not had.
	promised := f.From == promise.To && e.Now < promise.Until
	replaced := e.otherLeads() && e.leader().Name != f.From
	streams := e.Phase == Following && e.standbyUp() && e.pg().Streaming
	if !promised || replaced || !streams {
		return
	}
	if e.pg().Timeline != max(e.view().History.Timeline(), 1) {
		return
	}
	if advance := e.slotSituation().Follow(f.Told); len(advance) > 0 {
		e.slotJob(&e.Permanent.Advance, SyncSlots{Advance: advance}, true)
	}
}

func (s *State) holdsConsumers() bool {
	return s.Settings.HoldConsumers && events.CanHoldConsumers(s.pg().ServerVersion)
}

// SlotLosses are the losses that no operator has acknowledged yet.
func (s *State) SlotLosses() []events.SlotLoss { return s.Permanent.Losses(s.view().Status) }

// RestartDue reports whether this standby is about to be restarted for copies of logical slots, so that commands can wait for that.
func (s *State) RestartDue() bool {
	if s.Phase == Restarting {
		return len(s.pg().SlotCopies) > 0
	}
	return (s.Phase == Following || s.Phase == Starting) && s.Permanent.RestartDue(s.slotSituation())
}

// SlotReports says for each permanent slot whether its consumer could go on here. Members' slots are left out.
func (s *State) SlotReports() []events.SlotReport { return s.slotSituation().Reports() }

// LocalSlots names the logical slots of this primary that no successor would have.
func (s *State) LocalSlots() []string { return s.slotSituation().Local() }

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

// noteSlotsObserved takes the time at which an observation began. One from before the last work on slots doesn't show its result.
func (s *State) noteSlotsObserved(began events.Instant) {
	if began >= s.Permanent.Unseen {
		s.Permanent.Unseen = 0
	}
}

// markSlotRemoved has a member's slot dropped without the usual wait for that member.
func (s *State) markSlotRemoved(name string) {
	s.Slots = slices.Clone(s.Slots)
	for i, seen := range s.Slots {
		if seen.Name == name && !seen.Permanent {
			s.Slots[i].Removed = true
		}
	}
}
