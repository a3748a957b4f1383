package fsm

import (
	"slices"
	"testing"

	"github.com/pgregent/regent/events"
)

func TestOnlySlotsThatTheSuccessorHasAreResumable(t *testing.T) {
	s := &State{Self: "a", Phase: Demoting, Demote: DemoteWork{HandOff: true, To: "b"}}
	for _, name := range []string{"copied", "lacking", "other_two_phase", "unpublished"} {
		s.Postgres.State.Slots = append(s.Postgres.State.Slots, events.SlotState{Name: name, Type: "logical"})
	}
	s.Postgres.State.Slots = append(s.Postgres.State.Slots, events.SlotState{Name: "physical", Type: "physical"})
	s.Store.View.Members = []events.Member{{Name: "b", Slots: []events.SlotReport{
		{Name: "physical"},
		{Name: "copied", Logical: true}, {Name: "lacking", Logical: true, Lacks: "no copy"},
		{Name: "other_two_phase", Logical: true, TwoPhase: true},
	}}}
	if got := s.ResumableSlots(); !slices.Equal(got, []string{"copied"}) {
		t.Errorf("got %v", got)
	}
	s.Demote.HandOff = false
	if got := s.ResumableSlots(); got != nil {
		t.Errorf("without a successor: %v", got)
	}
}
