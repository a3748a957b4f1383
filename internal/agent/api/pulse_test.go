package api

import (
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

func TestHeartbeatsSayWhoLeadsAndWhoIsMissed(t *testing.T) {
	w := newWorld(t)
	w.run()
	l := w.listen("/pulse")
	await := func(line string) {
		t.Helper()
		for l.in.Scan() {
			if l.in.Text() == line {
				return
			}
		}
		t.Fatalf("no heartbeat %s: %v", line, l.in.Err())
	}
	await(`{"name": "pg00", "misses": null, "leads": 7}`)
	await(`{"name": "pg00", "misses": null, "leads": 7}`)
	w.agent.change(func(s *fsm.State) {
		s.Store.View.Leader.Name, s.Holder = "pg01", fsm.Holder{}
		s.Takeover.Heard = []fsm.Heard{{Last: events.PulseChanged{Member: "pg01", Pulse: events.PulseSilent}, Since: 1}}
	})
	await(`{"name": "pg00", "misses": "pg01"}`)
	w.agent.change(func(s *fsm.State) {
		s.Takeover.Heard = []fsm.Heard{{Last: events.PulseChanged{Member: "pg01", Pulse: events.PulseGone}, Since: 1}}
	})
	await(`{"name": "pg00", "misses": "pg01", "refused": true}`)
}
