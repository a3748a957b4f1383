package agent

import (
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

func TestWhatAnotherSystemHasArchivedDoesNotCount(t *testing.T) {
	for of, want := range map[string]int{"": 1, "7001": 1, "7001generation": 1, "7002": 0} {
		s := &fsm.State{Self: "a"}
		s.Postgres.State.Timeline, s.Postgres.State.Data.SystemID = 2, "7001"
		s.Store.View.Members = []events.Member{{Name: "b", Archive: events.Archiving{Of: of, Known: events.Archived{Timeline: 1, To: 100}}}}
		if got := archivePeers(s).Known; len(got) != want {
			t.Errorf("of %q it takes %v", of, got)
		}
	}
}

func TestACopyCountsOnlyOnceTheLeaderHasArchivedUpToItsTimeline(t *testing.T) {
	const segment = 1 << 20
	before, since := events.Archived{Timeline: 1, To: 5 * segment}, events.Archived{Timeline: 2, To: 5 * segment}
	for name, c := range map[string]struct {
		role    string
		archive events.Archiving
		behind  bool
	}{
		"it is yet to be promoted":       {"replica", events.Archiving{On: true, Known: since}, true},
		"its history file waits":         {"primary", events.Archiving{On: true, Known: before}, true},
		"it has earlier WAL to archive":  {"primary", events.Archiving{On: true, Known: events.Archived{Timeline: 2, To: 4 * segment}}, true},
		"it has archived both":           {"primary", events.Archiving{On: true, Known: since}, false},
		"it has begun to fail":           {"primary", events.Archiving{On: true, Known: since, Failing: "timeout"}, true},
		"it runs Patroni":                {"primary", events.Archiving{}, false},
		"it leads a cluster of standbys": {events.RoleStandbyLeader, events.Archiving{On: true}, false},
	} {
		s := &fsm.State{Self: "a"}
		s.Postgres.State.Data.SegmentBytes = segment
		s.Store.View.Leader.Name = "b"
		s.Store.View.History = events.History{Version: 1, Lines: []events.HistoryLine{{Timeline: 1, LSN: 5*segment + 80}}}
		s.Store.View.Members = []events.Member{{Name: "b", Role: c.role, Timeline: 2, Archive: c.archive}}
		if got := archivePeers(s).LeaderBehind; got != c.behind {
			t.Errorf("%s: LeaderBehind is %t", name, got)
		}
	}
}
