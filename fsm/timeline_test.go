package fsm

import (
	"testing"

	"github.com/pgregent/regent/events"
)

func TestWhenTheClustersLastTimelineIsKnown(t *testing.T) {
	forked := func(s *State) {
		s.Store.View.History = events.History{Version: 3, Lines: []events.HistoryLine{{Timeline: 1}}}
	}
	leasedCases[events.Timeline]{
		"the store knows no later one": {func(*State) {}, 1},
		"it does":                      {forked, 0},
		"the last leader published that one": {func(s *State) {
			forked(s)
			s.Memory.Leader, s.Memory.Members = "b", []events.Member{{Name: "b", Role: "primary", Timeline: 2}}
		}, 2},
		"the store is away":                 {func(s *State) { s.Store = StoreState{} }, 0},
		"the same in synchronous mode":      {func(s *State) { s.Store, s.Memory.Sync.Leader = StoreState{}, "b" }, 1},
		"the store is an older copy":        {func(s *State) { s.Store.View.Term.Behind = true }, 0},
		"the data is that of a base backup": {func(s *State) { s.Postgres.State.Data.Restored = true }, 0},
	}.check(t, func() *effects {
		e := leasedPrimary()
		e.Store.View.Initialize.SystemID, e.Store.View.Status.Version, e.Postgres.State.Data.CheckpointTimeline = testSystemID, 8, 1
		return e
	}, (*effects).LastTimeline)
}

func TestAPinnedStandbyIsRestartedWhenItsUpstreamIsPromotedAgain(t *testing.T) {
	for timeline, restarts := range map[events.Timeline]bool{1: false, 3: true} {
		s := played(t, "replica").s
		s.Postgres.State.PinnedTo, s.Store.View.Members[0].Timeline = 1, timeline
		if got, why := s.standbyNeedsRestart(); got != restarts {
			t.Errorf("the leader is on timeline %d: %s", timeline, why)
		}
	}
}
