package takeover

import (
	"cmp"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// If commits wait for any of several standbys, no standby knows by itself that it has them all. It does know once it is
// level with or ahead of more standbys than may lack a commit. A peer's position counts as such a vote only together
// with a commitment: the peer confirms nothing more to the leader, which may be alive, for as long as the sync key is
// unchanged (S31).

// Vote is this member's commitment. It has no timeout, and ends with a new version of the sync key. A successor
// writes that before its promotion. A leader that is alive writes it because the standby has disconnected. A Patroni in strict
// mode does not, so the vote also ends when the key's leader is a Patroni, and has taken the leader lock again.
type Vote struct {
	Stage Stage           `json:"stage,omitempty"`
	Sync  events.Revision `json:"sync,omitempty"`
	// Lock is the version of the leader key that was last seen before the vote, or 0 if there was none.
	Lock events.Revision `json:"lock,omitempty"`
	// By is the action that detaches; Again holds back the next one after it failed.
	By    events.ActionID `json:"by,omitzero"`
	Again events.Instant  `json:"again,omitempty"`
}

// Stage is how far a vote is; empty: there is none.
type Stage string

// The stages.
const (
	Assumed Stage = "assumed" // a former run of the agent may have given one
	Leaving Stage = "leaving" // the standby is being detached
	Given   Stage = "given"   // it is detached, and says so
)

// Needed reports whether a successor may need the member's vote.
func Needed(k events.Sync, n events.NodeName) bool { return k.Quorum > 0 && quorum.Has(k.Standbys, n) }

// Assume records that a previous run may have voted under that version of the sync key.
func (v *Vote) Assume(sync events.Revision) { *v = Vote{Stage: Assumed, Sync: sync} }

// Reset ends the vote.
func (v *Vote) Reset() { *v = Vote{} }

// Finish completes the vote once the standby is detached, or schedules another attempt.
func (v *Vote) Finish(ev events.ActionFinished, again events.Instant) {
	switch {
	case v.Stage != Leaving:
	case ev.Class != events.Done: // also the restart that the detachment has asked for
		v.Again = again
	case ev.ID == v.By:
		v.Stage = Given
	}
}

// Review ends a vote that is over, or was never given. It is over if the sync key has another version, or is gone with the mode, or
// if a Patroni has taken its leader lock back. One that was only assumed was never given if the standby's files still name the
// primary. The store must have been read.
func (v *Vote) Review(s *Situation) { v.ReviewAmong(s, s.View.Members) }

// ReviewAmong is Review with peers that may be only remembered: in failsafe mode and in maintenance mode, a primary outlives its keys.
func (v *Vote) ReviewAmong(s *Situation, peers []events.Member) {
	primary, upstream := cmp.Or(s.View.Leader.Name, s.View.Sync.Leader), s.Postgres.ConfiguredUpstream
	if !s.Postgres.Running && !s.View.Leader.Locked() { // a start without a leader removes the upstream
		upstream = s.Postgres.Data.Upstream
	}
	attached := slices.ContainsFunc(peers, func(m events.Member) bool {
		up, known := m.Upstream()
		return m.Name == primary && known && upstream == up.Addr()
	})
	off := !s.Settings.Sync && s.View.Sync.Leader == "" // a key that the store has lost gets no new version then
	// A standby that votes has no upstream in its files (S31).
	neverGiven := v.Stage == Assumed && attached
	leader, registered := s.View.Member(s.View.Leader.Name)
	// A Patroni in strict mode never rewrites the sync key for a missing standby, so the vote would block its commits for ever.
	patroniOwnsKey := registered && leader.Regent == "" && leader.Name == s.View.Sync.Leader
	patroniIsBack := patroniOwnsKey && s.View.Leader.Version != v.Lock
	over := v.Sync != s.View.Sync.Version || off || patroniIsBack
	if over || neverGiven {
		v.Reset()
	}
}

// EndsVotes reports whether this leader should rewrite the sync key unchanged, which it last tried at that time. In strict
// mode the key keeps naming standbys that have disconnected, so those that did so to vote would wait for ever. The leader
// can't know which ones voted, so it repeats the write while any is disconnected.
func (s *Situation) EndsVotes(tried events.Instant) bool {
	due := s.Settings.SyncStrict && s.Now.Sub(tried) >= s.Settings.LoopWait
	return due && slices.ContainsFunc(s.Sync.Standbys, func(n events.NodeName) bool {
		_, registered := s.View.Member(n)
		return registered && len(quorum.Streams(s.Postgres.Standbys, n)) == 0
	})
}
