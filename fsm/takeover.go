package fsm

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/fsm/succession"
)

// In synchronous mode a standby need not wait for a dead leader's lease to expire (S32). The leader's commits wait for
// its standbys. It can stop waiting for one only after a write of the sync key, which is guarded by the leader key. So
// once those standbys have detached and another member has the leader key, the old leader can acknowledge nothing, even
// if it is alive.

// SeizeLeader takes the leader key from the current leader and rewrites the sync key, in one transaction. Both keys and
// the config key must be unchanged, and the failsafe key absent.
type SeizeLeader struct {
	From  events.Leader  `json:"from"`
	Lease events.LeaseID `json:"lease"`
	// Sync is the new content of the sync key, with the version that it replaces.
	Sync   events.Sync     `json:"sync"`
	Config events.Revision `json:"config"`
}

// Kind implements Action.
func (SeizeLeader) Kind() string   { return "seize-leader" }
func (SeizeLeader) traits() traits { return traits{laneFree, anyMember, callsStore} }

// RevokeDeposed revokes the lease from which the leader key was taken. It is retried on its own schedule, and no
// promotion waits for it.
type RevokeDeposed struct {
	Lease events.LeaseID `json:"lease"`
}

// Kind implements Action.
func (RevokeDeposed) Kind() string   { return "revoke-deposed" }
func (RevokeDeposed) traits() traits { return traits{laneFree, leaderOnly, noStore} }

// TakeoverWork has the heartbeats of the other members, and what is left to do after a takeover.
type TakeoverWork struct {
	Heard []Heard `json:"heard,omitempty"`
	// Checked is when PostgreSQL was last observed for a flow of WAL to or from an unreachable member.
	Checked events.Instant `json:"checked,omitempty"`
	// Waits is set if even the first commits after a start wait for standbys, in the local server's version.
	Waits bool `json:"waits,omitempty"`
	// Sent is a takeover that may have happened. It is kept until the deposed leader's lease is known to be over.
	Sent *SeizeLeader `json:"sent,omitempty"`
	// Again delays the next attempt to revoke that lease.
	Again events.Instant `json:"again,omitempty"`
}

// waitsFromTheStart reports whether a version of PostgreSQL waits for synchronous standbys right after its start. Older
// versions don't until the checkpointer has read the setting. A deposed primary that is restarted in place would
// acknowledge commits in that window.
func waitsFromTheStart(version int) bool {
	since := map[int]int{13: 21, 14: 18, 15: 13, 16: 9, 17: 5}
	return version >= 130000 && version%10000 >= since[version/10000]
}

// takesPart reports whether this member supports early takeovers. It publishes that in its key.
func (s *State) takesPart() bool {
	return s.Settings.Sync && s.Settings.TakeoverAfter != 0 && !s.Settings.FencingOff && (s.Takeover.Waits || s.Role() != "primary")
}

// takeoverBars returns why no early takeover is possible, whatever happens to the leader, or "" if one is.
func (s *State) takeoverBars() string {
	v := s.view()
	leader, _ := v.Member(v.Leader.Name)
	switch {
	case !s.syncActive():
		return "synchronous mode is off"
	case s.Settings.TakeoverAfter == 0:
		return "regent.takeover is lease"
	case s.Settings.Pause:
		return "maintenance mode is on"
	case s.Settings.Failsafe || v.Failsafe.Version != 0:
		return "failsafe mode is on"
	case succession.MoveBars(s.view().Move) != "":
		return succession.MoveBars(s.view().Move)
	case s.behind():
		return "the DCS was emptied or restored from a backup"
	case !leader.IsPrimary() || !quorum.Same(v.Sync.Leader, leader.Name):
		return "no primary has written the sync key"
	}
	for _, m := range v.Members {
		if !m.Takeover {
			return string(m.Name) + " does not support early takeovers: its agent or its PostgreSQL is too old, or its fencing is off"
		}
	}
	return ""
}

// aloneAfter returns takeover_after for when no other member can confirm that the leader is unreachable.
func (s *State) aloneAfter() time.Duration { return s.Settings.TakeoverAfter * 5 / 3 }

// TakeoverWaits returns how long the leader must be unreachable before this standby takes over: if another member confirms
// that, and if none can. Both are 0 if it would wait for the end of the lease.
func (s *State) TakeoverWaits() (confirmed, alone time.Duration) {
	if s.takeoverBars() != "" || !quorum.Has(s.view().Sync.Standbys, s.Self) || s.couldNotCommit() {
		return 0, 0
	}
	return s.Settings.TakeoverAfter, s.aloneAfter()
}

// couldNotCommit reports whether commits would block on this member as a successor, because they must wait for another site
// and it reaches nobody there. Then a takeover gains nothing. The leader may well be alive behind a broken link, because
// strict mode keeps it from giving up its standbys.
func (s *State) couldNotCommit() bool {
	remote := func(m events.Member) bool {
		return m.Name != s.leader().Name && m.Site.Apart(s.Settings.Site) && s.Hears(m.Name).Since == 0
	}
	return s.Settings.SyncStrict && s.Settings.CrossSite == events.CrossSiteRemoteOnly && s.Settings.Site != "" &&
		!slices.ContainsFunc(s.view().Members, remote)
}

// leaderDead reports whether this standby considers the leader dead.
func (s *State) leaderDead() (bool, string) {
	leader := s.Misses()
	switch {
	case leader == "":
		return false, "the leader is not known to be unreachable"
	case s.takeoverBars() != "":
		return false, "waiting for the leader's lease to expire: " + s.takeoverBars()
	case !quorum.Has(s.view().Sync.Standbys, s.Self):
		return false, "commits don't wait for this member"
	case s.Store.DownSince != 0:
		return false, "the DCS does not answer"
	}
	waitLimit := s.aloneAfter()
	for _, p := range s.Listens() {
		switch h := s.Hears(p.Name).Last; {
		case h.Pulse == "", h.Pulse == events.PulseBeats && h.Misses != leader:
			return false, fmt.Sprintf("%s may still reach %s", p.Name, leader)
		case h.Pulse == events.PulseBeats:
			waitLimit = s.Settings.TakeoverAfter
		}
	}
	h := s.Hears(leader)
	if h.Last.Pulse == events.PulseGone {
		return true, fmt.Sprintf("%s's agent and its PostgreSQL refuse connections", leader)
	}
	if s.couldNotCommit() {
		return false, "waiting for the leader's lease to expire: no member of another site is reachable, so commits would block here too"
	}
	return reasonFor(s.Now.Sub(h.lastSign()) >= waitLimit, fmt.Sprintf("no member has heard of %s for %s", leader, waitLimit),
		fmt.Sprintf("%s has been unreachable for less than %s", leader, waitLimit))
}

// leaderDeadRule begins a race for a leader key that is still held. It first checks everything that could keep this
// member from leading.
func leaderDeadRule() rule {
	return rule{
		id: "leader-dead", trigger: LeaderDead,
		when: func(s *State) (bool, string) {
			dead, why := s.leaderDead()
			if !dead {
				return false, why
			}
			may, whyNot := s.mayRace()
			return reasonFor(may, why+", and it can acknowledge no commit without its synchronous standbys", whyNot)
		},
		do:     func(e *effects) { e.beginRace() },
		status: func(*State) string { return "the leader is dead, taking over before its lease ends" },
	}
}

// avoidsLeader reports whether this member should not follow the leader or compare histories with it now, because a
// successor may be needed.
func (s *State) avoidsLeader() bool { return s.abstains() || s.Misses() != "" && s.inSync(s.Self) }

// seize sends the takeover. If its outcome is unknown, it can take effect for as long as the sync key keeps its
// version. This member's vote keeps its data unchanged for just as long.
func (e *effects) seize() {
	v := e.view()
	a := SeizeLeader{From: v.Leader, Lease: e.Lease.ID, Sync: quorum.Passed(v.Sync, e.Self), Config: v.Config.Stored()}
	a.Sync.Version, a.Sync.Data = v.Sync.Version, e.syncData(a.Sync)
	if e.once(a); e.InFlight(a) {
		e.Takeover.Sent = &a
	}
}

// outcomeSeize applies the outcome of a takeover. Unless it succeeded, the store is read.
func (e *effects) outcomeSeize(ev events.ActionFinished) {
	if sent := e.Takeover.Sent; ev.Class == events.Done && sent != nil {
		e.Sync.expect(sent.Sync)
		e.outcomeWriteSync(ev)
		e.acquired(ev.Result.Revision)
		return
	}
	e.outcomeAcquire(ev)
}

// unrevoked reports whether the deposed leader may still rely on its lease. Both keys must stay until then. It would
// take a free leader key back, and without a sync key it would release its waiting commits.
func (s *State) unrevoked() bool {
	return s.Takeover.Sent != nil && s.holds() && s.Now < s.Holder.Since.Add(s.Settings.TTL)
}

// keepTakeover revokes the deposed leader's lease, and forgets a takeover that no longer matters.
func (e *effects) keepTakeover() {
	w, k := &e.Takeover, e.syncKey()
	switch {
	case w.Sent == nil || e.Store.Read == 0:
	case e.unrevoked():
		if e.mayActAsLeader() && e.Now >= w.Again {
			e.once(RevokeDeposed{Lease: w.Sent.From.Lease})
		}
	case e.holds(), k.Version != w.Sent.Sync.Version && !quorum.Same(k.Leader, e.Self):
		w.Sent = nil
	}
}

func (e *effects) outcomeRevokeDeposed(ev events.ActionFinished) {
	e.Takeover.Again = e.Now.Add(e.Settings.LoopWait / 4)
	if ev.Class == events.Done {
		e.Takeover.Sent, e.Takeover.Again = nil, 0
	}
}

// takeoverDeadlines are the ends of the waits before and after a takeover.
func (s *State) takeoverDeadlines() []SetTimer {
	d := []SetTimer{{"vote", s.Vote.Again}, {"revoke", s.Takeover.Again}, {"race_backoff", s.backoffEnd()}, {"flow", s.flowCheckDue()}}
	if h := s.Hears(s.leader().Name); h.Since != 0 {
		since := h.lastSign()
		d = append(d, SetTimer{"takeover", since.Add(s.Settings.TakeoverAfter)}, SetTimer{"takeover", since.Add(s.aloneAfter())})
	}
	return append(d, s.cutOffDeadlines()...)
}
