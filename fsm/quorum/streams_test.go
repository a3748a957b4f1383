package quorum

import (
	"testing"

	"github.com/pgregent/regent/events"
)

// Strict mode waits for a, and something has confirmed the position 50 under its name. Its member key doesn't say that it streams.
func TestAReturningStandbyStaysInTheKeyAndConfirmsNothingUntilItIsKnown(t *testing.T) {
	s := &Situation{
		Self: "p", Strict: true, Settled: true, InForce: "a", Position: 90, Members: []events.Member{{Name: "a", State: "running", DataID: "A"}},
		Standbys: []events.StandbyState{{Name: "a", State: "streaming", Flushed: 50, Replayed: 40}},
		Key:      events.Sync{Leader: "p", Standbys: []events.NodeName{"a"}, Data: []events.SyncData{{Member: "a", ID: "A", LSN: 30}}},
	}
	block, record, release := move{set: true, setting: setting{hold: true}}, move{write: true, key: key{of: 1}},
		move{set: true, setting: setting{of: 1}}
	for _, step := range []struct {
		what   string
		change func()
		want   move
	}{
		{"a write may be under way", func() { s.Settled = false }, record},
		{"none is", func() { s.Settled = true }, block},
		{"the block is not proven", func() { s.InForce = events.SyncHolder }, block},
		{"it is", func() { s.Asked, s.Since = events.SyncNames{Hold: true}, 60 }, record},
		{"the position is recorded", func() { s.Key.Data[0].LSN = s.ConfirmedAs(s.Members[0]) }, move{}},
		{"more is confirmed", func() { s.Standbys[0].Flushed = 70 }, record},
		{"all that may be acknowledged is recorded", func() { s.Key.Data[0].LSN = 60 }, move{}},
		{"another key has changed", func() { s.Stale = true }, move{}},
		{"it says that it streams", func() { s.Members[0].ReplicationState = "streaming" }, release},
		{"a client that replays nothing", func() { s.Members[0].ReplicationState, s.Standbys[0].Replayed = "", 0 }, move{write: true}},
	} {
		step.change()
		if moveOf(s.Next()) != step.want {
			t.Errorf("%s: %+v", step.what, s.Next())
		}
	}
}
