package instance

import (
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/fsm/slots"
)

// The tests with real servers give no rules, so they say something about the agent only while this holds.
func TestTheReleasedRulesChooseAsTheAgentDoes(t *testing.T) {
	released := RulesOf(t.Context())
	for i := range 1 << 11 {
		first, local, upstream, follows := events.Timeline(i&3), events.Timeline(i>>2&3), events.Timeline(i>>4&3), i>>6&1 == 1
		if !follows {
			upstream = 0
		}
		fork := []*events.LSN{nil, new(events.LSN(1)), new(events.LSN(2)), new(events.LSN(3))}[i>>7&3]
		for _, f := range []events.PinFacts{
			{Cluster: first, Position: 2, Fork: fork, Archived: i>>9&1 == 1, TimedOut: i>>10 == 1},
			{Refused: first},
		} {
			f.Local, f.Upstream, f.Follows = local, upstream, follows
			if got, want := released.Pin(f), fsm.TimelineToPin(f); got != want {
				t.Fatalf("%+v: pinned to %d, but by the agent to %d", f, got, want)
			}
		}
	}
	xids := []uint32{0, 5, 6, 4294967290}
	for i := range 1 << 5 {
		if f := (events.HoldFacts{Needed: xids[i&3], Kept: xids[i>>2&3], Synced: i>>4 == 1}); released.Hold(f) != slots.HoldsCatalog(f) {
			t.Errorf("%+v: the agent chooses otherwise", f)
		}
	}
}
