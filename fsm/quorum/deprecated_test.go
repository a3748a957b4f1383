package quorum

import (
	"testing"

	"github.com/pgregent/regent/events"
)

func TestStandbysAreAtRestOnceTheyHaveAllWAL(t *testing.T) {
	for _, flushed := range []events.LSN{8, 9} {
		s := Situation{
			Self: "a", Position: 9, InForce: "b",
			Members:  []events.Member{{Name: "a"}, {Name: "b", State: "running", ReplicationState: "streaming"}},
			Standbys: []events.StandbyState{{Name: "b", State: "streaming", Flushed: flushed}},
		}
		if got := s.AtRest(); got != (flushed == s.Position) {
			t.Errorf("flushed up to %d of %d: at rest is %t", flushed, s.Position, got)
		}
	}
}
