package takeover

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// deadAfter plays the store and the leader for a standby that has just lost the leader, at a takeover_after of 12 s. The leader
// answers that many questions. It returns when the standby considers it dead, or -1 if that is not within a minute.
func deadAfter(s *Situation, answers int) time.Duration {
	s.Settings.TakeoverAfter, s.Heard[0].Question, s.View.Members[1].LeaderCheck = 12*time.Second, Question{}, 0
	for s.Now = then; s.Now < then.Add(time.Minute); s.Now = s.Now.Add(100 * time.Millisecond) {
		s.Review()
		s.View.Members[1].LeaderCheck = s.LeaderCheck()
		if s.LeaderCheck() == s.View.Sync.Version && answers > 0 {
			s.View.Sync.Version++
			answers--
		}
		s.Review()
		if dead, _ := s.LeaderDead(); dead {
			return s.Now.Sub(then)
		}
	}
	return -1
}

// The results are for a leader that never answers through the store, answers twice, and always answers.
func TestWhenAnUnreachableLeaderCountsAsDead(t *testing.T) {
	const s, never = time.Second, -1
	refuses := func(at *Situation) { at.Heard[0].Last.Pulse = events.PulseGone }
	strict := func(at *Situation) { at.Settings.SyncStrict = true }
	cAsks := func(at *Situation) { at.View.Members[2].LeaderCheck = 8 }
	cIsRefused := func(at *Situation) { at.Heard[1].Last.Refused = true }
	noSync := func(at *Situation) { at.View.Members[2].Tags.NoSync = true }
	all := func(changes ...func(*Situation)) func(*Situation) {
		return func(at *Situation) {
			for _, change := range changes {
				change(at)
			}
		}
	}
	table := cases[[3]time.Duration]{
		"both miss it":                     {cAsks, [...]time.Duration{12 * s, 24 * s, never}},
		"alone":                            {losesC, [...]time.Duration{20 * s, 32 * s, never}},
		"alone, and refused":               {all(losesC, refuses), [...]time.Duration{answerWithin, 26 * s, never}},
		"only this one is refused":         {refuses, [...]time.Duration{answerWithin, 18 * s, never}},
		"only the other one is refused":    {cIsRefused, [...]time.Duration{12 * s, 24 * s, never}},
		"both are refused":                 {all(refuses, cIsRefused), [3]time.Duration{}},
		"strict, and both could commit":    {all(strict, cAsks), [...]time.Duration{12 * s, 12 * s, 12 * s}},
		"strict, and c has lost the store": {strict, [...]time.Duration{12 * s, 24 * s, never}},
		"strict, and c is tagged nosync":   {all(strict, cAsks, noSync), [...]time.Duration{never, never, never}},
		"the same, and both are refused":   {all(strict, noSync, refuses, cIsRefused), [...]time.Duration{answerWithin, never, never}},
		"strict and alone":                 {all(strict, losesC), [...]time.Duration{never, never, never}},
		"strict and alone, and refused":    {all(strict, losesC, refuses), [...]time.Duration{answerWithin, never, never}},
	}
	for name, c := range table {
		for i, answers := range []int{0, 2, 1000} {
			at := abandonedStandby()
			c.change(at)
			if got := deadAfter(at, answers); got != c.want[i] {
				t.Errorf("%s, with %d answers: after %s, want %s", name, answers, got, c.want[i])
			}
		}
	}
}

func TestWhichQuestionALeaderAnswers(t *testing.T) {
	cases[events.Instant]{
		"that of a synchronous standby": {func(*Situation) {}, then.Add(answerRetry)},
		"not one that it has answered":  {func(s *Situation) { s.Sync.Version++ }, 0},
		"not that of another member":    {func(s *Situation) { s.Sync.Standbys = s.Sync.Standbys[1:] }, 0},
		"none while it demotes":         {func(s *Situation) { s.Leading = false }, 0},
		"none if nobody can take over":  {func(s *Situation) { s.Settings.Pause = true }, 0},
	}.check(t, cutOffPrimary, func(s *Situation) events.Instant {
		s.View.Members[1].LeaderCheck = 8
		return s.AnswerDue(then)
	})
}

func TestAQuestionIsRepeatedOnlyIfItsAnswerDecides(t *testing.T) {
	type asks struct{ first, again bool }
	cases[asks]{
		"it decides":               {func(*Situation) {}, asks{true, true}},
		"c hears the leader":       {hearsC, asks{true, false}},
		"commits would block here": {func(s *Situation) { losesC(s); s.Settings.SyncStrict = true }, asks{true, false}},
		"they block only on the leader": {
			func(s *Situation) { s.Settings.SyncStrict, s.View.Members[2].LeaderCheck = true, 8 }, asks{true, false},
		},
		"the leader is reachable": {func(s *Situation) { s.Heard[0].Since = 0 }, asks{}},
		"nobody can take over":    {func(s *Situation) { s.Settings.Pause = true }, asks{}},
	}.check(t, abandonedStandby, func(s *Situation) asks {
		s.Heard[0].Question = Question{}
		first := s.askDue() != 0
		s.Heard[0].Question.Answered = s.Now
		return asks{first, s.askDue() != 0}
	})
}

func TestTheTimeToAnswerCountsFromWhenTheStoreHasTheQuestion(t *testing.T) {
	unposted := func(s *Situation) { s.View.Members[1].LeaderCheck = 0 }
	cases[events.Instant]{
		"it has had it for long": {func(*Situation) {}, then.Add(3 * time.Second)},
		"it is back from an outage": {func(s *Situation) { s.StoreDown = true; s.Review(); s.StoreDown = false },
			then.Add(4 * time.Second)},
		"it does not have it":              {unposted, 0},
		"the same, and the leader refuses": {func(s *Situation) { unposted(s); s.Heard[0].Last.Pulse = events.PulseGone }, 0},
		"it was answered":                  {func(s *Situation) { s.View.Sync.Version++ }, 0},
		"the next one is on its way":       {func(s *Situation) { s.Heard[0].Question.Open = false }, 0},
	}.check(t, abandonedStandby, func(s *Situation) events.Instant {
		s.Review()
		at, _ := s.deadAt()
		return at
	})
}
