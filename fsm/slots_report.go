package fsm

import (
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
)

// Every member publishes which permanent slots it has, so that they count in the choice of a primary.

// SlotReports says for each permanent slot whether its consumer could go on here. Members' slots are left out.
func (s *State) SlotReports() (out []events.SlotReport) {
	if !s.Settings.UseSlots || !s.slotsAreShared() {
		return nil
	}
	for _, p := range s.Settings.Slots {
		if _, member := s.slotMember(p.Name); p.Logical() || !member {
			out = append(out, s.slotReport(p))
		}
	}
	return out
}

func (s *State) slotReport(p events.PermanentSlot) events.SlotReport {
	r := events.SlotReport{Name: p.Name, Logical: p.Logical()}
	original, known := s.original(p.Name)
	switch have, reader := s.slot(p.Name), s.leaderSlot(p.Name); {
	case !s.pg().Ready:
		r.Lacks = "its PostgreSQL does not answer"
	case slices.Contains(s.pg().SlotCopies, p.Name) && s.pg().ServerVersion >= 160000: // which may invalidate it at once
		r.Lacks = "its copy waits for a restart"
	case slices.Contains(s.pg().SlotCopies, p.Name): // it is restarted for the copy before a promotion
		r.TwoPhase, r.Failover = original.TwoPhase, original.Failover
	case have == nil && !named(s.permanent(), p.Name):
		r.Lacks = "the tag nofailover or nostream rules a copy out"
	case have != nil && have.Lost:
		r.Lacks = "PostgreSQL has invalidated it"
	case have == nil || have.Position() == 0 || !s.fits(p, *have):
		r.Lacks = "it has no copy yet"
	case !p.Logical() && reader != 0 && laterSegment(have.RestartLSN, reader):
		r.Lacks = "its copy begins after the position of the reader"
	case known && original.TwoPhase != have.TwoPhase:
		r.Lacks = succession.OtherTwoPhase
	default:
		r.TwoPhase, r.Failover = have.TwoPhase, have.Failover
	}
	return r
}

// original is a slot as the leader has it, if another member leads and says so.
func (s *State) original(name string) (events.SlotReport, bool) {
	leader, _ := s.view().Member(s.leader().Name)
	r, known := leader.Slot(name)
	return r, known && r.Lacks == "" && s.otherLeads()
}
