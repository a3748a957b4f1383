package fsm

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/slots"
)

func TestWhoseSlotPositionsAStandbyFollowsInFailsafeMode(t *testing.T) {
	promised := func() *effects {
		e := leasedPrimary()
		e.Self, e.Phase, e.Holder = "b", Following, Holder{}
		e.Failsafe.Promise.To, e.Failsafe.Promise.Until = "a", e.Now.Add(time.Second)
		e.Permanent.Failsafe.From, e.Permanent.Failsafe.Told = "a", events.SlotPositions{{Name: "backup", LSN: 1 << 28}}
		e.Slots = []slots.Seen{{Name: "backup", Permanent: true}}
		pg := &e.Postgres.State
		pg.InRecovery, pg.Streaming, pg.Timeline, pg.Replayed = true, true, 1, 1<<29
		pg.Slots = []events.SlotState{{Name: "backup", Type: events.SlotPhysical, RestartLSN: 1}}
		return e
	}
	leasedCases[bool]{
		"the leader that has its promise": {func(*State) {}, true},
		"its promise is another's":        {func(s *State) { s.Failsafe.Promise.To = "c" }, false},
		"its promise has ended":           {func(s *State) { s.Now = s.Failsafe.Promise.Until }, false},
		"another has become the leader":   {func(s *State) { s.Store.View.Leader.Name = "c" }, false},
		"it races":                        {func(s *State) { s.Phase = Racing }, false},
		"its server doesn't answer":       {func(s *State) { s.Postgres.State.Ready = false }, false},
		"it doesn't stream":               {func(s *State) { s.Postgres.State.Streaming = false }, false},
	}.check(t, promised, func(e *effects) bool {
		e.followFailsafeSlots()
		return e.InFlight(SyncSlots{})
	})
}
