package fsm

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

func TestAMemberStandsBackOnlyForOneThatMayGoFirst(t *testing.T) {
	failedAt := func(at events.LSN, ownFailures int) func(*State) {
		return func(s *State) {
			c := &s.Store.View.Members[1]
			c.Unfit, c.XLogLocation, s.Unfit.Count = "failed", at, ownFailures
		}
	}
	trioCases[bool]{
		"c may lead":                        {trioAsIs, false},
		"c has gone since":                  {trioWithout("c"), true},
		"c is barred since":                 {func(s *State) { s.Store.View.Members[1].Barred = "watchdog" }, true},
		"c has failed too":                  {failedAt(100, reviveTries), true},
		"the same, with less WAL":           {failedAt(90, reviveTries-1), true},
		"the same, and b has failed often":  {failedAt(90, reviveTries), false},
		"c has gone, and b has just failed": {func(s *State) { trioWithout("c")(s); s.Now-- }, false},
	}.check(t, trioWith(trioRacing, func(s *State) {
		(&effects{State: s}).promotionFailed()
		s.Now = s.Now.Add(backoff(1))
	}), trioYes((*State).mayRace))
}

// b has handed over to a, whose server is down now.
func TestHowLongAFormerPrimaryWaitsForItsSuccessor(t *testing.T) {
	failed := func(s *State) { trioRegistered("a", "replica")(s); s.Store.View.Members[2].Unfit = "failed" }
	dead := func(s *State) { s.Race.Peers[0] = events.Peer{Name: "a"} }
	trioCases[time.Duration]{
		"its promotion failed":              {failed, trioNoWait},
		"the same, but it has more WAL":     {func(s *State) { failed(s); s.Race.Peers[0].Position = 101 }, trioTTL},
		"it has crashed, and recovers":      {trioAsIs, trioTTL},
		"its host has died":                 {dead, trioNoWait},
		"the same, after it published WAL":  {func(s *State) { dead(s); s.Store.View.Status.Optime = 101 }, trioTTL},
		"the same, after it was promoted":   {func(s *State) { dead(s); trioForkAt(100)(s) }, trioTTL},
		"the same, but b was never primary": {func(s *State) { dead(s); s.Postgres.Led = 0 }, trioTTL},
	}.check(t, trioWith(trioRacing, trioRestarted, func(s *State) { s.Postgres.Led, s.Store.View.Status.Optime = 1, 100 },
		trioAnswer(events.Peer{Name: "a", Answered: true, AtLeast: true, Timeline: 1, Position: 60})), trioTimeout)
}

func TestAServerThatDoesNotStartYields(t *testing.T) {
	trioCases[bool]{
		"its starts keep failing":  {trioAsIs, true},
		"the race has just begun":  {func(s *State) { s.Memory.Free++ }, false},
		"few starts have failed":   {func(s *State) { s.Rejoin.Starts-- }, false},
		"this start is recovering": {func(s *State) { s.Postgres.State.Running = true }, false},
	}.check(t, trioWith(trioStopped, func(s *State) { s.Rejoin.Starts, s.Memory.Free = reviveTries, s.Now.Add(-trioTTL) }),
		func(s *State) bool { s.noteFailingStarts(); return s.Yields != "" })
}
