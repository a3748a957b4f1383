package fsm

import (
	"testing"

	"github.com/pgregent/regent/events"
)

func TestWhoseVanishedKeysMeanThatALivingLeaderWasOusted(t *testing.T) {
	follower := func() *effects {
		e := leasedPrimary()
		e.Self, e.Store.HeardAt, e.Store.View.Members = "b", e.Now, []events.Member{{Name: "a"}}
		return e
	}
	leasedCases[bool]{
		"it has just written":      {func(*State) {}, true},
		"it has been silent":       {func(s *State) { s.Now = s.Now.Add(leasedTTL / 2) }, false},
		"it was never heard":       {func(s *State) { s.Now, s.Store.HeardAt = 1, 0 }, false},
		"it had published no key":  {func(s *State) { s.Store.View.Members = nil }, false},
		"it was this member's own": {func(s *State) { s.Self = "a" }, false},
	}.check(t, follower, func(e *effects) bool {
		e.noteOusted(e.Store.View, events.ClusterView{})
		return e.Store.Ousted != nil
	})
}
