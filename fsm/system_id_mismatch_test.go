package fsm

import (
	"testing"

	"github.com/pgregent/regent/events"
)

func trioNoCluster(s *State) {
	s.Store.View.Initialize, s.Store.View.Leader, s.Store.View.Members = events.Initialize{}, events.Leader{}, nil
}

func trioRegistered(name, role string) func(*State) {
	return func(s *State) { s.Store.View.Members = append(s.Store.View.Members, trioMember(name, role)) }
}

func TestNoClusterIsCreatedBesideAMemberWithData(t *testing.T) {
	cases := trioCases[bool]{
		"it is alone":                    {trioAsIs, true},
		"another member is empty":        {trioRegistered("a", "uninitialized"), true},
		"another member has data":        {trioRegistered("a", "replica"), false},
		"its own key is of a former run": {trioRegistered("b", "replica"), true},
	}
	cases.check(t, trioWith(trioEmptied, trioNoCluster, func(s *State) { s.Settings.MayBootstrap = true }), trioYes(mayClaimInitialize))
	cases.check(t, trioWith(trioEmptied, trioNoCluster, func(s *State) {
		s.Phase, s.Boots = Bootstrapping, BootstrapWork{Stage: bootInitdb, Claim: 4}
	}), func(s *State) bool { return !trioApplies("overtaken")(s) })
}

func TestUpgradedDataLeadsOnceTheInitializeKeyIsDeleted(t *testing.T) {
	upgraded := func(s *State) {
		s.Settings.Sync, s.Settings.CheckTimeline = true, true
		s.Memory = Memory{System: otherSystemID, Members: []events.Member{trioMember("a", "replica")}, Free: s.Now}
		s.Postgres.StreamEnd, s.Race.Peers = 0, []events.Peer{{Name: "a"}}
		v := &s.Store.View
		v.Term, v.History.Lines = events.Term{Version: 8, Number: 5}, []events.HistoryLine{{Timeline: 1, LSN: 50}}
		v.Sync = events.Sync{Version: 7, Leader: "b", Data: []events.SyncData{{Member: "b", ID: "old", LSN: 80}}}
		v.Status.Final = &events.FinalPosition{LSN: 90, Timeline: 2, Planned: true, Holders: []events.NodeName{"a"}}
	}
	trioCases[bool]{
		"in synchronous mode":  {trioAsIs, true},
		"in asynchronous mode": {func(s *State) { s.Settings.Sync = false }, true},
		"the emptied standby is up": {func(s *State) {
			trioRegistered("a", "uninitialized")(s)
			s.Settings.Sync, s.Race.Peers[0] = false, events.Peer{Name: "a", Answered: true, NoData: true}
		}, true},
		"with a new journal":                  {func(s *State) { s.Memory = Memory{} }, true},
		"the sync key names another":          {func(s *State) { s.Store.View.Sync.Leader = "a" }, false},
		"the old primary still runs":          {func(s *State) { s.Race.Peers[0].Reachable, s.Race.Peers[0].Primary = true, true }, false},
		"the data is of the old system":       {func(s *State) { s.Memory.System = s.pg().Data.SystemID }, false},
		"the store was emptied during a stop": {func(s *State) { s.Settings.Sync, s.Store.View.Term = false, events.Term{} }, false},
	}.check(t, trioWith(trioNoCluster, upgraded), func(s *State) bool {
		s.Store.View = s.recalled(s.view())
		may, _ := s.mayRace()
		defers, _ := s.race().MustDefer()
		return may && !defers
	})
}

func TestAMemberWithDataClearsTheClaimOfADeadMember(t *testing.T) {
	trioCases[bool]{
		"it has just gone":    {trioAsIs, false},
		"two ttl have passed": {func(s *State) { s.Now = s.Now.Add(2 * trioTTL) }, true},
	}.check(t, trioWith(trioNoCluster, func(s *State) {
		s.Store.View.Initialize = events.Initialize{Version: 4, By: "a"}
		s.noteGone()
	}), trioApplies("clear-dead-claim"))
}

func TestOnlyAStandbysDataWaitsForItsUpstreamInAnEmptyStore(t *testing.T) {
	trioCases[bool]{
		"a standby's":       {trioAsIs, true},
		"a primary's":       {func(s *State) { s.Postgres.Wrote = true }, false},
		"a restored backup": {func(s *State) { s.Postgres.State.Data.Recovering = true }, false},
	}.check(t, trioWith(trioNoCluster), func(s *State) bool {
		(&effects{State: s}).suspectUpstream()
		s.Postgres.State.Data.Recovering = false
		waits, _ := s.race().Unproven(events.Peer{Name: "a:5432"})
		return waits
	})
}
