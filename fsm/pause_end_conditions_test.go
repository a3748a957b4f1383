package fsm

import (
	"testing"

	"github.com/pgregent/regent/events"
)

// trioPromotedByHand makes b a primary in maintenance mode, while a has the leader lock.
func trioPromotedByHand(s *State) {
	trioPaused(s)
	s.Phase, s.Postgres.State.InRecovery, s.Postgres.Led, s.Store.View.Members[0].Pause = Leading, false, 2, true
}

func TestWhoStaysInMaintenanceModeAfterAResume(t *testing.T) {
	rival := func(s *State) { trioLocked(s); s.Store.View.Members[0].Timeline = 2 }
	trioCases[bool]{
		"a member that was promoted by hand": {trioAsIs, true},
		"not outside of the mode":            {func(s *State) { s.Settings.Pause = false }, false},
		"not once it has stopped":            {func(s *State) { s.Phase = Joining }, false},
		"not one that its agent promoted":    {func(s *State) { s.Keeper.Armed = true }, false},
		"not a former leader":                {trioForkAt(90), false},
		"not in a standby cluster":           {func(s *State) { s.Settings.Standby = &events.StandbyCluster{} }, false},
		"not if the leader has resumed":      {func(s *State) { s.Store.View.Members[0].Pause = false }, false},
		"not beyond its time":                {func(s *State) { s.Pause.Until = s.Now }, false},
		"a leader that makes way for one":    {func(s *State) { rival(s); trioNoAnswer(s) }, true},
		"not if its primary works":           {rival, false},
		"not if nobody was promoted":         {func(s *State) { trioLocked(s); trioNoAnswer(s) }, false},
	}.check(t, trioWith(trioPromotedByHand), func(s *State) bool { return s.delaysResume(false) })
}

func TestWhenAPromotedMemberAsksForTheLeadersPrimary(t *testing.T) {
	resumed := func(s *State) { s.delaysResume(false); s.NextTick = s.Now + 1 }
	asked := func(s *State) { s.Pause.Probe = events.ActionID{Seq: 1} }
	trioCases[int]{
		"at once":                       {trioAsIs, 1},
		"not again":                     {asked, 0},
		"until the next loop_wait":      {func(s *State) { asked(s); s.Now++ }, 1},
		"one question at a time":        {leasedInFlight(ProbePeers{}), 0},
		"not without a leader":          {trioNoLeader, 0},
		"not once the mode is on again": {func(s *State) { s.delaysResume(true) }, 0},
	}.check(t, trioWith(trioPromotedByHand, resumed), func(s *State) int { return len(raceOrders[ProbePeers](s, (*effects).reviewResume)) })
}
