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
		"the history ends on its timeline": {func(s *State) {
			trioForkAt(90)(s)
			s.Postgres.State.Data.CheckpointTimeline, s.Race.Peers[0].Timeline = 2, 2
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
		timeline := s.pg().Data.CheckpointTimeline
		s.Phase, s.Since, s.Postgres.State = Following, s.Now, trioReplica().pg()
		s.Postgres.State.Timeline, s.Postgres.State.Data.CheckpointTimeline = timeline, timeline
		e.refuseRestarts()
		may, _ := s.mayRace()
		defers, _ := s.race().MustDefer()
		return may && !defers
	})
}

func TestWhichPrimaryTakesTheFreeLockInMaintenanceMode(t *testing.T) {
	asked := func(candidate events.NodeName) func(*State) {
		return func(s *State) { s.Store.View.Failover = events.FailoverRequest{Version: 7, Candidate: candidate} }
	}
	trioCases[bool]{
		"one that was promoted by hand":        {trioAsIs, true},
		"the store is down":                    {func(s *State) { s.Store.DownSince = s.Now }, false},
		"the view is older than its own write": {func(s *State) { s.Store.Floor = s.Store.View.Revision + 1 }, false},
		"the view has its own write":           {func(s *State) { s.Store.Floor = s.Store.View.Revision }, true},
		"another member has the lock":          {func(s *State) { s.Store.View.Leader = trioReplica().leader() }, false},
		"it has no lease":                      {func(s *State) { s.Lease.ID = "" }, false},
		"it doesn't answer":                    {trioNoAnswer, false},
		"its data is another cluster's":        {func(s *State) { s.Postgres.State.Data.SystemID = otherSystemID }, false},
		"it is on the cluster's timeline":      {trioForkAt(90), true},
		"it is on an older timeline":           {func(s *State) { trioForkAt(90)(s); s.Postgres.State.Timeline = 1 }, false},
		"an operator asked for it":             {asked("b"), true},
		"an operator asked for another":        {asked("c"), false},
		"that other member is gone":            {asked("d"), true},
	}.check(t, trioWith(trioPaused, trioNoLeader, func(s *State) {
		s.Postgres.State.InRecovery, s.Postgres.State.Timeline = false, 2
	}), trioYes((*State).mayTakeKey))
}

func TestWhenARestartStartsAStoppedServer(t *testing.T) {
	trioCases[bool]{
		"in maintenance mode":      {trioAsIs, true},
		"before its rejoin":        {func(s *State) { s.Phase = Rejoining }, true},
		"outside maintenance mode": {func(s *State) { s.Settings.Pause = false }, false},
		"the agent stops":          {func(s *State) { s.Phase = Stopping }, false},
		"a rewind is under way":    {trioDoing(Rewind{}), false},
		"it is not observed yet":   {func(s *State) { s.Postgres.Known = false }, false},
		"it runs":                  {func(s *State) { s.Postgres.State.Running = true }, false},
		"it has no data":           {trioEmptied, false},
	}.check(t, trioWith(trioPaused, trioStopped, func(s *State) { s.Phase = Joining }), (*State).Startable)
}
