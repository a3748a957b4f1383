package fsm

import (
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/takeover"
	"github.com/pgregent/regent/fsm/quorum"
)

// Heard is the state of another member's heartbeats.
type Heard = takeover.Heard

// SeizeLeader takes the leader key from the current leader and rewrites the sync key, in one transaction. Both keys,
// the config key and the failsafe key must be unchanged.
type SeizeLeader struct {
	From  events.Leader  `json:"from"`
	Lease events.LeaseID `json:"lease"`
	// Sync is the new content of the sync key, with the version that it replaces.
	Sync   events.Sync     `json:"sync"`
	Config events.Revision `json:"config"`
	// Failsafe is the version of the failsafe key, or 0 if it must be absent.
	Failsafe events.Revision `json:"failsafe,omitempty"`
}

func (SeizeLeader) Kind() string   { return "seize-leader" }
func (SeizeLeader) traits() traits { return traits{laneFree, anyMember, callsStore} }

// RevokeDeposed revokes the lease from which the leader key was taken. It is retried on its own schedule, and no
// promotion waits for it.
type RevokeDeposed struct {
	Lease events.LeaseID `json:"lease"`
}

func (RevokeDeposed) Kind() string   { return "revoke-deposed" }
func (RevokeDeposed) traits() traits { return traits{laneFree, leaderOnly, noStore} }

// TakeoverWork has the heartbeats of the other members, and what is left to do after a takeover.
type TakeoverWork struct {
	Heard []Heard `json:"heard,omitempty"`
	// Stalls are the replication connections of this primary that confirm nothing.
	Stalls []takeover.Stall `json:"stalls,omitempty"`
	// EndAgain delays the next attempt to end one that was abandoned.
	EndAgain events.Instant `json:"end_again,omitempty"`
	// Checked is when PostgreSQL was last observed to see whether WAL still flows to or from an unreachable member.
	Checked events.Instant `json:"checked,omitempty"`
	// Waits is set if this version of PostgreSQL makes even the first commits after a start wait for the synchronous standbys.
	Waits bool `json:"waits,omitempty"`
	// Sent is a takeover that may have happened. It is kept until the deposed leader's lease is known to be over.
	Sent *SeizeLeader `json:"sent,omitempty"`
	// Again delays the next attempt to revoke that lease.
	Again events.Instant `json:"again,omitempty"`
}

func (w *TakeoverWork) noteVersion(postgres int) { w.Waits = takeover.WaitsFromTheStart(postgres) }

func (w *TakeoverWork) endAgainAt(at events.Instant) { w.EndAgain = at }

// takeover returns what package takeover needs to know. The result is invalid once the state changes.
func (s *State) takeover() *takeover.Situation {
	return &takeover.Situation{
		Self: s.Self, Now: s.Now, Settings: &s.Settings, View: &s.Store.View, Postgres: &s.Postgres.State, Heard: s.Takeover.Heard,
		Sync: s.syncKey(), Behind: s.storeOutdated(), StoreDown: s.storeDown(), Contact: s.storeContact(),
		Holds: s.Holder.Revision, Leading: s.Phase == Leading, PrimaryUp: s.primaryUp(), SiteUpstream: s.SiteUpstream, Stalls: s.Takeover.Stalls,
	}
}

func (s *State) storeContact() events.Instant { return max(s.Store.Read, s.Lease.Sent) }

func (s *State) updateHeartbeats(change func(*takeover.Situation)) {
	at := s.takeover()
	change(at)
	s.Takeover.Heard, s.Takeover.Stalls = at.Heard, at.Stalls
}

func (s *State) absorbHeartbeat(ev events.PulseChanged) {
	s.updateHeartbeats(func(at *takeover.Situation) { at.Absorb(ev) })
}

// Listens returns the members whose heartbeats this one needs.
func (s *State) Listens() (out []PeerAddr) {
	for _, m := range s.takeover().Listens() {
		up, _ := m.Upstream()
		out = append(out, PeerAddr{Name: m.Name, APIURL: m.APIURL, Postgres: &up})
	}
	return out
}

// Hears returns the state of a member's heartbeats, or the zero value if nothing is known.
func (s *State) Hears(n events.NodeName) Heard { return takeover.Hears(s.Takeover.Heard, n) }

// Misses returns the leader if it is unreachable and its WAL has stopped too, and "" otherwise.
func (s *State) Misses() events.NodeName { return s.takeover().Misses() }

// Refused reports whether the leader refuses this member's connections, as a killed one does.
func (s *State) Refused() bool { return s.Hears(s.leader().Name).Last.Pulse == events.PulseGone }

// CutOff reports whether this leader may have been replaced at that time, so that clients should connect elsewhere (S37).
// One that has the promises of all members can't have been.
func (s *State) CutOff(now events.Instant) bool {
	at := s.takeover()
	at.Now = now
	cutOff, _ := at.CutOff()
	return cutOff && !s.Failsafe.Carries(now, s.Settings.TTL)
}

// supportsTakeover reports whether this member supports early takeovers. It publishes that in its key.
func (s *State) supportsTakeover() bool {
	enabled := s.Settings.Sync && s.Settings.TakeoverAfter != 0 && !s.Settings.FencingOff
	// There is no takeover from a primary whose first commits after a start don't wait for standbys (S32).
	return enabled && (s.Takeover.Waits || s.Role() != "primary" && !s.holdsLock())
}

// TakeoverWaits returns how long the leader must be unreachable before this standby takes over: if another member confirms
// that, and if none can. Both are 0 if it would wait for the end of the lease.
func (s *State) TakeoverWaits() (confirmed, alone time.Duration) {
	if confirmed, alone = s.takeover().Waits(); confirmed == 0 {
		return 0, 0
	}
	return max(confirmed, s.promiseBindsFor()), max(alone, s.promiseBindsFor())
}

// leaderDeadRule begins a race for a leader key that is still held. It first checks everything that could keep this
// member from leading.
func leaderDeadRule() rule {
	return rule{
		id: "leader-dead", trigger: LeaderDead,
		when: func(s *State) (bool, string) {
			dead, why := s.takeover().LeaderDead()
			if !dead {
				return false, why
			}
			may, whyNot := s.mayRace()
			return reasonFor(may, why+", and it can acknowledge no commit without its synchronous standbys", whyNot)
		},
		do:     (*effects).beginRace,
		status: says("the leader is dead, taking over before its lease ends"),
	}
}

// avoidsLeader reports whether this member should not follow the leader or compare histories with it now, because a
// successor may be needed.
func (s *State) avoidsLeader() bool {
	maySucceed := s.inSyncKey(s.Self) && s.Misses() != ""
	return s.mayHaveVoted() || s.askedToVote() || maySucceed
}

// seize sends the takeover. If its outcome is unknown, it can take effect for as long as the sync key keeps its
// version. This member's vote keeps its data unchanged for just as long.
func (e *effects) seize() {
	v := e.view()
	a := SeizeLeader{From: v.Leader, Lease: e.Lease.ID, Sync: quorum.Passed(v.Sync, e.Self), Config: v.Config.Stored()}
	if claimed, _ := e.syncKeyClaim(); len(claimed.Standbys) > 0 {
		a.Sync = claimed
	}
	a.Sync.Version, a.Sync.Data, a.Failsafe = v.Sync.Version, e.syncData(a.Sync), v.Failsafe.Version
	if e.once(a) {
		e.Takeover.Sent = &a
	}
}

// outcomeSeize applies the outcome of a takeover. Unless it succeeded, the store is read.
func (e *effects) outcomeSeize(ev events.ActionFinished) {
	if sent := e.Takeover.Sent; ev.Class == events.Done && sent != nil {
		e.Sync.expect(sent.Sync)
		e.outcomeWriteSync(ev)
		e.lockAcquired(ev.Result.Revision)
		return
	}
	e.outcomeAcquire(ev)
}

// deposedLeaseMayLive reports whether the deposed leader may still rely on its lease. Both keys must stay until then. It would
// take a free leader key back, and without a sync key it would release its waiting commits.
func (s *State) deposedLeaseMayLive() bool {
	return s.Takeover.Sent != nil && s.holdsLock() && s.Now < s.Holder.Since.Add(s.Settings.TTL)
}

// keepTakeover revokes the deposed leader's lease, and forgets a takeover that no longer matters.
func (e *effects) keepTakeover() {
	w, k := &e.Takeover, e.syncKey()
	switch {
	case w.Sent == nil || !e.storeWasRead():
	case e.deposedLeaseMayLive():
		if e.mayActAsLeader() && e.Now >= w.Again {
			e.once(RevokeDeposed{Lease: w.Sent.From.Lease})
		}
	case e.holdsLock(), k.Version != w.Sent.Sync.Version && !quorum.Same(k.Leader, e.Self):
		e.forgetTakeover()
	}
}

// forgetTakeover ends the work on a takeover. Unless the leader has defeated it, that one gets no promise for another ttl.
func (s *State) forgetTakeover() {
	if sent := s.Takeover.Sent; sent != nil && sent.Failsafe != 0 {
		defeated := !s.holdsLock() && quorum.Same(s.syncKey().Leader, sent.From.Name)
		if !defeated {
			s.Failsafe.TookOver(sent.From.Name, s.Now.Add(s.Settings.TTL))
		}
	}
	s.Takeover.Sent = nil
}

func (e *effects) outcomeRevokeDeposed(ev events.ActionFinished) {
	e.Takeover.Again = e.Now.Add(e.Settings.LoopWait / 4)
	if ev.Class == events.Done {
		e.forgetTakeover()
		e.Takeover.Again = 0
	}
}

// cutOffRule stops the primary. The member no longer acts as the leader, but does not release the leader key. If the
// next renewal shows that no other member took over, it is promoted again.
func cutOffRule() rule {
	return rule{
		id: "cut-off", trigger: PrimaryCutOff, only: func(s *State) bool { return s.takeover().AtRisk() },
		when: func(s *State) (bool, string) { return s.takeover().CutOff() },
		do: func(e *effects) {
			e.loseLock(events.LossExpired)
			e.beginDemotion(DemoteWork{Why: "this primary is cut off, and another member may have taken over", Mode: "fast", Keep: true,
				CutOff: true})
		},
		status: says("demoted self because DCS is not accessible and I was a leader"),
	}
}

// keepContact reads the store and observes PostgreSQL more often while members are unreachable.
func (e *effects) keepContact() {
	at := e.takeover()
	if due := at.ContactDue(); at.CheckOwnLink() || due != 0 && e.Now >= due {
		e.readStore()
	}
	e.Takeover.Heard = at.Heard
	if due := at.FlowCheckDue(e.Takeover.Checked); due != 0 && e.Now >= due {
		e.Takeover.Checked = e.Now
		e.order(ObservePostgres{})
	}
}

// keepAnswering shows a standby that this leader is alive (S67). That can't wait for PostgreSQL, nor for the pause after a
// failed call: the link that the standby has lost may have led to one of the store's servers too.
func (e *effects) keepAnswering() {
	if due := e.takeover().AnswerDue(e.Sync.TriedAt); due != 0 && e.Now >= due && e.mayActAsLeader() {
		k := e.syncKey()
		e.retryStoreNow()
		e.writeSync(WriteSync{Standbys: k.Standbys, Quorum: k.Quorum, Data: k.Data})
	}
}

func (s *State) takeoverDeadlines() []SetTimer {
	at := s.takeover()
	d := []SetTimer{
		{"vote", s.Vote.Again}, {"revoke", s.Takeover.Again}, {"race_backoff", s.backoffEnd()}, {"flow", at.FlowCheckDue(s.Takeover.Checked)},
	}
	for _, due := range at.Due() {
		d = append(d, SetTimer{"takeover", due})
	}
	d = append(d, SetTimer{"contact", at.ContactDue()}, SetTimer{"answer", at.AnswerDue(s.Sync.TriedAt)})
	for _, due := range at.CutOffDue() {
		d = append(d, SetTimer{"cut_off", due})
	}
	return d
}
