package story

import (
	"testing"

	"github.com/pgregent/regent/events"
)

func TestAnOutcomeNamesOnlyTheChoicesThatHadAnEffect(t *testing.T) {
	got := finished(events.ActionFinished{Action: "act", Class: events.Done, Result: events.Result{Choices: &events.Choices{
		Pins:  []events.PinChoice{{}, {Pin: 4}},
		Holds: []events.HoldChoice{{Slot: "safe"}, {Slot: "cdc", Hold: true}},
	}}})
	if want := "act done; pinned to timeline 4; the copy of slot cdc needs the primary to hold catalog rows"; got != want {
		t.Errorf("got %q", got)
	}
}
