package fsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

func TestWhenACandidateJoinsANarrowedQuorum(t *testing.T) {
	asked := func(s *State) {
		s.Settings.SyncQuorum = true
		s.Store.View.Members = []events.Member{trioMember("a", "replica"), trioMember("b", "primary"), trioMember("c", "replica")}
		s.Store.View.Members[0].Regent = ""
		s.Store.View.Sync = events.Sync{Version: 9, Leader: "b", Standbys: []events.NodeName{"c"}}
		s.Postgres.State.Standbys = []events.StandbyState{
			{Name: "a", State: "streaming", Flushed: 100}, {Name: "c", State: "streaming", SyncState: "sync", Flushed: 100},
		}
		s.Store.View.Failover, s.Store.AskedAt = events.FailoverRequest{Version: 20, Leader: "b", Candidate: "a"}, s.Now
	}
	scheduled := func(in time.Duration) func(*State) {
		return func(s *State) { s.Store.View.Failover.ScheduledAt = time.Unix(0, s.Wall).Add(in).Format(time.RFC3339) }
	}
	delayed := trioPublishes("a", func(m *events.Member) { m.Regent, m.ApplyDelay = "0.6.0", time.Hour })
	const joins, unchanged = "[a c], waits: true", "[c], waits: false"
	trioCases[string]{
		"it is asked for":          {trioAsIs, joins},
		"it is a delayed replica":  {delayed, joins},
		"delayed, and not due":     {func(s *State) { delayed(s); scheduled(time.Hour)(s) }, unchanged},
		"the schedule is due":      {scheduled(0), joins},
		"it is not due":            {scheduled(time.Hour), unchanged},
		"it was missed":            {scheduled(-time.Hour), unchanged},
		"the wait is over":         {func(s *State) { s.Now = s.Now.Add(streamWait) }, "[a c], waits: false"},
		"the request is answered":  {func(s *State) { s.Store.Answered = 20 }, unchanged},
		"a failover needs no wait": {func(s *State) { s.Store.View.Failover.Leader = "" }, unchanged},
		"no quorum mode":           {func(s *State) { s.Settings.SyncQuorum = false }, unchanged},
		"it is tagged nosync":      {trioPublishes("a", func(m *events.Member) { m.Tags.NoSync = true }), unchanged},
		"it can't take over":       {trioPublishes("a", func(m *events.Member) { m.APIURL = "" }), unchanged},
	}.check(t, trioWith(trioSyncPrimary, asked), func(s *State) string {
		picked, _ := s.quorum().Pick()
		return fmt.Sprintf("%s, waits: %t", picked.Names, s.awaitsSuccessor())
	})
}
