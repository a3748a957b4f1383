package fsm

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
)

// plannedStop is raceAsync after a planned stop of a, which alone has the end of its WAL.
func plannedStop() *State {
	s := raceAsync()
	s.Store.View.Status.Final = &events.FinalPosition{LSN: 200, End: 200, Timeline: 1, Holders: []events.NodeName{"a"}, Planned: true}
	return s
}

func TestWhoMayLeadAfterAPlannedStop(t *testing.T) {
	raceCases{
		"b lacks the end":          {raceUnchanged, true},
		"the stop was not planned": {func(s *State, _ *events.Peer) { s.Store.View.Status.Final.Planned = false }, false},
		"b has got the end since":  {func(s *State, _ *events.Peer) { s.Postgres.State.Received = 200 }, false},
		"b was the leader, and could not read its end": {func(s *State, _ *events.Peer) {
			s.Store.View.Status.Final.Holders[0], s.Store.View.Status.Final.Open = "b", true
		}, false},
		"a failover to b":           {func(s *State, _ *events.Peer) { raceRequest(s, "", "b") }, false},
		"a failover to c":           {func(s *State, _ *events.Peer) { raceRequest(s, "", "c") }, true},
		"a switchover to b":         {func(s *State, _ *events.Peer) { raceRequest(s, "a", "b") }, true},
		"a answers with more":       {func(_ *State, p *events.Peer) { *p = raceStandby("a", 200) }, true},
		"a answers with no more":    {func(_ *State, p *events.Peer) { *p = raceStandby("a", 100) }, false},
		"a does not answer":         {func(_ *State, p *events.Peer) { *p = events.Peer{Name: "a"} }, true},
		"a has not replayed it all": {func(_ *State, p *events.Peer) { *p = raceStandby("a", 100); p.AtLeast = true }, true},
	}.check(t, plannedStop, "b is barred", raceVerdict((*succession.Race).LacksPlannedEnd))
}

func TestTheEndOfAPlannedStopIsAwaitedOnlyWhileNobodyOffersIt(t *testing.T) {
	raceCases{
		"only c answers": {raceUnchanged, true},
		"a answers":      {func(_ *State, p *events.Peer) { *p = raceStandby("a", 200) }, false},
	}.check(t, plannedStop, "b waits for an answer", raceHolds((*succession.Race).AwaitsPlannedEnd))
	if got := raceAsync().race().AnsweringHolders(); len(got) > 0 {
		t.Errorf("after a crash these are said to have all WAL: %v", got)
	}
}

func TestTheReasonNamesTheFinalPositionOnlyIfItIsKnown(t *testing.T) {
	for _, open := range []bool{false, true} {
		s := plannedStop()
		f := s.Store.View.Status.Final
		f.Open = open
		if _, why := s.race().LacksPlannedEnd(); strings.Contains(why, f.LSN.String()) == open {
			t.Errorf("with an unknown end (%v): %s", open, why)
		}
	}
}

func TestWhenAStoppedAgentLeavesItsServerRunning(t *testing.T) {
	base := func() *State { s := termLeader(); s.Settings.Pause, s.Pause.Revision = true, 1; return s }
	raceCases{
		"in maintenance mode":    {raceUnchanged, true},
		"outside it":             {func(s *State, _ *events.Peer) { s.Settings.Pause = false }, false},
		"during a reload":        {func(s *State, _ *events.Peer) { raceUnderWay(s, Configure{}) }, true},
		"a standby is repointed": {func(s *State, _ *events.Peer) { s.Phase = Following; raceUnderWay(s, Follow{}) }, true},
		"during a stop":          {func(s *State, _ *events.Peer) { raceUnderWay(s, Stop{}) }, false},
		"during a promotion":     {func(s *State, _ *events.Peer) { s.Phase = Promoting; raceUnderWay(s, Promote{}) }, false},
	}.check(t, base, "it leaves it", func(s *State) bool { return s.mayLeaveServer(s.Phase) })
}

func TestWhichAnswerShowsThatACandidateHasAllWAL(t *testing.T) {
	for name, c := range map[string]struct {
		timeline events.Timeline
		answer   events.Peer
		want     bool
	}{
		"a standby that has it":    {2, events.Peer{Reachable: true, Timeline: 2, Position: 100}, true},
		"one that lags":            {2, events.Peer{Reachable: true, Timeline: 2, Position: 99}, false},
		"one on another timeline":  {2, events.Peer{Reachable: true, Timeline: 3, Position: 100}, false},
		"if any timeline will do":  {0, events.Peer{Reachable: true, Timeline: 3, Position: 100}, true},
		"one promoted by hand":     {2, events.Peer{Reachable: true, Primary: true, Timeline: 2, Position: 100}, false},
		"one that has not replied": {2, events.Peer{Timeline: 2, Position: 100}, false},
	} {
		if got := (AskPosition{At: 100, Timeline: c.timeline}).Met(c.answer); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
