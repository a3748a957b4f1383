package agent

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// Each word is a state of b, 100 later than the one before; the ttl is 30.
func TestAnOutageBeginsWithTheLastSignOfLife(t *testing.T) {
	for story, want := range map[string]string{
		"leads leads":                   "",
		"follows expired expired leads": "a 170",
		"follows told expired leads":    "a 200",
		"follows silent told leads":     "a 150",
		"follows blind blind leads":     "a 200",
		"leads hangs leads":             "",
		"leads crashed crashed leads":   "b 200",
		"leads hangs expired leads":     "b 100",
		"leads expired standby leads":   "",
	} {
		var signs lifeSigns
		got := ""
		for i, word := range strings.Fields(story) {
			s := fsm.State{Self: "b", Now: events.Instant(100 * (i + 1)), Settings: events.Settings{TTL: 30}, Store: fsm.StoreState{Known: true}}
			a := []events.Member{{Name: "a", Role: "primary", State: "running"}}
			s.Store.View = events.ClusterView{Leader: events.Leader{Name: "a"}, Members: a}
			switch word {
			case "leads", "hangs":
				s.Phase, s.Postgres.State = fsm.Leading, events.PostgresState{Running: true, Ready: word == "leads"}
			case "expired":
				s.Store.View = events.ClusterView{}
			case "crashed":
				s.Store.View, s.Postgres.Down = events.ClusterView{}, &events.PostgresDown{}
			case "told":
				a[0].State = "stopping"
			case "standby":
				a[0].Role = events.RoleStandbyLeader
			case "blind":
				s.Store.DownSince = 200
			case "silent":
				s.Takeover.Heard = []fsm.Heard{{Last: events.PulseChanged{Member: "a"}, Since: 150}}
			}
			if from, until := signs.see(&s); from != "" {
				got += fmt.Sprintf("%s %d", from, until)
			}
		}
		if got != want {
			t.Errorf("%s: %q, want %q", story, got, want)
		}
	}
}
