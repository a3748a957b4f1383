package quorum

import (
	"testing"

	"github.com/pgregent/regent/events"
)

func TestWhichUnconnectedMembersKeepTheStandbysFromRest(t *testing.T) {
	for name, c := range map[string]struct {
		tags events.Tags
		want bool
	}{
		"it should stream": {events.Tags{}, false},
		"nosync":           {events.Tags{NoSync: true}, true},
		"nostream":         {events.Tags{NoStream: true}, true},
		"replicatefrom":    {events.Tags{ReplicateFrom: "c"}, true},
	} {
		s := Situation{Self: "a", Members: []events.Member{{Name: "a", State: "running"}, {Name: "b", State: "running", Tags: c.tags}}}
		if got := s.AtRest(); got != c.want {
			t.Errorf("%s: at rest is %t", name, got)
		}
	}
}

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
