package takeover

import (
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// A standby that can't reach the leader may be the broken one, or only their link is. So it asks through the store (S67): its
// member key names the current version of the sync key, and a leader that is alive answers by writing a new one. A takeover is
// guarded by that version, so even a late answer defeats one that is under way.
//
// The wait for the answer begins when the store has the question. A read and a write follow it, so a slow store delays the takeover
// as much as the answer.

// answerWithin is how long a leader that refuses connections gets for its first answer.
const answerWithin = 1400 * time.Millisecond

// answerRetry is the pause before an answer that failed is sent again.
const answerRetry = 200 * time.Millisecond

// Question is a standby's question to an unreachable leader.
type Question struct {
	// Sync is the version of the sync key that the last question named. Open is set until that version is replaced.
	Sync events.Revision `json:"sync,omitempty"`
	Open bool            `json:"open,omitempty"`
	// Posted is when the store was seen to have the last question, and Answered when the last answer came.
	Posted   events.Instant `json:"posted,omitempty"`
	Answered events.Instant `json:"answered,omitempty"`
}

func (s *Situation) leader() Heard { return Hears(s.Heard, s.View.Leader.Name) }

// LeaderCheck returns the question for this member's key, or 0.
func (s *Situation) LeaderCheck() events.Revision { return s.leader().Question.Sync }

// seemsKilled reports whether the leader refuses connections, and has given no sign of life since.
func (h Heard) seemsKilled() bool {
	return h.Last.Pulse == events.PulseGone && h.Question.Answered == 0
}

// askDue returns when to ask next, or 0. Every standby asks once, which shows the others that it could follow a successor.
// The question is repeated only while the lack of an answer would decide.
func (s *Situation) askDue() events.Instant {
	switch h := s.leader(); {
	case s.Misses() == "" || s.Bars() != "" || h.Question.Open:
		return 0
	case h.seemsKilled():
		return h.Since
	case h.Question.Answered != 0 && !s.silenceWouldDecide():
		return 0
	default:
		return max(h.lastSign(), h.Question.Answered).Add(s.lostAfter())
	}
}

// silenceWouldDecide reports whether this standby takes over unless the leader answers its next question.
func (s *Situation) silenceWouldDecide() bool {
	return s.objection() == "" && !s.couldNotCommit() && !s.couldCommitWithPartner()
}

// reviewQuestion takes note of the store's keys, and asks when that is due.
func (s *Situation) reviewQuestion() {
	d := s.leader().Question
	me, _ := s.View.Member(s.Self)
	switch due := s.askDue(); {
	case due != 0 && s.Now >= due:
		d.Sync, d.Open, d.Posted = s.View.Sync.Version, true, 0
	case !d.Open:
		return
	case d.Sync != s.View.Sync.Version:
		d.Open, d.Answered = false, s.Now
	case me.LeaderCheck != d.Sync || s.StoreDown: // the leader may have had no chance to answer
		d.Posted = 0
	case d.Posted == 0:
		d.Posted = s.Now
	}
	s.Heard = slices.Clone(s.Heard)
	s.Heard[slices.Index(s.Heard, s.leader())].Question = d
}

// Questioned reports whether a standby that could take over waits for this leader's answer.
func (s *Situation) Questioned() bool {
	asks := func(m events.Member) bool {
		return m.LeaderCheck == s.Sync.Version && quorum.Has(s.Sync.Standbys, m.Name)
	}
	return s.Leading && slices.ContainsFunc(s.View.Members, asks) && s.Bars() == ""
}

// AnswerDue returns when this leader has to write the sync key, which it last tried at that time, or 0.
func (s *Situation) AnswerDue(tried events.Instant) events.Instant {
	if !s.Questioned() {
		return 0
	}
	return tried.Add(answerRetry)
}
