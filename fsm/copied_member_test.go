package fsm

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// startIn begins a run in each namespace in turn, which finds a standby of a's address and no leader.
func startIn(namespaces ...string) func(*State) {
	return func(s *State) {
		for _, namespace := range namespaces {
			data := events.DataDir{Content: events.DataCluster, Standby: true, Upstream: "a:5432"}
			absorbStart(s, events.AgentStarted{Node: s.Self, Scope: s.Scope, Boot: s.Boot, Namespace: namespace})
			s.Store.Known, s.Store.Read, s.Postgres.State.Data = true, s.Now, data
			(&effects{State: s}).suspectUpstream()
			s.Postgres.State.Data.Upstream = ""
		}
	}
}

// inShop gives b every kind of memory of an address.
func inShop(s *State) {
	s.rememberLeadership(s.view())
	s.Memory.Namespace, s.Memory.Departed = "shop", []events.Member{trioMember("d", "replica")}
	s.Memory.Members[0].ProxyURL = "postgres://a:5432"
	s.Memory.Deposed = []Deposed{{APIURL: s.Memory.Departed[0].APIURL}}
	s.Failsafe.Give("a", s.Now, time.Minute)
}

func TestOnlyACopyInAnotherNamespaceForgetsAddresses(t *testing.T) {
	type knows struct {
		address, upstream, leadership bool
		peers                         int
	}
	all, names := knows{true, true, true, 3}, knows{peers: 3}
	trioCases[knows]{
		"the same namespace":       {startIn("shop"), all},
		"an unknown one":           {startIn(""), all},
		"an earlier release's":     {func(s *State) { s.Memory.Namespace = ""; startIn("shop")(s) }, all},
		"another one":              {startIn("copy"), names},
		"another one, twice":       {startIn("copy", "copy"), names},
		"another after an unknown": {startIn("", "copy"), names},
	}.check(t, trioWith(inShop), func(s *State) knows {
		text, err := json.Marshal(s)
		if err != nil {
			t.Fatal(err)
		}
		return knows{strings.Contains(string(text), "://"), s.upstream() != nil, s.Memory.Version != 0, len(s.Peers())}
	})
}

func TestACopySuspectsItsUpstreamOnlyOnceItHasRunUnderALeader(t *testing.T) {
	trioCases[bool]{
		"it has run": {func(s *State) { s.Postgres.State.Running = true }, true},
		"it hasn't":  {trioAsIs, false},
	}.check(t, trioWith(inShop, startIn("copy")), func(s *State) bool {
		s.rememberLeadership(trioReplica().view())
		startIn("copy")(s)
		return s.Pause.Left != nil
	})
}
