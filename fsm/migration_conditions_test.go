package fsm

import (
	"testing"

	"github.com/pgregent/regent/events"
)

func TestWhichPeersMigrationThisMemberHasMissed(t *testing.T) {
	cutOff := func() *effects {
		e := leasedPrimary()
		e.Holder, e.Store.DownSince, e.Settings.HasTarget = Holder{}, 1, true
		e.Memory.System, e.Memory.Epoch, e.Memory.Term = "7711118317991320207", "first", 5
		return e
	}
	leasedCases[bool]{
		"a later one":         {func(*State) {}, true},
		"its store answers":   {func(s *State) { s.Store.DownSince = 0 }, false},
		"of another cluster":  {func(s *State) { s.Memory.System = "7000000000000000001" }, false},
		"the one it has made": {func(s *State) { s.Memory.Epoch = "second" }, false},
		"an earlier one":      {func(s *State) { s.Memory.Term = 7 }, false},
	}.check(t, cutOff, func(e *effects) bool {
		return e.missedMigration(&events.Arrival{System: "7711118317991320207", Epoch: "second", Term: 6})
	})
	if cutOff().missedMigration(nil) {
		t.Error("a peer that reports no migration counts")
	}
}
