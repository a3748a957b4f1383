package slots

import (
	"slices"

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
	case have == nil || have.Position() == 0 || !s.fits(p, *have):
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
