package fsm

import (
	"testing"

	"github.com/pgregent/regent/events"
)

func TestWhoseRestartInMaintenanceModeMakesAPrimary(t *testing.T) {
	trioCases[bool]{
		"the last leader's":            {trioAsIs, true},
		"another member has led since": {func(s *State) { s.Memory.Leader = "a" }, false},
		"its journal is gone":          {func(s *State) { s.Memory.Leader = "" }, true},
		"the upgrade is not observed yet": {func(s *State) {
			s.Memory.System, s.Postgres.State.Data.SystemID, s.Store.View.Initialize = otherSystemID, otherSystemID, events.Initialize{}
		}, true},
		"only the history shows that":    {trioForkAt(90), false},
		"the store can't show that":      {func(s *State) { s.Store.View.Term.Behind = true }, false},
		"the operator made it a standby": {func(s *State) { s.Postgres.State.Data.Standby = true }, false},
		"c was promoted by hand":         {func(s *State) { s.Race.Peers[0].Reachable, s.Race.Peers[0].Primary = true, true }, false},
		"c is stopped, with more WAL":    {func(s *State) { s.Race.Peers[0].Position = 101 }, false},
	}.check(t, trioWith(trioRacing, trioPaused, trioStopped, func(s *State) {
		s.Phase, s.Memory.Leader, s.Store.ResumedAt, s.Store.View.Members[1].Pause = Joining, "b", s.Now, true
		d := &s.Postgres.State.Data
		d.Standby, d.ControlState, d.CheckpointTimeline = false, "shut down", 1
		s.Race.Peers = []events.Peer{{Name: "c", Answered: true, AtLeast: true, Timeline: 1, Position: 60}}
	}), func(s *State) bool {
		e := &effects{State: s, entry: events.Entry{Event: events.RestartRequested{ID: "r"}}}
		absorbRequest(e)
		s.Phase, s.Since, s.Postgres.State = Following, s.Now, trioReplica().pg()
		s.Postgres.State.Data.CheckpointTimeline = 1
		e.refuseRestarts()
		may, _ := s.mayRace()
		defers, _ := s.race().MustDefer()
		return may && !defers
	})
}
