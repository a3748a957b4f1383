package fsm

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// standbyMember is b, a standby on timeline 1 in a standby cluster. Its standby leader a is on timeline 2.
func standbyMember() *effects {
	e := leasedPrimary()
	e.Self, e.Phase, e.Holder = "b", Following, Holder{}
	e.Settings.Standby = &events.StandbyCluster{Remote: events.Upstream{Host: "remote"}}
	e.Postgres.State.InRecovery, e.Postgres.State.Timeline, e.Postgres.State.Data.Content = true, 1, events.DataCluster
	e.Store.View.Initialize = events.Initialize{Version: 1, SystemID: "7711118317991320207"}
	e.Store.View.Members = []events.Member{{Name: "a", Role: events.RoleStandbyLeader, State: "running", Timeline: 2}}
	return e
}

func emptied(s *State) {
	s.Postgres.State = events.PostgresState{Data: events.DataDir{Content: events.DataEmpty}}
}

func TestWhichStandbyIsLeftBehindByItsStandbyLeader(t *testing.T) {
	leasedCases[bool]{
		"its replay stands":               {func(*State) {}, true},
		"its replay advances":             {func(s *State) { s.Postgres.ReplayedAt = s.Now }, false},
		"it is on the leader's timeline":  {func(s *State) { s.Postgres.State.Timeline = 2 }, false},
		"the leader has yet to take over": {func(s *State) { s.Store.View.Members[0].Role = "replica" }, false},
		"the key is its own":              {func(s *State) { s.Self = "a" }, false},
		"its server is down":              {func(s *State) { s.Postgres.State.Running = false }, false},
		"it is not to stream":             {func(s *State) { s.Settings.Tags.NoStream = true }, false},
	}.check(t, standbyMember, func(e *effects) bool {
		behind, _ := e.standbyLeaderForked()
		return behind
	})
}

func TestWhoCopiesTheRemoteAgainWhenNoMemberHasData(t *testing.T) {
	leaderless := func() *effects {
		e := standbyMember()
		emptied(e.State)
		e.Store.View.Leader, e.Memory.Free, e.Now = events.Leader{}, e.Now, e.Now.Add(time.Hour)
		return e
	}
	leasedCases[bool]{
		"nobody has led for long": {func(*State) {}, true},
		"another leads":           {func(s *State) { s.Store.View.Leader = events.Leader{Name: "a", Version: 7} }, false},
		"it is being created":     {func(s *State) { s.Store.View.Initialize.SystemID = "" }, false},
		"it has data":             {func(s *State) { s.Postgres.State.Data.Content = events.DataCluster }, false},
		"in maintenance mode":     {func(s *State) { s.Settings.Pause = true }, false},
		"it may not lead":         {func(s *State) { s.Settings.Tags.NoFailover = true }, false},
	}.check(t, leaderless, func(e *effects) bool {
		copies, _ := seedRule().when(e.State)
		return copies
	})
}

func TestWhenTheKindOfClusterComesFromTheDataOrIsForgotten(t *testing.T) {
	marked := func() *effects {
		e := standbyMember()
		e.StandbyData = true
		return e
	}
	wiped := func(s *State) { emptied(s); s.Memory.Kind, s.Store.View = kindStandby, events.ClusterView{} }
	leasedCases[bool]{
		"the data is marked":       {func(*State) {}, true},
		"it is from a backup":      {func(s *State) { s.Postgres.State.Data.Restored = true }, false},
		"only the data is gone":    {func(s *State) { emptied(s); s.Memory.Kind = kindStandby }, true},
		"data and keys are gone":   {wiped, false},
		"the keys were never read": {func(s *State) { wiped(s); s.Store.Read = 0 }, true},
	}.check(t, marked, func(e *effects) bool {
		e.noteClusterKind()
		return e.Memory.Kind == kindStandby
	})
}

func TestWhichDataMayBeginANewCluster(t *testing.T) {
	creator := func() *effects {
		e := standbyMember()
		e.Settings.Standby, e.Store.View.Initialize.By = nil, "b"
		e.Postgres.State.Data.ControlState = "in archive recovery"
		return e
	}
	leasedCases[bool]{
		"a standby's":                   {func(*State) {}, true},
		"a former primary's":            {func(s *State) { s.Postgres.State.Data.ControlState = "shut down" }, false},
		"data that has taken any write": {func(s *State) { s.Postgres.Wrote = true }, false},
	}.check(t, creator, (*effects).dataSeedsCluster)
}

func TestWhenAStandbyLeaderWithOnlyAnArchiveRelaysSoundly(t *testing.T) {
	relaying := func() *effects {
		e := standbyMember()
		e.Phase, e.Settings.Standby.Remote = Relaying, events.Upstream{}
		return e
	}
	leasedCases[bool]{
		"it follows the archive":   {func(*State) {}, true},
		"the archive has diverged": {func(s *State) { s.Postgres.State.PinnedTo = 1 }, false},
		"it is not the leader":     {func(s *State) { s.Phase = Following }, false},
		"the cluster was promoted": {func(s *State) { s.Settings.Standby = nil }, false},
	}.check(t, relaying, (*effects).RelaysSoundly)
}
