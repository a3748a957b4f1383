package fsm

import (
	"testing"

	"github.com/pgregent/regent/events"
)

// claimant has written a sync key in which one of x and y has each commit, and its first commits are to wait that way.
func claimant() *effects {
	e, standbys := leasedPrimary(), []events.NodeName{"x", "y"}
	k := events.Sync{Version: 9, Leader: e.Self, Standbys: standbys, Quorum: 1, History: events.SyncHistory{Timeline: 1, Fork: 100}}
	e.Settings.Sync, e.Store.View.Sync = true, k
	e.Sync = SyncWork{Wrote: k, Settled: true, First: events.SyncNames{Names: standbys, Any: 1}}
	return e
}

func TestWhenStandbysMayStayInTheKeyThroughAPromotion(t *testing.T) {
	held := func(s *State) { s.Sync.First = events.SyncNames{Hold: true} }
	leasedCases[bool]{
		"the first commits wait for them":   {func(*State) {}, true},
		"that is not verified":              {func(s *State) { s.Sync.Unverified = true }, false},
		"the key doesn't record the fork":   {func(s *State) { s.Store.View.Sync.History.Fork = 0 }, false},
		"the first commits wait for nobody": {func(s *State) { s.Sync.First = events.SyncNames{} }, false},
		"the same in strict mode":           {func(s *State) { s.Sync.First, s.Settings.SyncStrict = events.SyncNames{}, true }, false},
		"strict mode blocks them":           {func(s *State) { held(s); s.Settings.SyncStrict = true }, true},
		"strict mode was turned off since":  {held, false},
	}.check(t, claimant, func(e *effects) bool { return !e.syncKeyUnclaimed() })
}

func TestWhatTheSyncKeySaysOfTheLeadersHistory(t *testing.T) {
	onSecond := func() *effects {
		e := claimant()
		e.Postgres.State.Timeline, e.Postgres.State.Data.ID = 2, "data"
		return e
	}
	own, claimed, nothing := events.SyncHistory{Timeline: 2}, events.SyncHistory{Timeline: 1, Fork: 100}, events.SyncHistory{}
	standby := func(s *State) { s.Postgres.State.InRecovery = true }
	leasedCases[events.SyncHistory]{
		"the key has a quorum":       {func(*State) {}, own},
		"it has none":                {func(s *State) { s.Store.View.Sync.Quorum = 0 }, nothing},
		"it has none in quorum mode": {func(s *State) { s.Store.View.Sync.Quorum, s.Settings.SyncQuorum = 0, true }, own},
		"it has recorded no history": {func(s *State) { s.Store.View.Sync.History = nothing }, nothing},
		"before the promotion":       {standby, claimed},
		"before the claim":           {func(s *State) { standby(s); s.Store.View.Sync.Leader = "other" }, nothing},
	}.check(t, onSecond, (*effects).syncHistory)
}
