package fsm

import (
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/takeover"
)

// finishOperation ends the running operation of a standby, which answers afterwards as it did before.
func finishOperation(s *State, class events.Class, r events.Result) {
	r.Postgres = new(s.Postgres.State)
	absorbOutcome(&effects{State: s, entry: events.Entry{Seq: s.Op.ID.Seq + 1}},
		events.ActionFinished{ID: s.Op.ID, Action: s.Op.Kind, Class: class, Result: r})
}

func TestADetachmentThatDidNotSucceedIsNoVoteAndIsRepeated(t *testing.T) {
	restart := func(class events.Class) func(*State) {
		return func(s *State) {
			finishOperation(s, events.Refused, events.Result{NeedsRestart: true})
			finishOperation(s, class, events.Result{})
		}
	}
	for name, c := range map[string]struct {
		happens func(*State)
		pauses  bool
	}{
		"it is refused":             {func(s *State) { finishOperation(s, events.Refused, events.Result{}) }, true},
		"its restart has succeeded": {restart(events.Done), false},
		"its restart has failed":    {restart(events.Unknown), true},
	} {
		s := voteNotGiven()
		raceOrders[Follow](s, voteRule().do)
		c.happens(s)
		atOnce, _ := voteRule().when(s)
		s.Now = s.Now.Add(raceRetry)
		later, why := voteRule().when(s)
		if s.Vote.Stage != takeover.Leaving || atOnce == c.pauses || !later {
			t.Errorf("%s: the vote is %+v; repeated at once: %t, later: %t (%s)", name, s.Vote, atOnce, later, why)
		}
	}
}
