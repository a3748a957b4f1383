package fsm

import (
	"testing"

	"github.com/pgregent/regent/events"
)

// foreignLeader runs its primary under an initialize key that names another cluster.
func foreignLeader() *State {
	s := termLeader()
	s.Store.View.Initialize.SystemID = otherSystemID
	return s
}

func TestWhenAnotherClustersKeyEndsTheAgent(t *testing.T) {
	down := func(s *State, _ *events.Peer) { s.Postgres.State.Running = false }
	paused := func(s *State, c *events.Peer) { down(s, c); s.Settings.Pause, s.Pause.Revision = true, 1 }
	raceCases{
		"its primary serves":            {raceUnchanged, false},
		"it has only found that":        {func(s *State, _ *events.Peer) { s.Phase = Joining }, true},
		"its server is down":            {down, true},
		"the same, in maintenance mode": {paused, false},
		"the same, during a restart":    {func(s *State, c *events.Peer) { paused(s, c); s.Phase = Restarting }, true},
		"it has lost the leader key":    {func(s *State, _ *events.Peer) { s.loseLock(events.LossTaken) }, false},
	}.check(t, foreignLeader, "it ends", raceAnswer(foreignRule().when))
	if displacedRule().only(foreignLeader()) {
		t.Error("the leader counts as displaced")
	}
}

func TestWhenABootstrapYieldsToAClusterThatWasWrittenBack(t *testing.T) {
	base := func() *State {
		s := &State{Phase: Bootstrapping, Boots: BootstrapWork{Stage: bootInitdb, Claim: 3}, Race: RaceWork{Peers: make([]events.Peer, 1)}}
		s.Postgres.State.Data.Content, s.Store.View.Initialize = events.DataEmpty, events.Initialize{Version: 4, SystemID: testSystemID}
		return s
	}
	rule := overtakenRule()
	raceCases{
		"during initdb":               {raceUnchanged, true},
		"before it takes the key":     {func(s *State, _ *events.Peer) { s.Boots.Stage = bootAcquire }, true},
		"its server is being started": {func(s *State, _ *events.Peer) { s.Boots.Stage = bootStart }, false},
		"a server runs":               {func(s *State, _ *events.Peer) { s.Postgres.State.Running = true }, false},
		"it has data to keep":         {func(s *State, _ *events.Peer) { s.Postgres.State.Data.Content = events.DataCluster }, false},
		"the key is another claim":    {func(s *State, _ *events.Peer) { s.Store.View.Initialize.SystemID = "" }, false},
		"the key is no later":         {func(s *State, _ *events.Peer) { s.Boots.Claim = 4 }, false},
	}.check(t, base, "it yields", raceAnswer(rule.when))
	for _, busy := range []bool{false, true} {
		s := base()
		if busy {
			raceUnderWay(s, Bootstrap{})
		}
		if cancels := raceOrders[Cancel](s, rule.do); len(cancels) > 0 != busy || s.Boots.Stage != "" || rule.status(s) != claimFailed {
			t.Errorf("busy: %t: it cancels %v, and is at %q", busy, cancels, s.Boots.Stage)
		}
	}
}

func TestWhichAnswersAreOfAnotherCluster(t *testing.T) {
	raceCases{
		"it has another identifier": {func(_ *State, c *events.Peer) { c.System = otherSystemID }, true},
		"the same, as a primary":    {func(_ *State, c *events.Peer) { c.System, c.Primary = otherSystemID, true }, false},
		"it has the same":           {func(_ *State, c *events.Peer) { c.System = testSystemID }, false},
		"it reports none":           {raceUnchanged, false},
		"this member has no data":   {func(s *State, c *events.Peer) { c.System, s.Postgres.State.Data.SystemID = testSystemID, "" }, false},
	}.check(t, raceAsync, "it counts as empty", func(s *State) bool {
		p := s.withinCluster(s.Race.Peers[0])
		return p.Name == "c" && p.Answered && p.NoData && p.AtLeast && p.Why != "" && p.Position == 0
	})
}

func TestAnotherClustersPrimaryAtADepartedMembersAddressIsNoAnswer(t *testing.T) {
	base := func() *State {
		s := raceAsync()
		s.Store.View.Members, s.Race.Peers[0].System, s.Race.Peers[0].Primary = nil, otherSystemID, true
		return s
	}
	raceCases{
		"it has the same name":         {raceUnchanged, true},
		"nor is its standby":           {func(_ *State, c *events.Peer) { c.Primary = false }, true},
		"it has this cluster's data":   {func(_ *State, c *events.Peer) { c.System = testSystemID }, false},
		"the member has its key":       {func(s *State, _ *events.Peer) { s.Store.View.Members = raceAsync().view().Members }, false},
		"the store records no cluster": {func(s *State, _ *events.Peer) { s.Store.View.Initialize = events.Initialize{} }, false},
	}.check(t, base, "it counts as unreachable", func(s *State) bool {
		p := s.withinCluster(s.Race.Peers[0])
		return p.Name == "c" && !p.Answered && !p.Reachable && !p.Primary && p.Why != ""
	})
}
