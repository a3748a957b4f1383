// Package takeover decides when a standby takes over before a dead leader's lease has expired (S32), and when a leader that may have
// been replaced stops serving (S37). Heartbeats decide when that is tried. Its safety rests on votes (S31), never on them.
//
// In synchronous mode the leader's commits wait for its standbys. It can stop waiting for one only after a write of the sync key,
// which is guarded by the leader key. So once those standbys have detached and another member has the leader key, the old leader
// can acknowledge nothing, even if it is alive.
package takeover

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/fsm/succession"
)

// Situation is what a member knows. What it points to is only read. Methods that change Heard or Stalls replace the slice.
type Situation struct {
	Self     events.NodeName
	Now      events.Instant
	Settings *events.Settings
	View     *events.ClusterView
	Postgres *events.PostgresState
	Heard    []Heard
	Stalls   []Stall
	// Sync is the sync key, with this member's own last write. Behind is set if the store's keys are known to be outdated (S29).
	Sync              events.Sync
	Behind, StoreDown bool
	// Contact is when the last request was sent that the store is known to have answered.
	Contact events.Instant
	// Holds is the revision since which this member has the leader lock, or 0. Leading is set in that phase.
	Holds              events.Revision
	Leading, PrimaryUp bool
	// SiteUpstream is the member of its own site from which this standby streams.
	SiteUpstream events.NodeName
}

// WaitsFromTheStart reports whether a version of PostgreSQL waits for synchronous standbys right after its start. Older
// versions don't until the checkpointer has read the setting. A deposed primary that is restarted in place would
// acknowledge commits in that window.
func WaitsFromTheStart(version int) bool {
	since := map[int]int{13: 21, 14: 18, 15: 13, 16: 9, 17: 5}
	return version >= 130000 && version%10000 >= since[version/10000]
}

// Bars returns why no early takeover is possible, whatever happens to the leader, or "" if one is.
func (s *Situation) Bars() string {
	v := s.View
	leader, _ := v.Member(v.Leader.Name)
	switch {
	case !s.Settings.Sync || v.Sync.Leader == "":
		return "synchronous mode is off"
	case s.Settings.TakeoverAfter == 0:
		return "regent.takeover is lease"
	case s.Settings.Pause:
		return "maintenance mode is on"
	case s.failsafeBars() != "":
		return s.failsafeBars()
	case succession.MoveBars(v.Move) != "":
		return succession.MoveBars(v.Move)
	case s.Behind:
		return "the DCS was emptied or restored from a backup"
	// A leader is "demoted" from the beginning of its stop, and its host can die during that as at any other time.
	case !leader.IsPrimary() && leader.Role != "demoted" || !quorum.Same(v.Sync.Leader, leader.Name):
		return "no primary has written the sync key"
	}
	for _, m := range v.Members {
		if !m.Takeover {
			return string(m.Name) + " does not support early takeovers: its agent or its PostgreSQL is too old, or its fencing is off"
		}
	}
	return ""
}

// failsafeBars returns why failsafe mode allows no takeover, or "". The leader runs on promises only with that of every member
// in the failsafe key. So one of those may take over, provided that it never does both (ADR 0044).
func (s *Situation) failsafeBars() string {
	switch k := s.View.Failsafe; {
	case !s.Settings.Failsafe && k.Version == 0:
		return ""
	case !s.Settings.TakeoverInFailsafe:
		return "failsafe mode is on"
	case !k.Has(s.Self):
		return "the failsafe key doesn't name this member"
	}
	for _, m := range s.View.Members {
		if !m.TakeoverInFailsafe {
			return "failsafe mode is on, and " + string(m.Name) + " has not applied regent.takeover_in_failsafe: its agent may be too old"
		}
	}
	return ""
}

// aloneAfter returns takeover_after for when no other member can confirm that the leader is unreachable.
func (s *Situation) aloneAfter() time.Duration { return s.Settings.TakeoverAfter * 5 / 3 }

// Waits returns how long the leader must be unreachable before this standby takes over: if another member confirms
// that, and if none can. Both are 0 if it would wait for the end of the lease.
func (s *Situation) Waits() (confirmed, alone time.Duration) {
	if s.Bars() != "" || !quorum.Has(s.View.Sync.Standbys, s.Self) || s.couldNotCommit() {
		return 0, 0
	}
	return s.Settings.TakeoverAfter, s.aloneAfter()
}

// partners returns the members that this one reaches, and could make its synchronous standbys after a takeover.
func (s *Situation) partners() []events.Member {
	return slices.DeleteFunc(slices.Clone(s.View.Members), func(m events.Member) bool {
		otherStandby := m.Name != s.Self && m.Name != s.View.Leader.Name
		reached := Hears(s.Heard, m.Name).Since == 0
		maySync := !m.Tags.NoSync && s.Settings.CrossSite.Allows(s.Settings.Site, m.Site)
		return !otherStandby || !reached || !maySync
	})
}

// couldNotCommit reports whether commits would block on this member as a successor. Then a takeover gains nothing, and the
// leader would have to be rewound before they resume.
func (s *Situation) couldNotCommit() bool { return s.Settings.SyncStrict && len(s.partners()) == 0 }

// couldCommitWithPartner reports whether, in strict mode, this member could commit as a primary while the leader can't, even if
// that is alive. It could if a partner has asked for the leader too: that one has lost the leader as well, and would follow a
// successor.
func (s *Situation) couldCommitWithPartner() bool {
	return s.Settings.SyncStrict && slices.ContainsFunc(s.partners(), func(m events.Member) bool { return m.LeaderCheck != 0 })
}

// objection returns why this standby doesn't take over, however long it waits, or "".
func (s *Situation) objection() string {
	leader := s.Misses()
	switch {
	case leader == "":
		return "the leader is not known to be unreachable"
	case s.Bars() != "":
		return "waiting for the leader's lease to expire: " + s.Bars()
	case !quorum.Has(s.View.Sync.Standbys, s.Self):
		return "commits don't wait for this member"
	case s.StoreDown:
		return "the DCS does not answer"
	}
	for _, p := range s.Listens() {
		if h := Hears(s.Heard, p.Name).Last; h.Pulse == "" || h.Pulse == events.PulseBeats && h.Misses != leader {
			return fmt.Sprintf("%s may still reach %s", p.Name, leader)
		}
	}
	return ""
}

// deadAt returns from when on this standby considers the leader dead unless it learns more, and why. If that is never, it
// returns 0 and the reason for that.
func (s *Situation) deadAt() (events.Instant, string) {
	if why := s.objection(); why != "" {
		return 0, why
	}
	leader, h, wait := s.View.Leader.Name, s.leader(), s.aloneAfter()
	if slices.ContainsFunc(s.Heard, func(o Heard) bool { return o.Last.Misses == leader }) {
		wait = s.Settings.TakeoverAfter
	}
	// One refused connection may come from a firewall. If a second member is refused too, the leader's processes are gone.
	refusesTwo := h.Last.Pulse == events.PulseGone && slices.ContainsFunc(s.Heard, func(o Heard) bool { return o.Last.Refused })
	switch d := h.Question; {
	case refusesTwo && !s.couldNotCommit():
		return h.Since, fmt.Sprintf("%s's agent and its PostgreSQL refuse connections", leader)
	case h.seemsKilled() && d.Posted != 0:
		return d.Posted.Add(answerWithin), fmt.Sprintf("%s refuses connections, and doesn't answer through the DCS", leader)
	case s.couldNotCommit():
		return 0, "waiting for the leader's lease to expire: no member that could be synchronous is reachable, so commits would block here too"
	case s.couldCommitWithPartner():
		return h.lastSign().Add(wait), fmt.Sprintf("no member has heard of %s for %s", leader, wait.Round(100*time.Millisecond))
	case !d.Open || d.Posted == 0:
		return 0, fmt.Sprintf("%s is unreachable, but has left no question in the DCS unanswered", leader)
	default:
		return max(max(h.lastSign(), d.Answered).Add(wait), d.Posted.Add(s.Settings.TakeoverAfter/3)),
			fmt.Sprintf("no member has heard of %s for %s", leader, wait.Round(100*time.Millisecond))
	}
}

// LeaderDead reports whether this standby considers the leader dead.
func (s *Situation) LeaderDead() (bool, string) {
	at, why := s.deadAt()
	if s.Now < at {
		return false, fmt.Sprintf("%s has not been unreachable for long enough", s.View.Leader.Name)
	}
	return at != 0, why
}

// Due returns the moments at which this standby asks for the leader, and considers it dead. Each may be 0.
func (s *Situation) Due() []events.Instant {
	dead, _ := s.deadAt()
	return []events.Instant{s.askDue(), dead}
}

// unreachedStandbys returns the standbys in the sync key that this leader has not reached for that long.
func (s *Situation) unreachedStandbys(d time.Duration) []events.NodeName {
	return slices.DeleteFunc(s.unreachableFor(d), func(n events.NodeName) bool { return !quorum.Has(s.Sync.Standbys, n) })
}

// leaderReplaceable reports whether the standbys that this leader has not reached for that long are enough to elect a successor (R
// + W > N). A standby counts even if it could not commit as a primary. A firewall may refuse its connections while the primary
// hears nothing (S67).
func (s *Situation) leaderReplaceable(d time.Duration) bool {
	silent := s.unreachedStandbys(d)
	if len(silent) == 0 || s.Holds == 0 {
		return false
	}
	return s.Bars() == "" && quorum.Elects(s.Sync, silent)
}

// wait returns how long the standbys wait before they take over. They wait longer if only one of them can miss
// the leader.
func (s *Situation) wait() time.Duration {
	if len(s.unreachableFor(0)) < 2 {
		return s.aloneAfter()
	}
	return s.Settings.TakeoverAfter
}

// successor returns a member whose heartbeats say that it took the leader key after this one, or "". Behind a
// firewall that rejects incoming connections the primary hears the others, while they consider it dead.
func (s *Situation) successor() events.NodeName {
	for _, h := range s.Heard {
		if h.Last.Leads > s.Holds && s.Holds != 0 && s.Bars() == "" {
			return h.Last.Member
		}
	}
	return ""
}

// silenceStops reports whether this leader stops if the present silence lasts. In failsafe mode it doesn't: the store may be
// down for all members, and a primary that has stopped can't be promoted again without it.
func (s *Situation) silenceStops() bool { return !s.Settings.Failsafe && s.leaderReplaceable(0) }

// AtRisk reports whether this leader has to stop once it is CutOff.
func (s *Situation) AtRisk() bool { return s.silenceStops() || s.successor() != "" }

// CutOff reports whether this leader has heard of a successor, or may have been replaced without knowing. The latter is
// so if, for as long as a takeover takes, it has reached neither the store nor the standbys that can take over. No
// guarantee depends on when it stops then, but clients would connect to it until its lease ends.
func (s *Situation) CutOff() (bool, string) {
	if next := s.successor(); next != "" {
		return true, "the heartbeats of " + string(next) + " say that it has taken over"
	}
	if wait := s.wait(); s.leaderReplaceable(wait) && s.Now.Sub(s.Contact) >= wait {
		return true, fmt.Sprintf("neither the DCS nor %s has answered for %s, so another member may have taken over",
			quorum.Join(s.unreachedStandbys(0), " nor "), wait.Round(100*time.Millisecond))
	}
	return false, "the DCS or the synchronous standbys answered a moment ago"
}

// CutOffDue returns the moments at which CutOff may begin to hold.
func (s *Situation) CutOffDue() []events.Instant {
	if !s.Leading || !s.silenceStops() {
		return nil
	}
	due := []events.Instant{s.Contact.Add(s.wait())}
	for _, h := range s.Heard {
		if h.Since != 0 {
			due = append(due, h.lastSign().Add(s.wait()))
		}
	}
	return due
}

// ContactDue returns when a leader without its standbys reads the store between renewals, or 0 if it need not. One that
// has just been refused expects a question, which its watch may not bring in time: that may have used the same link.
func (s *Situation) ContactDue() events.Instant {
	justRefused := func(h Heard) bool { return h.Last.Pulse == events.PulseGone && s.Now.Sub(h.Since) < 2*answerWithin }
	switch {
	case !s.Leading || !s.leaderReplaceable(0):
		return 0
	case slices.ContainsFunc(s.Heard, justRefused):
		return s.Contact.Add(answerRetry)
	case s.leaderReplaceable(s.Settings.TakeoverAfter / 6):
		return s.Contact.Add(s.Settings.TakeoverAfter / 3)
	default:
		return 0
	}
}
