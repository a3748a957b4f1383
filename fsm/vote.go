package fsm

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/fsm/succession"
)

// If commits wait for any of several standbys, no standby knows by itself that it has them all. It does know once it is
// level with or ahead of more standbys than may lack a commit. A peer's position counts as such a vote only together
// with a promise: the peer confirms nothing more to the leader, which may be alive, for as long as the sync key is
// unchanged (S31).

// Vote is this member's promise. It has no timeout, and ends only with a new version of the sync key. A successor
// writes that before its promotion. A leader that is alive writes it because the standby has disconnected.
type Vote struct {
	Stage VoteStage       `json:"stage,omitempty"`
	Sync  events.Revision `json:"sync,omitempty"`
	// By is the action that detaches; Again holds back the next one after it failed.
	By    events.ActionID `json:"by,omitzero"`
	Again events.Instant  `json:"again,omitempty"`
}

func (v *Vote) reset() { *v = Vote{} }

// assume records that a previous run may have voted under that version of the sync key.
func (v *Vote) assume(sync events.Revision) { *v = Vote{Stage: voteAssumed, Sync: sync} }

// VoteStage is how far a promise is; empty: there is none.
type VoteStage string

const (
	voteAssumed VoteStage = "assumed" // a former run of the agent may have given one
	voteLeaving VoteStage = "leaving" // the standby is being detached
	voteGiven   VoteStage = "given"   // it is detached, and says so
)

// voteRetry is when the others are asked again at the beginning of a race: they are detaching too.
const voteRetry = 25 * time.Millisecond

// abstains reports whether this member has voted or may have. It then follows no leader, and keeps its data unchanged.
func (s *State) abstains() bool { return s.Vote.Stage != "" }

// Detached returns the version of the sync key under which this member's position is a vote, or nil if it is not one.
func (s *State) Detached() *events.Revision {
	if replaced, _ := s.situation().Replaced(); s.Vote.Stage != voteGiven || replaced {
		return nil
	}
	return new(s.Vote.Sync)
}

// voter reports whether a successor may need this member's vote.
func (s *State) voter() bool {
	k := s.view().Sync
	return k.Quorum > 0 && quorum.Has(k.Standbys, s.Self)
}

// assumeVote makes a new run assume that it has voted. That way a vote need not be stored: the missing upstream in
// PostgreSQL's files is its only record.
func (s *State) assumeVote() {
	if s.voter() {
		s.Vote.assume(s.view().Sync.Version)
	}
}

// reviewVote ends a promise that is over, or was never given.
func (s *State) reviewVote() {
	if !s.abstains() || s.Store.Read == 0 {
		return
	}
	leader, _ := s.view().Member(s.leader().Name)
	up, known := leader.Upstream()
	off := !s.Settings.Sync && s.view().Sync.Leader == "" // a key that the store has lost gets no new version then
	if off || s.Vote.Sync != s.view().Sync.Version || s.Vote.Stage == voteAssumed && known && s.pg().ConfiguredUpstream == up.Addr() {
		s.Vote.reset()
	}
}

// endsVotes reports whether this leader should rewrite the sync key unchanged. In strict mode the key keeps naming
// standbys that have disconnected, so those that did so to vote would wait for ever. The leader can't know which ones
// voted, so it repeats the write while any is disconnected.
func (s *State) endsVotes() bool {
	mayHaveVoted := func(n events.NodeName) bool { return s.registered(n) && len(quorum.Streams(s.pg().Standbys, n)) == 0 }
	return s.Settings.SyncStrict && s.Now.Sub(s.Sync.TriedAt) >= s.Settings.LoopWait && slices.ContainsFunc(s.syncKey().Standbys, mayHaveVoted)
}

// voteNeeded reports whether a successor is being elected that needs this member's vote.
func (s *State) voteNeeded() bool {
	if dead, _ := s.leaderDead(); dead {
		may, _ := s.mayRace()
		return may || s.voter()
	}
	// In these cases a primary may rightly keep running without the leader key, and needs its standbys.
	serves := s.Settings.Pause || s.Now < s.resumedEnd() || s.Failsafe.Binds(s.Now) ||
		succession.MoveBars(s.view().Move) != "" || s.backsOff() || s.orphanMayLive()
	return s.Settings.Sync && s.voter() && s.unlocked() && s.Store.DownSince == 0 && !serves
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
			case v.Stage == voteGiven:
				return false, "this member has already voted"
			case v.Stage != voteLeaving && !s.voteNeeded():
				return false, "no successor needs this member's vote"
			case s.busy() || !s.standbyUp() || s.Now < v.Again:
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
	e.Vote = Vote{Stage: voteLeaving, Sync: e.view().Sync.Version, By: e.Op.ID}
}

// outcomeVote completes the vote once the standby is detached, or schedules another attempt.
func (e *effects) outcomeVote(ev events.ActionFinished) {
	switch {
	case e.Vote.Stage != voteLeaving || ev.ID != e.Vote.By:
	case ev.Class == events.Done:
		e.Vote.Stage = voteGiven
	default:
		e.Vote.Again = e.Now.Add(raceRetry)
	}
}
