package choice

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

func TestWhichTimelineAStandbyIsPinnedTo(t *testing.T) {
	type facts = events.PinFacts
	fork := new(events.LSN(200))
	for name, c := range map[string]struct {
		facts facts
		pin   events.Timeline
	}{
		"the archive has no later one":         {facts{Cluster: 1}, 0},
		"the archive does not answer":          {facts{Cluster: 1, TimedOut: true}, 1},
		"its history can't be read":            {facts{Cluster: 1, Archived: true}, 1},
		"it discards known WAL":                {facts{Cluster: 1, Archived: true, Fork: fork, Position: 201}, 1},
		"it discards none":                     {facts{Cluster: 1, Archived: true, Fork: fork, Position: 200}, 0},
		"the upstream is not on it":            {facts{Cluster: 1, Archived: true, Fork: fork, Follows: true, Upstream: 1}, 1},
		"pg_wal is ahead of the DCS":           {facts{Cluster: 1, Local: 2, Archived: true}, 2},
		"the upstream is ahead of the DCS":     {facts{Cluster: 1, Archived: true, Follows: true, Upstream: 3}, 3},
		"refused, without an upstream":         {facts{Refused: 3, Local: 1}, 1},
		"refused, the upstream is not on it":   {facts{Refused: 3, Local: 1, Follows: true, Upstream: 2}, 2},
		"refused, the upstream is on it":       {facts{Refused: 3, Local: 1, Follows: true, Upstream: 3}, 0},
		"refused, the upstream is unreachable": {facts{Refused: 3, Local: 1, Follows: true}, 0},
	} {
		if got := TimelineToPin(c.facts); got != c.pin {
			t.Errorf("%s: pinned to %d, want %d", name, got, c.pin)
		}
	}
}
