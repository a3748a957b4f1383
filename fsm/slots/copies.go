package slots

import (
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/topology"
)

// A standby can't create a logical slot at a past position. So it fetches the primary's slot, and installs that copy by
// a restart. From then on it advances the copy to the consumer's position, which the leader publishes (ADR 0028).

// CopyGrace is how long a copy may be missing or unprotected before that is reported.
const CopyGrace = time.Minute

// Copied returns the logical slots of which this standby should have copies.
func (s *Situation) Copied() []events.PermanentSlot {
	if !s.Postgres.InRecovery || !s.Shared {
		return nil
	}
	return slices.DeleteFunc(s.Permanent(), func(p events.PermanentSlot) bool { return !p.Logical() })
}

// syncsSlots reports whether PostgreSQL itself synchronizes the slots with the failover property. It does so only on a
// standby that streams directly from the primary.
func (s *Situation) syncsSlots() bool {
	return s.Postgres.SyncsSlots && s.slotOnLeader() == events.SlotName(s.Self)
}

// OnLeadersTimeline reports whether a position means the same here as on the leader.
func (s *Situation) OnLeadersTimeline() bool {
	m, _ := s.View.Member(s.View.Leader.Name)
	return s.OtherLeads && m.IsPrimary() && m.Timeline == s.Postgres.Timeline
}

// advanceLimit returns the position up to which physical slots may be advanced here. While a copy is missing, they retain
// the WAL that it will need. Otherwise the slot of a consumer that always lags could never be copied.
func (s *Situation) advanceLimit() events.LSN {
	if !s.Postgres.InRecovery {
		return s.Position
	}
	to := s.Postgres.Replayed
	for _, p := range s.Copied() {
		if at := s.LeaderSlot(p.Name); at != 0 && s.Slot(p.Name) == nil {
			to = min(to, at)
		}
	}
	return to
}

// advanceCopy advances a copy, but never beyond the replayed position. If this member takes over, later positions will
// belong to different changes.
func (e *planner) advanceCopy(have events.SlotState) {
	to := min(e.LeaderSlot(have.Name), e.Postgres.Replayed)
	ours := !have.Active && !have.Synced // neither a reader nor PostgreSQL advances it
	if ours && to > have.Confirmed && e.OnLeadersTimeline() {
		e.move(have, to)
	}
}

// planCopies plans the next step for each copy that is not safe yet. A copy is safe when its consumer could continue on it after a
// failover.
func (e *planner) planCopies() {
	wanted := e.Copied()
	if len(wanted) > 0 {
		// The checks start again under a new primary, which has retained no catalog rows for the copies yet. They also do when this
		// standby's feedback reaches the primary through another slot.
		if e.Under != e.LeaderSince || e.Through != "" && e.Through != e.slotOnLeader() {
			e.Under, e.Copies, e.Checked = e.LeaderSince, nil, ""
		}
		e.Through = e.slotOnLeader()
	}
	var copies []Copy
	var ask copyQuestions
	for _, p := range wanted {
		c := Copy{Name: p.Name, Since: e.Now}
		if i := slices.IndexFunc(e.Copies, func(c Copy) bool { return c.Name == p.Name }); i >= 0 {
			c = e.Copies[i]
		}
		lacks := e.planCopy(&ask, p, &c)
		switch {
		case lacks == "":
			e.note(Safe, p.Name, "")
			c.Restarts, c.RestartAfter = 0, 0
		case c.Safe:
			c.Since = e.Now
		case e.Now.Sub(c.Since) > CopyGrace:
			e.note(Unsafe, p.Name, lacks)
		}
		c.Safe = lacks == ""
		copies = append(copies, c)
	}
	e.Copies = copies
	for _, name := range e.Postgres.SlotCopies {
		if e.Shared && !Named(wanted, name) && e.Slot(name) == nil {
			e.plan.Keep.Discard = append(e.plan.Keep.Discard, name)
		}
	}
	e.planQuestions(ask)
}

// copyQuestions are the slots that the primary is needed for.
type copyQuestions struct {
	fetch []events.PermanentSlot
	check []string
	// seed is set if PostgreSQL's own synchronization can't create one of the copies, or has not done so for a long time.
	// It can't while the consumer lags.
	seed bool
}

// planCopy returns what keeps the copy from being safe; empty: nothing.
func (e *planner) planCopy(ask *copyQuestions, p events.PermanentSlot, c *Copy) string {
	have, from := e.Slot(p.Name), c.From
	c.From = 0
	switch {
	case slices.Contains(e.Postgres.SlotCopies, p.Name):
		return "its copy waits for a restart of PostgreSQL"
	case have == nil, have.Synced && !e.syncsSlots(): // a slot that PostgreSQL has once synchronized can be neither advanced nor dropped
		if e.LeaderSlot(p.Name) == 0 {
			return "the leader has not published that it has the slot"
		}
		ask.fetch, ask.seed = append(ask.fetch, p), ask.seed || !c.Safe && e.Now.Sub(c.Since) > CopyGrace
		return "there is no copy here yet"
	case !e.slotFitsEntry(p, *have):
		return "another slot with the same name exists here"
	case have.Lost:
		e.note(Lost, p.Name, "")
		e.planDrop(*have)
		return "PostgreSQL has invalidated the copy"
	case have.Synced:
		e.watchSynced(ask, p, c, *have)
		return e.report(p).Lacks
	}
	e.advanceCopy(*have)
	if why := e.outdatedCopy(*have); why != "" { // it stays until the new copy takes its place
		ask.fetch, ask.seed = append(ask.fetch, p), true
		return why
	}
	c.From = from
	switch {
	case from == 0:
		ask.check = append(ask.check, p.Name)
		return "the primary is not known to retain the catalog rows that the copy needs: hot_standby_feedback must be on here, " +
			"and on each member in between"
	case have.Confirmed < from:
		return "the copy has not yet reached the position from which the primary retains its catalog rows"
	default:
		return ""
	}
}

// watchSynced detects a copy that PostgreSQL no longer synchronizes. It stays usable, but retains WAL. A copy that is
// ahead of the original also stops the synchronization of the other slots, and is replaced. A former primary's slot can
// be ahead until the consumer reads again.
func (e *planner) watchSynced(ask *copyQuestions, p events.PermanentSlot, c *Copy, have events.SlotState) {
	original := e.LeaderSlot(p.Name)
	lags := original != 0 && original != have.Confirmed
	standsStill := c.LSN == have.Confirmed && e.Postgres.Streaming
	switch {
	case !lags || !standsStill:
		c.LSN, c.Moved = have.Confirmed, e.Now
	case e.Now.Sub(c.Moved) < 2*CopyGrace: // its worker sleeps for up to half a minute
	case have.Confirmed > original:
		ask.fetch, ask.seed = append(ask.fetch, p), true
	default:
		e.note(Failed, p.Name, "PostgreSQL doesn't synchronize the slot "+p.Name+", which retains WAL here: its log says why")
	}
}

// outdatedCopy says why a copy has to be replaced; empty: it needn't.
func (s *Situation) outdatedCopy(have events.SlotState) string {
	switch original, known := s.original(have.Name); {
	case s.LeaderSlot(have.Name) == 0:
		return ""
	case known && (original.TwoPhase != have.TwoPhase || original.Failover != have.Failover):
		return "two_phase or failover was changed on the primary after the copy was made"
	case have.Failover && s.syncsSlots():
		return "the copy blocks PostgreSQL's own slot synchronization"
	}
	return ""
}

// planQuestions plans the requests to the primary, as long as this member streams on the primary's timeline.
func (e *planner) planQuestions(ask copyQuestions) {
	streams := e.Postgres.Streaming && e.OnLeadersTimeline()
	if len(ask.fetch)+len(ask.check) == 0 || !streams || e.Voted {
		return
	}
	if e.plan.Logical.From = topology.Address(*e.View, e.View.Leader.Name); e.plan.Logical.From == nil {
		return
	}
	ask.fetch = slices.DeleteFunc(ask.fetch, func(p events.PermanentSlot) bool { return e.Now < restartAfter(e.Copies, p.Name) })
	if len(ask.fetch) > 0 {
		e.plan.Logical.Fetch, e.plan.Logical.Native, e.plan.Logical.Seed = ask.fetch, e.syncsSlots(), ask.seed && e.syncsSlots()
	}
	if len(ask.check) > 0 { // in turns, so that one which fails holds up no other
		next := (slices.Index(ask.check, e.Checked) + 1) % len(ask.check)
		e.plan.Logical.Check, e.plan.Logical.Through = ask.check[next], e.slotOnLeader()
	}
}
