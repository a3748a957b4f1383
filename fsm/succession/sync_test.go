package succession

import (
	"slices"
	"testing"

	"github.com/pgregent/regent/events"
)

// c was the last leader, and has more WAL than its synchronous standby b.
func TestWhenTheLastLeaderGoesFirst(t *testing.T) {
	returns := func(r *Race, c *events.Peer) { onlyBInSync(r, c); ahead(r, c); r.View.Sync.Leader = "c" }
	first := func(r *Race) bool { yes, _ := r.leaderReturns(r.Peers[0]); return yes }
	if !first(changed(returns)) {
		t.Error("it does not")
	}
	for name, change := range map[string]raceChange{
		"it has no data":           func(_ *Race, c *events.Peer) { c.NoData = true },
		"it is a primary":          primary,
		"its data was replaced":    func(r *Race, _ *events.Peer) { r.SyncData = []events.SyncData{{Member: "c", ID: "former"}} },
		"its promotion failed":     failed,
		"its agent is unreachable": func(_ *Race, c *events.Peer) { c.Answered = false },
		"it yields":                func(_ *Race, c *events.Peer) { c.Yields = "it can't be started" },
		"synchronous mode is off":  func(r *Race, _ *events.Peer) { r.Sync = false },
		"this is a takeover":       func(r *Race, _ *events.Peer) { r.Unlocked = false },
	} {
		if first(changed(returns, change)) {
			t.Errorf("it does although %s", name)
		}
	}
}

func TestAnOlderStatusKeyLowersNoRecord(t *testing.T) {
	s := situation()
	s.SyncData, s.View.Status.SyncData = []events.SyncData{{Member: "b", ID: "B", LSN: 90}}, []events.SyncData{{Member: "b", ID: "B", LSN: 80}}
	if got := s.Recorded("b").LSN; got != 90 {
		t.Error(got)
	}
}

func TestAFormerPrimaryCollectsVotesOnTheClustersTimeline(t *testing.T) {
	r := changed(needsVotes, laterTimeline)
	r.Voted, r.Wrote, r.Postgres.Timeline, r.View.History.Version = true, true, 2, 5
	r.View.History.Lines = []events.HistoryLine{{Timeline: 1, LSN: 50}}
	r.Peers[0].Detached = &r.View.Sync.Version
	r.Peers = append(r.Peers, r.Peers[0])
	r.Peers[1].Name = "d"
	if got := r.Votes(); !slices.Equal(got, []events.NodeName{"c", "d", "b"}) {
		t.Error(got)
	}
}
