package agent

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// Each word is a state of b, 10 later than the one before, from 110 on; the ttl is 30.
func TestAnOutageBeginsWhenThePrimaryWasLastAlive(t *testing.T) {
	for story, want := range map[string]string{
		"leads leads":                   "",
		"follows expired expired leads": "a 90",
		"follows told expired leads":    "a 120",
		"follows silent told leads":     "a 115",
		"follows blind blind leads":     "a 120",
		"leads hangs leads":             "",
		"leads crashed crashed leads":   "b 120",
		"leads hangs expired leads":     "b 110",
		"leads expired standby leads":   "",
		// After the store or this agent was unavailable, the store's view counts as stale until it has lasted a while.
		"follows blind blind follows follows told leads":                                   "a 120",
		"follows frozen frozen follows follows expired leads":                              "a 110",
		"follows frozen frozen blind follows expired leads":                                "a 110",
		"follows blind follows follows follows follows follows follows follows told leads": "a 200",
	} {
		var primaries primaryTracker
		got := ""
		for i, word := range strings.Fields(story) {
			s := fsm.State{Self: "b", Now: events.Instant(110 + 10*i), Settings: events.Settings{TTL: 30}, Store: fsm.StoreState{Known: true}}
			a := []events.Member{{Name: "a", Role: "primary", State: "running"}}
			s.Store.View = events.ClusterView{Leader: events.Leader{Name: "a"}, Members: a}
			switch word {
			case "leads", "hangs":
				s.Phase, s.Postgres.State = fsm.Leading, events.PostgresState{Running: true, Ready: word == "leads"}
			case "expired":
				s.Store.View = events.ClusterView{}
			case "crashed":
				s.Store.View, s.Postgres.Down = events.ClusterView{}, &events.PostgresDown{}
			case "frozen":
				continue
			case "told":
				a[0].State = "stopping"
			case "standby":
				a[0].Role = events.RoleStandbyLeader
			case "blind":
				s.Store.DownSince = 120
			case "silent":
				s.Takeover.Heard = []fsm.Heard{{Last: events.PulseChanged{Member: "a"}, Since: 115}}
			}
			if from, until := primaries.see(&s); from != "" {
				got += fmt.Sprintf("%s %d", from, until)
			}
		}
		if got != want {
			t.Errorf("%s: %q, want %q", story, got, want)
		}
	}
}
