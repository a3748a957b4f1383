package fsm

import (
	"fmt"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/takeover"
)

// A deposed primary that got promises would outlive the revocation of its lease. So no member both promises and takes over, in
// either order (S12, S32). Package succession keeps a member that has promised from racing, and this file has the other order.
// The refusals that safety needs don't depend on regent.takeover_in_failsafe, which may have been turned off since the takeover.

// takeoverBarsPromise returns why an early takeover keeps this member from giving that promise, or "".
func (s *State) takeoverBarsPromise(ev events.FailsafeAsked) string {
	switch sent := s.Takeover.Sent; {
	case sent != nil && sent.Failsafe != 0 && sent.From.Name == ev.From: // it may arrive at any later time (S33)
		return "this member is taking over from " + string(ev.From)
	case s.Failsafe.JustDeposed(ev.From, s.Now):
		return "this member has taken over from " + string(ev.From)
	case s.votedOutLeader():
		return "this member has detached to vote for a successor"
	case ev.Timeline == 0 || !s.takeoverMayBeRecent():
		return ""
	case s.latestTimeline() == 0 && (!s.storeWasRead() || s.leader().Name != ev.From):
		// If this run has seen that primary hold the lock, then no forgotten takeover has deposed it.
		return "this member has no data to show that it has not just taken over"
	case s.latestTimeline() > ev.Timeline:
		return fmt.Sprintf("this member is on timeline %d, and %s only on %d", s.latestTimeline(), ev.From, ev.Timeline)
	default:
		return ""
	}
}

// votedOutLeader reports whether this member has detached to vote against the leader, and can reach the store to elect another. It
// gives that leader no promise. The leader can't end the vote without the store, so it would keep running while all its commits
// block.
func (s *State) votedOutLeader() bool {
	switch {
	case !s.mayHaveVoted() || s.storeDown():
		return false
	case s.lockFree():
		return s.Vote.Stage != takeover.Assumed
	}
	voted := s.Vote.Stage != takeover.Assumed || s.pg().ConfiguredUpstream == ""
	return voted && s.otherLeads() && s.Settings.TakeoverInFailsafe
}

// takeoverMayBeRecent reports whether a takeover that this run doesn't know of may have happened less than a ttl ago: before the
// agent started, or by another member. The deposed leader may then still rely on its lease, and only this member's later timeline
// shows that.
//
// At any other time a later timeline must not stop the rightful primary. It is that of a standby which was promoted by hand, or
// which has missed an upgrade or a restore.
func (s *State) takeoverMayBeRecent() bool {
	return s.Now < max(s.Failsafe.OffSince, s.Memory.Since).Add(s.Settings.TTL)
}

// latestTimeline returns the timeline of the local data, or 0 without any. A stopped server has it only in its control file.
func (s *State) latestTimeline() events.Timeline {
	p := s.pg()
	return max(p.Timeline, p.Data.CheckpointTimeline, p.Data.MinRecoveryTL)
}

// timelineToCheck returns the timeline that this leader sends with its request for promises, so that a member on a later one
// refuses. It is 0 if no takeover can have happened: the leader still has the promises of all, or no member allows takeovers in
// failsafe mode.
func (s *State) timelineToCheck() events.Timeline {
	applied := func(m events.Member) bool { return m.TakeoverInFailsafe }
	if s.leadsOnPromises() || !s.Settings.TakeoverInFailsafe && !s.someMember(applied) {
		return 0
	}
	return max(s.latestTimeline(), s.Postgres.Led, 1)
}

// promiseBindsFor returns for how much longer a promise, given or possibly forgotten, keeps this member from taking over.
func (s *State) promiseBindsFor() time.Duration {
	p := s.promises()
	if s.situation().FailsafeBars(p) == "" {
		return 0
	}
	if p.Unproven {
		p.Until = max(p.Until, s.Failsafe.UnprovenEnd(s.Settings.TTL))
	}
	return p.Until.Sub(s.Now).Round(time.Second)
}
