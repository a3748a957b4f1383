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
		if got, why := s.outgrown(); got != restarts {
			t.Errorf("the leader is on timeline %d: %s", timeline, why)
		}
	}
}

func TestWhichTimelineAStandbyIsPinnedTo(t *testing.T) {
	type facts = events.PinFacts
	fork := new(events.LSN(200))
	for name, c := range map[string]struct {
		facts facts
		pin   events.Timeline
	}{
		"the archive has no later one":         {facts{Cluster: 1}, 0},
		"the archive does not answer":          {facts{Cluster: 1, TimedOut: true}, 1},
		"its history can't be read":            {facts{Cluster: 1, Archived: true}, 1},
		"it discards known WAL":                {facts{Cluster: 1, Archived: true, Fork: fork, Position: 201}, 1},
		"it discards none":                     {facts{Cluster: 1, Archived: true, Fork: fork, Position: 200}, 0},
		"the upstream is not on it":            {facts{Cluster: 1, Archived: true, Fork: fork, Follows: true, Upstream: 1}, 1},
		"pg_wal is ahead of the DCS":           {facts{Cluster: 1, Local: 2, Archived: true}, 2},
		"the upstream is ahead of the DCS":     {facts{Cluster: 1, Archived: true, Follows: true, Upstream: 3}, 3},
		"refused, without an upstream":         {facts{Refused: 3, Local: 1}, 1},
		"refused, the upstream is not on it":   {facts{Refused: 3, Local: 1, Follows: true, Upstream: 2}, 2},
		"refused, the upstream is on it":       {facts{Refused: 3, Local: 1, Follows: true, Upstream: 3}, 0},
		"refused, the upstream is unreachable": {facts{Refused: 3, Local: 1, Follows: true}, 0},
	} {
		if got := TimelineToPin(c.facts); got != c.pin {
			t.Errorf("%s: pinned to %d, want %d", name, got, c.pin)
		}
	}
}
