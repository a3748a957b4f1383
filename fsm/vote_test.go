package fsm

import (
	"slices"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/takeover"
)

// election is b's race after a's death: commits waited for any one of b and c, both are detached, and c has answered.
func election() *State {
	s := &State{Self: "b", Phase: Racing, Settings: events.Settings{Sync: true}, Vote: Vote{Stage: takeover.Given, Sync: 9}}
	s.Store = StoreState{Known: true, View: events.ClusterView{
		Members: []events.Member{{Name: "a", APIURL: "a", Regent: "test"}, {Name: "c", APIURL: "c", Regent: "test"}},
		Sync: events.Sync{Version: 9, Leader: "a", Standbys: []events.NodeName{"b", "c"}, Quorum: 1, Data: []events.SyncData{
			{Member: "a", ID: "A", LSN: 80}, {Member: "b", ID: "B", LSN: 80}, {Member: "c", ID: "C", LSN: 80},
		}},
	}}
	s.Postgres.State = events.PostgresState{
		Running: true, Ready: true, InRecovery: true, Timeline: 1, Replayed: 100, Data: events.DataDir{ID: "B"},
	}
	s.Race = RaceWork{Sync: 9, Peers: []events.Peer{
		{Name: "c", Reachable: true, Answered: true, Timeline: 1, Position: 100, DataID: "C", Detached: new(events.Revision(9)), SyncSeen: 9},
	}}
	return s
}

func TestWhatCountsAsAVote(t *testing.T) {
	formerLeader := func(c *events.Peer) { c.Name, c.DataID, c.Detached = "a", "A", nil }
	for name, c := range map[string]struct {
		change func(s *State, c *events.Peer)
		leads  bool
	}{
		"a detached standby with the same":     {func(*State, *events.Peer) {}, true},
		"one with just what is on record":      {func(_ *State, c *events.Peer) { c.Position = 80 }, true},
		"one that is ahead":                    {func(_ *State, c *events.Peer) { c.Position++ }, false},
		"one that is still attached":           {func(_ *State, c *events.Peer) { c.Detached = nil }, false},
		"one detached under another sync key":  {func(_ *State, c *events.Peer) { *c.Detached = 8 }, false},
		"one that still replays":               {func(_ *State, c *events.Peer) { c.AtLeast = true }, false},
		"one whose server is down":             {func(_ *State, c *events.Peer) { c.Reachable = false }, false},
		"one that is a primary":                {func(_ *State, c *events.Peer) { c.Primary = true }, false},
		"one on another timeline":              {func(_ *State, c *events.Peer) { c.Timeline++ }, false},
		"one with other data":                  {func(_ *State, c *events.Peer) { c.DataID = "restored" }, false},
		"one that has gone back":               {func(_ *State, c *events.Peer) { c.Position = 79 }, false},
		"one that remembers a newer sync key":  {func(_ *State, c *events.Peer) { c.SyncSeen++ }, false},
		"one that remembers another store's":   {func(_ *State, c *events.Peer) { c.SyncSeen, c.Arrived = 99, "a move" }, true},
		"a Patroni, which doesn't vote":        {func(s *State, c *events.Peer) { s.Store.View.Members[1].Regent, c.Detached = "", nil }, true},
		"a stranger that doesn't vote":         {func(s *State, c *events.Peer) { s.Store.View.Members, c.Detached = nil, nil }, false},
		"the former leader as a standby":       {func(_ *State, c *events.Peer) { formerLeader(c) }, true},
		"the same, asked under an older key":   {func(s *State, c *events.Peer) { formerLeader(c); s.Race.Sync = 8 }, false},
		"the same, restored from a backup":     {func(_ *State, c *events.Peer) { formerLeader(c); c.DataID = "restored" }, false},
		"the candidate is not detached yet":    {func(s *State, _ *events.Peer) { s.Vote.Stage = takeover.Leaving }, false},
		"the candidate has other data":         {func(s *State, _ *events.Peer) { s.Postgres.State.Data.ID = "restored" }, false},
		"the candidate is not in the sync key": {func(s *State, _ *events.Peer) { s.Store.View.Sync.Standbys[0] = "d" }, false},
		"the candidate was a primary before":   {func(s *State, _ *events.Peer) { s.Postgres.Wrote = true }, true},
		"both are on a timeline of its making": {func(s *State, c *events.Peer) {
			s.Postgres.Wrote, s.Postgres.State.Timeline, c.Timeline = true, 2, 2
		}, false},
		"the status key has a newer position": {func(s *State, _ *events.Peer) {
			s.Store.View.Status.SyncData = []events.SyncData{{Member: "b", ID: "B", LSN: 101}}
		}, false},
		"the same, of its former data": {func(s *State, _ *events.Peer) {
			s.Store.View.Status.SyncData = []events.SyncData{{Member: "b", ID: "former", LSN: 101}}
		}, true},
	} {
		s := election()
		c.change(s, &s.Race.Peers[0])
		if s.race().Complete() != c.leads {
			t.Errorf("%s: has all that was acknowledged: %v, by the votes of %v", name, s.race().Complete(), s.race().Votes())
		}
	}
}

// Agents that don't know of identities count a vote by this alone.
func TestReplacedDataGivesNoVote(t *testing.T) {
	s := election()
	if s.Detached() == nil {
		t.Fatal("a detached standby gives no vote")
	}
	s.Postgres.State.Data.ID = "restored"
	if s.Detached() != nil {
		t.Error("restored data gives a vote")
	}
}

func TestOnlyAConfirmedTakeoverMakesALeader(t *testing.T) {
	for _, class := range []events.Class{events.Done, events.Refused, events.Unavailable, events.Unknown} {
		e := &effects{State: election()}
		e.Takeover.Sent = &SeizeLeader{Sync: events.Sync{Leader: "b"}}
		e.outcomeSeize(events.ActionFinished{Class: class, Result: events.Result{Revision: 12}})
		reads := slices.ContainsFunc(e.out, func(o Ordered) bool { return o.Action == RefreshView{} })
		if e.holdsLock() != (class == events.Done) || !reads {
			t.Errorf("after the outcome %q it holds the leader key: %v, and reads the store: %v", class, e.holdsLock(), reads)
		}
	}
}
