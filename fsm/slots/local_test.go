package slots

import (
	"testing"

	"github.com/pgregent/regent/events"
)

func TestOnlyAnEntryThatNamesSomethingExcusesALocalSlot(t *testing.T) {
	for _, c := range []struct {
		slot   string
		ignore []events.SlotMatch
		local  bool
	}{
		{"cdc", nil, true},
		{"cdc", []events.SlotMatch{{}}, true},
		{"cdc", []events.SlotMatch{{Name: "other"}}, true},
		{"cdc", []events.SlotMatch{{Name: "cdc"}}, false},
		{"cdc", []events.SlotMatch{{Type: events.SlotLogical}}, false},
		{"pg_cdc", nil, true},
		{"pg_16390_sync_16384_7728555318087365264", nil, false},
	} {
		s := Situation{Settings: &events.Settings{UseSlots: true, IgnoreSlots: c.ignore}}
		s.Postgres = &events.PostgresState{Slots: []events.SlotState{{Name: c.slot, Type: events.SlotLogical}}}
		if got := s.Local(); (got != nil) != c.local {
			t.Errorf("%s beside %v: %v", c.slot, c.ignore, got)
		}
	}
}
