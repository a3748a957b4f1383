package dcs_test

import (
	"slices"
	"testing"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

func TestPositionsOfSlots(t *testing.T) {
	both := []events.SlotAt{{Name: "a", LSN: 1}, {Name: "b", LSN: 2}}
	for slots, want := range map[string][]events.SlotAt{
		`{"b":2,"a":"1","c":null,"d":-4,"e":{}}`: both, `"{\"a\":1,\"b\":2}"`: both, `null`: nil, `[1]`: nil, `"x"`: nil,
	} {
		if got := dcs.Decode(view("status", `{"optime":5,"slots":`+slots+`}`)).Status.Slots; !slices.Equal(got, want) {
			t.Errorf("%s: %v", slots, got)
		}
	}
}
