package slots

import (
	"testing"

	"github.com/pgregent/regent/events"
)

func TestCatalogRowsAreHeldUntilFeedbackProtectsTheCopy(t *testing.T) {
	for name, c := range map[string]struct {
		facts events.HoldFacts
		hold  bool
	}{
		"just fetched":                {events.HoldFacts{}, true},
		"PostgreSQL synchronizes it":  {events.HoldFacts{Synced: true}, false},
		"no feedback yet":             {events.HoldFacts{Needed: 5}, true},
		"not installed yet":           {events.HoldFacts{Kept: 4294967290}, true},
		"feedback keeps too little":   {events.HoldFacts{Needed: 5, Kept: 6}, true},
		"feedback keeps just enough":  {events.HoldFacts{Needed: 5, Kept: 5}, false},
		"too little, at a wraparound": {events.HoldFacts{Needed: 4294967290, Kept: 5}, true},
		"enough, at a wraparound":     {events.HoldFacts{Needed: 5, Kept: 4294967290}, false},
	} {
		if got := HoldsCatalog(c.facts); got != c.hold {
			t.Errorf("%s: held: %t", name, got)
		}
	}
}
