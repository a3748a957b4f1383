package live

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
)

// Every random script parses and is reproducible, and every fault occurs.
func TestStormScriptsParseAndUseEveryFault(t *testing.T) {

	for _, store := range sandbox.StoreKinds() {
		var told strings.Builder
		for n := range uint64(300) {
			o := Series{Seed: 7, Store: store, Sync: n%4 == 0, Quorum: n%4 == 2, Members: []int{3, 3, 5}[n%3]}
			text := o.randomScript(n, true)
			if again := o.randomScript(n, true); again != text {
				t.Fatalf("gust %d is another one the second time:\n%s\n%s", n, text, again)
			}
			if _, err := Parse("gust", text); err != nil {
				t.Fatalf("gust %d: %v\n%s", n, err, text)
			}
			told.WriteString(text)
			if strings.Contains(text, "behind the agent's back") &&
				(strings.Contains(text, "synchronous_mode") || strings.Count(text, "\ndo ") != 1) {
				t.Errorf("a second primary beside another fault, or where nothing may be lost:\n%s", text)
			}
			// The agents are the embedded store, so stopping it excludes other faults.
			faults := strings.Count(text, "\ndo ") - strings.Count(text, "\ndo        wait ")
			if store == sandbox.RaftStore && strings.Contains(text, "stop the store") && faults != 2 {
				t.Errorf("the embedded store is stopped, and something else is done:\n%s", text)
			}
		}
		if !strings.Contains(told.String(), "of fifth") {
			t.Errorf("%s: no gust hits the fifth member", store)
		}
		for _, s := range stormFaults() {
			if s.store != "" && s.store != store {
				continue
			}
			for step := range strings.SplitSeq(s.begin, "; ") {
				if begin, _, _ := strings.Cut(step, "X"); !strings.Contains(told.String(), begin) {
					t.Errorf("%s: no gust has %q", store, step)
				}
			}
		}
	}
}

func TestStormWithoutHostsHasNoNetworkFaults(t *testing.T) {
	for n := range uint64(200) {
		text := Series{Seed: 7, Store: sandbox.Etcd3Store, Members: 3}.randomScript(n, false)
		for _, word := range []string{"cut ", "heal ", "slow "} {
			if strings.Contains(text, "do        "+word) {
				t.Fatalf("gust %d:\n%s", n, text)
			}
		}
	}
}
