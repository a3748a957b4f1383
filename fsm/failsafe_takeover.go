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
		// Else this run has seen that primary hold the lock, so no forgotten takeover had deposed it.
		return "this member has no data to show that it has not just taken over"
	case s.latestTimeline() > ev.Timeline:
		return fmt.Sprintf("this member is on timeline %d, and %s only on %d", s.latestTimeline(), ev.From, ev.Timeline)
	default:
		return ""
	}
}

// votedOutLeader reports whether this member has voted against the leader, and the store is there to elect another. The leader
// can't end that vote without the store, so a promise could keep a primary running whose commits all hang.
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

// takeoverMayBeRecent reports whether a leader may still rely on its lease that was deposed before this run began, or by another
// member. Only the data can tell then. At other times a later timeline is that of a standby which was promoted by hand, or has
// missed an upgrade or a restore, and must not stop the rightful primary.
func (s *State) takeoverMayBeRecent() bool {
	return s.Now < max(s.Failsafe.OffSince, s.Memory.Since).Add(s.Settings.TTL)
}

// latestTimeline returns the timeline of the local data, or 0 without any. A stopped server has it only in its control file.
func (s *State) latestTimeline() events.Timeline {
	p := s.pg()
	return max(p.Timeline, p.Data.CheckpointTimeline, p.Data.MinRecoveryTL)
}

// timelineToCheck returns the timeline that this leader sends with its request for promises, or 0 if nobody can have taken over.
// Nobody can while it has the promises of all.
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
