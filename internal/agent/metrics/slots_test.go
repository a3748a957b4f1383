package metrics

import (
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

func TestSlotsAreMeasured(t *testing.T) {
	s := &fsm.State{Self: "a", Settings: events.Settings{
		UseSlots: true, ConfigVersion: 1, Slots: []events.PermanentSlot{{Name: "cdc", Database: "shop", Plugin: "pgoutput"}},
	}}
	s.Postgres.State = events.PostgresState{Ready: true, Position: 1000, Slots: []events.SlotState{
		{Name: "cdc", Type: events.SlotLogical, Database: "shop", Plugin: "pgoutput", RestartLSN: 300, Confirmed: 800},
	}}
	lacking := []events.SlotReport{{Name: "cdc", Logical: true, Lacks: "it has no copy yet"}}
	for risks, other := range []events.Member{{Name: "b", Slots: lacking, Tags: events.Tags{NoFailover: true}}, {Name: "b", Slots: lacking}} {
		s.Store.View.Members = []events.Member{other}
		got, cdc := page(t, New("", nil), s, 0), `,slot="cdc",type="logical"`
		for name, want := range map[string]struct {
			labels string
			value  int
		}{"regent_slot_lag_bytes": {cdc, 200}, "regent_slot_retained_bytes": {cdc, 700}, "regent_slot_risks": {"", risks},
			"regent_slot_losses": {"", 0}} {
			if v := got[name].value(t, name+"{"+common+want.labels+"}"); int(v) != want.value {
				t.Errorf("%s is %v, want %d", name, v, want.value)
			}
		}
	}
}
