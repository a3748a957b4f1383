package slots

import (
	"slices"

	"github.com/pgregent/regent/events"
)

// Work is work on the local server's slots. None that is in use is touched, and all of it may be done twice.
type Work struct {
	// Want are physical slots to create if they are missing. Drop are physical slots to drop.
	Want []string `json:"want,omitzero"`
	Drop []string `json:"drop,omitempty"`
	// Crowding are those of Drop whose WAL is filling the disk. Only a checkpoint frees it.
	Crowding []string `json:"crowding,omitempty"`
	// Stuck and Discard are logical slots to drop on a standby only, Remove on a primary only.
	Stuck   []string `json:"stuck,omitempty"`
	Discard []string `json:"discard,omitempty"`
	Remove  []string `json:"remove,omitempty"`
	// Advance is never combined with other work. The slots are listed by database, physical ones under the empty name.
	Advance map[string][]events.SlotAt `json:"advance,omitempty"`
	// Create are logical slots to create on a primary. Fetch are those to copy from the primary at From, for the next
	// start.
	Create []events.PermanentSlot `json:"create,omitempty"`
	Fetch  []events.PermanentSlot `json:"fetch,omitempty"`
	// Enlist are logical slots on a primary that are to get the failover property.
	Enlist []events.PermanentSlot `json:"enlist,omitempty"`
	From   *events.Upstream       `json:"from,omitempty"`
	// Native creates slots with the failover property. Such slots are not fetched, because PostgreSQL synchronizes them
	// itself.
	Native bool `json:"native,omitempty"`
	// Seed fetches them anyway, and PostgreSQL synchronizes them from then on.
	Seed bool `json:"seed,omitempty"`
	// Check is a copy whose catalog rows the primary has to retain, by its physical slot Through. The outcome's Position
	// says from where on it does, and is 0 if it doesn't.
	Check   string `json:"check,omitempty"`
	Through string `json:"through,omitempty"`
}

// Plan is what is to be done now. Its three kinds of work run in parallel, so that no member has to wait for its slot
// behind slow work.
type Plan struct {
	// Keep creates physical slots, and drops slots. Missing is set if one of Keep.Want doesn't exist.
	Keep    Work
	Missing bool
	// Advance has the slots to advance, as in Work.
	Advance map[string][]events.SlotAt
	// Logical is the work that waits for transactions or for the primary.
	Logical Work
	// Touches is set if Advance includes the idle slots, which is due from TouchAt on.
	Touches bool
	TouchAt events.Instant
	// Notes are what an operator is to know now.
	Notes []Note
	// Memory goes into the next Situation.
	Memory Memory
}

// planner makes a plan. It has its own copy of the situation, and changes the Memory in that.
type planner struct {
	Situation
	plan Plan
}

// Plan decides what is to be done to the slots of a leader's primary, or of a standby that follows one.
func (s *Situation) Plan() Plan {
	e := planner{Situation: *s}
	members := e.memberSlots()
	e.seePermanent()
	e.plan.Keep = Work{Want: []string{}, Stuck: e.stuckSlots()}
	e.planMembers(members)
	e.planLeftovers(s.Stuck, members)
	e.planPermanent(members)
	e.planCopies()
	e.planTouches()
	e.plan.Memory = e.Memory
	return e.plan
}

// Follow advances a standby's slots to the positions that its primary has sent in failsafe mode. It creates and drops
// none.
func (s *Situation) Follow(told events.SlotPositions) map[string][]events.SlotAt {
	e := planner{Situation: *s}
	for _, seen := range e.Seen {
		have, to := e.Slot(seen.Name), min(positionOf(told, seen.Name), e.Postgres.Replayed)
		if !slotHasNoReader(have) || have.Synced {
			continue
		}
		logicalLags := have.Type == events.SlotLogical && to > have.Confirmed
		physicalLags := have.Type == events.SlotPhysical && LaterSegment(to, have.RestartLSN)
		if logicalLags || physicalLags {
			e.move(*have, to)
		}
	}
	return e.plan.Advance
}

// planTouches advances idle slots to their own position, which counts as a use. Otherwise idle_replication_slot_timeout would
// invalidate the copy of a slot whose consumer confirms nothing, or the slot of a delayed replica. A permanent slot on the primary
// is left to that timeout, and a member's slot ends as planMembers says.
func (e *planner) planTouches() {
	e.plan.TouchAt = e.Touched.Add(e.Postgres.SlotTimeout / 3)
	if e.Postgres.SlotTimeout == 0 || e.Now < e.plan.TouchAt {
		return
	}
	e.plan.Touches = true
	for _, seen := range e.Seen {
		have := e.Slot(seen.Name)
		leftToTimeout := seen.Permanent && !e.Postgres.InRecovery
		if !slotHasNoReader(have) || have.Synced || leftToTimeout {
			continue
		}
		if !slices.ContainsFunc(e.plan.Advance[have.Database], func(at events.SlotAt) bool { return at.Name == have.Name }) {
			e.move(*have, have.Position())
		}
	}
}

// planDrop drops a slot if that is allowed now, and reports whether it is.
func (e *planner) planDrop(have events.SlotState) bool {
	switch {
	case have.Active || e.Settings.Pause || e.Ignores(have):
		return false
	case have.Synced && e.Postgres.InRecovery: // only PostgreSQL may drop it
		return false
	case have.Type == events.SlotPhysical:
		e.plan.Keep.Drop = append(e.plan.Keep.Drop, have.Name)
	case e.Postgres.InRecovery:
		e.plan.Keep.Discard = append(e.plan.Keep.Discard, have.Name)
	default:
		e.plan.Keep.Remove = append(e.plan.Keep.Remove, have.Name)
	}
	return true
}

func (e *planner) move(have events.SlotState, to events.LSN) {
	if e.plan.Advance == nil {
		e.plan.Advance = map[string][]events.SlotAt{}
	}
	e.plan.Advance[have.Database] = append(e.plan.Advance[have.Database], events.SlotAt{Name: have.Name, LSN: to})
}

func (e *planner) note(kind News, slot, why string) {
	e.plan.Notes = append(e.plan.Notes, Note{Kind: kind, Slot: slot, Why: why})
}
