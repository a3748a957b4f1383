package slots

import (
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
)

// Every member publishes which permanent slots it has, so that they count in the choice of a primary.

// Reports says for each permanent slot whether its consumer could go on here. Members' slots are left out.
func (s *Situation) Reports() (out []events.SlotReport) {
	if !s.Settings.UseSlots || !s.Shared {
		return nil
	}
	for _, p := range s.Settings.Slots {
		if _, member := s.SlotMember(p.Name); p.Logical() || !member {
			out = append(out, s.report(p))
		}
	}
	return out
}

func (s *Situation) report(p events.PermanentSlot) events.SlotReport {
	r := events.SlotReport{Name: p.Name, Logical: p.Logical(), Read: !p.Logical() && s.wasRead(p.Name)}
	original, known := s.original(p.Name)
	switch have := s.Slot(p.Name); {
	case !s.Postgres.Ready:
		r.Lacks = "its PostgreSQL does not answer"
	case slices.Contains(s.Postgres.SlotCopies, p.Name) && s.Postgres.ServerVersion >= 160000: // which may invalidate it at once
		r.Lacks = "its copy waits for a restart"
	case slices.Contains(s.Postgres.SlotCopies, p.Name): // it is restarted for the copy before a promotion
		r.TwoPhase, r.Failover = original.TwoPhase, original.Failover
	case have == nil && !Named(s.Permanent(), p.Name):
		r.Lacks = "a member tagged nofailover or nostream keeps no copy"
	case have != nil && have.Lost:
		r.Lacks = "PostgreSQL has invalidated it"
	case have == nil || have.Position() == 0 || !s.slotFitsEntry(p, *have):
		r.Lacks = "it has no copy yet"
	case !p.Logical() && !s.Holds && s.Gap(p.Name):
		r.Lacks = "its copy begins after the position of the reader"
	case known && original.TwoPhase != have.TwoPhase:
		r.Lacks = succession.OtherTwoPhase
	default:
		r.TwoPhase, r.Failover = have.TwoPhase, have.Failover
	}
	return r
}

// Gap reports whether the reader of a physical slot needs WAL that this server doesn't retain for it. It goes by the last published
// position, which outlasts the leader. A missing slot would be created at the last checkpoint or restartpoint.
func (s *Situation) Gap(name string) bool {
	if !s.wasRead(name) {
		return false
	}
	have, begins, reader := s.Slot(name), s.Postgres.Data.RedoLSN, s.View.Status.Slot(name)
	if have != nil && (have.Lost || have.Active) {
		return have.Lost
	}
	if have != nil && have.RestartLSN != 0 {
		begins = have.RestartLSN
	}
	size := max(events.LSN(s.Postgres.Data.SegmentBytes), 1<<20) // a slot retains whole segments
	return reader != 0 && begins/size > reader/size
}

// OfMember reports whether a slot is a member's, even if that member is down.
func (s *Situation) OfMember(name string) bool {
	_, present := s.SlotMember(name)
	return present || name == events.SlotName(s.Self) || slices.Contains(s.View.Status.RetainSlots, name)
}

// original is a slot as the leader has it, if another member leads and says so.
func (s *Situation) original(name string) (events.SlotReport, bool) {
	leader, _ := s.View.Member(s.View.Leader.Name)
	r, known := leader.Slot(name)
	return r, known && r.Lacks == "" && s.OtherLeads
}

// Positions returns the positions of the slots for the status key, including the leader's own. A permanent slot
// that has to be re-created stays in the list, so that the member that creates it knows that it existed. Standbys
// advance their copies to these positions, also in failsafe mode. So the position of a missing logical slot moves only
// after the store has recorded its loss.
func (s *Situation) Positions() []events.SlotAt {
	out := []events.SlotAt{{Name: events.SlotName(s.Self), LSN: s.Position}}
	for _, have := range s.Postgres.Slots {
		if have.Position() != 0 && have.Name != events.SlotName(s.Self) {
			out = append(out, events.SlotAt{Name: have.Name, LSN: have.Position()})
		}
	}
	for _, p := range s.Permanent() {
		switch have := s.Slot(p.Name); {
		case have != nil && have.Position() != 0 || s.LastKnown(p.Name) == 0:
		case p.Logical() && !covers(s.View.Status.SlotLosses, events.SlotLoss{Name: p.Name}):
			out = append(out, events.SlotAt{Name: p.Name, LSN: s.LastKnown(p.Name)})
		default:
			out = append(out, events.SlotAt{Name: p.Name, LSN: s.Position})
		}
	}
	slices.SortFunc(out, func(a, b events.SlotAt) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// Retained returns the members' slots that the leader keeps, for the status key.
func (s *Situation) Retained() []string {
	out := []string{events.SlotName(s.Self)}
	for _, seen := range s.Seen {
		if !seen.Permanent {
			out = append(out, seen.Name)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// Outdated reports whether the status key has to be written again for the slots, which are at those positions.
func (s *Situation) Outdated(positions []events.SlotAt) bool {
	status := s.View.Status
	moved := slices.ContainsFunc(positions, func(p events.SlotAt) bool {
		told := status.Slot(p.Name)
		if s.SeenSlot(p.Name).Permanent {
			return told != p.LSN || !s.StatusIsLeaders()
		}
		return told != 0 && LaterSegment(p.LSN, told)
	})
	gone := slices.ContainsFunc(status.Slots, func(told events.SlotAt) bool {
		return !slices.ContainsFunc(positions, func(p events.SlotAt) bool { return p.Name == told.Name })
	})
	return moved || gone || !slices.Equal(s.Retained(), status.RetainSlots)
}
