package fsm

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/takeover"
	"github.com/pgregent/regent/fsm/succession"
)

// This member's vote for a successor (S31).
type (
	Vote      = takeover.Vote
	VoteStage = takeover.Stage
)

// voteRetry is when the others are asked again at the beginning of a race: they are detaching too.
const voteRetry = 25 * time.Millisecond

// mayHaveVoted reports whether this member has voted or may have. It then follows no leader, and keeps its data unchanged.
func (s *State) mayHaveVoted() bool { return s.Vote.Stage != "" }

// Detached returns the version of the sync key under which this member's position is a vote, or nil if it is not one.
func (s *State) Detached() *events.Revision {
	if replaced, _ := s.situation().Replaced(); s.Vote.Stage != takeover.Given || replaced {
		return nil
	}
	return new(s.Vote.Sync)
}

// VotesFromOwnTimeline reports whether this member has voted from a timeline that it may have begun itself. The others can't tell that
// by its number, and would wait for a member that gets no votes.
func (s *State) VotesFromOwnTimeline() bool { return s.Detached() != nil && s.race().OnOwnTimeline() }

func (s *State) isVoter() bool { return takeover.Needed(s.view().Sync, s.Self) }

// assumeVote makes a new run assume that it has voted. That way a vote need not be stored: the missing upstream in
// PostgreSQL's files is its only record.
func (s *State) assumeVote() {
	if s.isVoter() {
		s.Vote.Assume(s.view().Sync.Version)
	}
}

func (s *State) reviewVote() {
	if s.mayHaveVoted() && s.storeWasRead() {
		s.Vote.ReviewAmong(s.takeover(), s.Peers())
	}
}

// voteNeeded reports whether a successor is being elected that needs this member's vote.
func (s *State) voteNeeded() bool {
	if dead, _ := s.takeover().LeaderDead(); dead {
		may, _ := s.mayRace()
		promised := s.Settings.Failsafe && s.Failsafe.Binds(s.Now) // a primary without the store could not end the vote
		return may || s.isVoter() && !promised
	}
	elects := s.lockFree() && !s.storeDown() || s.askedToVote()
	if !s.Settings.Sync || !elects {
		return false
	}
	return s.isVoter() && !s.primaryMayServe()
}

// Elects returns the version of the sync key under which this member needs votes for a free leader lock, or 0. Its heartbeats
// carry that, because a standby without the store can't see that the lock is free.
func (s *State) Elects() events.Revision {
	races := s.Phase == Racing && s.lockFree() && !s.storeDown()
	if !races || s.Vote.Stage != takeover.Given || !s.isVoter() {
		return 0
	}
	return s.Vote.Sync
}

// askedToVote reports whether this member lacks the store, and another needs votes under the sync key that this one saw last.
func (s *State) askedToVote() bool {
	asks := func(h Heard) bool { return h.Last.Elects == s.view().Sync.Version }
	return s.storeDown() && s.view().Sync.Version != 0 && slices.ContainsFunc(s.Takeover.Heard, asks)
}

// primaryMayServe reports whether a primary may rightly keep running without the leader key. It needs its standbys then.
func (s *State) primaryMayServe() bool {
	switch {
	case s.Settings.Pause, s.Now < s.resumedEnd(): // it has no deadline, or may not know yet that maintenance mode is over (S11)
		return true
	case s.Failsafe.Binds(s.Now): // it has this member's promise (S12)
		return true
	case succession.MoveBars(s.view().Move) != "": // no member races during a DCS migration (S59)
		return true
	default:
		return s.raceBacksOff() || s.orphanMayLive() || s.leaderMayAsk()
	}
}

// leaderMayAsk reports whether the last leader's primary may still run in failsafe mode, and ask this member for a promise. Its
// leader key can vanish before its lease would end, as when Consul's agent leaves. This member must not vote before its race has
// found that primary gone, because a primary without the store can't end a vote.
func (s *State) leaderMayAsk() bool {
	last := s.view().Sync.Leader
	known := slices.ContainsFunc(s.Peers(), func(m events.Member) bool { return m.Name == last })
	if !s.Settings.Failsafe || !known || s.Vote.Stage == takeover.Given {
		return false
	}
	may, _ := s.mayRace() // no other member asks it
	return may && !slices.ContainsFunc(s.Race.Peers, func(p events.Peer) bool { return p.Name == last && !p.Primary })
}

// orphanMayLive reports whether maintenance mode has left a primary without its agent, and this member's race has not
// found it dead. A standby that reaches it follows it again, which it could not do after a vote.
func (s *State) orphanMayLive() bool {
	if may, _ := s.mayRace(); s.Pause.Left == nil || !may {
		return false
	}
	asked := slices.ContainsFunc(s.Race.Peers, func(p events.Peer) bool { return p.Name == s.Pause.Left.Name })
	return !asked || s.Race.Kept || succession.LivingPrimary(s.Race.Peers) != ""
}

// voteRule detaches the standby so that it can vote. It also applies to a standby that may not lead itself.
func voteRule() rule {
	return rule{
		id: "vote", when: func(s *State) (bool, string) {
			switch v := s.Vote; {
			case v.Stage == takeover.Given:
				return false, "this member has already voted"
			case v.Stage != takeover.Leaving && !s.voteNeeded():
				return false, "no successor needs this member's vote"
			case s.operationRuns() || !s.standbyUp() || s.Now < v.Again:
				return false, "PostgreSQL can't be detached now"
			default:
				return true, fmt.Sprintf("detaching from %s until the sync key changes, so that a successor can rely on this member's WAL position",
					s.view().Sync.Leader)
			}
		},
		do: func(e *effects) {
			e.Race.streamFrom("")
			e.leaveForVote()
		},
		status: raceStatus,
	}
}

func (e *effects) leaveForVote() {
	e.operate(Follow{Certain: true})
	e.Vote = Vote{Stage: takeover.Leaving, Sync: e.view().Sync.Version, Lock: e.leader().Version, By: e.Op.ID}
}
