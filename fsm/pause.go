package fsm

import (
	"cmp"

	"github.com/pgregent/regent/events"
)

// This file handles maintenance mode (S11), and primaries without a fence deadline. It distinguishes two levels of
// certainty. That the mode is requested (Settings.Pause) is enough to refrain from something, such as a race or a
// start. That it was read linearizably (Pause.Revision) is required before anything dangerous is tolerated, such as a
// primary without the lease or a keeper without a deadline.

// Pause is what is known of maintenance mode.
type Pause struct {
	// Since is when it was first seen to be on; 0: it is off.
	Since events.Instant `json:"since,omitempty"`
	// Revision is the version of the config key at which a linearizable read showed
	// it; 0: none did yet.
	Revision events.Revision `json:"revision,omitempty"`
	// Armable is the latest version of the config key under which a primary needs a fence deadline. The keeper compares it with the
	// version at which it was disarmed.
	Armable events.Revision `json:"armable,omitempty"`
	// Kept is the version of the config key at which a previous run told the keeper of the mode. It is 0 if none did, or
	// if a linearizable read has been answered since.
	Kept events.Revision `json:"kept,omitempty"`
	// Denied is set if the current settings say that the mode is off, but are older than Kept. The mode then stays on.
	Denied bool `json:"denied,omitempty"`
	// Until is set while this member stays in maintenance mode although the store has it off. It is when that ends at the latest.
	// Probe is the last probe of the leader during that time.
	Until events.Instant  `json:"until,omitempty"`
	Probe events.ActionID `json:"probe,omitzero"`
	// Left is the last member key of a former leader whose PostgreSQL may still be a primary, with or without its agent. The code
	// calls such a primary an orphan. Its member lost the leader key while it had no fence deadline: in maintenance mode, or just
	// after it.
	//
	// If this run began with a free leader key, Left is the last known leader, because the mode may have been on in between.
	Left *events.Member `json:"left,omitempty"`
	// Off is the version of the config key at which the previous run last saw the mode off, and the leader knew it too. If that
	// version is still current, the mode has not been on in between. It is 0 if that isn't known.
	Off events.Revision `json:"off,omitempty"`
	// Origin says what the data was when an agent first found it here. It is empty until then.
	Origin string `json:"origin,omitempty"`
}

// The values of Pause.Origin.
const (
	originOwn     = "own"
	originUnnamed = "stray"  // a standby whose files don't name its upstream
	originBackup  = "backup" // it had recovery.signal, which the start as a standby removes
)

func (p *Pause) forgetOrphan() { p.Left = nil }

// noteOrphan detects that a member without a fence deadline has lost the leader key. Its agent may have died before
// maintenance mode ended, and its lease may have expired much later.
func (s *State) noteOrphan(before, now events.ClusterView) {
	switch m, ok := before.Member(before.Leader.Name); {
	case now.Leader.Locked():
		s.Pause.Left, s.Pause.Origin = nil, originOwn
	case !before.Leader.Locked() || !ok || m.Name == s.Self:
	case s.Settings.Pause || m.Pause || m.Unfenced == events.WaivedPause:
		s.Pause.Left = &m
	}
}

// carryPause initializes Pause for a new run. While no agent ran here, the leader key may have expired in maintenance
// mode, and the mode may have ended. So the last leader is suspected to be a primary still. That ends when the first
// view shows a leader, or shows that the mode was off all the time.
func (s *State) carryPause(old *State) {
	s.Pause.Left, s.Pause.Origin = old.Pause.Left, old.Pause.Origin
	m, ok := old.view().Member(old.leader().Name)
	if !ok || m.Name == s.Self {
		return
	}
	s.Pause.Left = &m
	if !old.Settings.Pause && !m.Pause && m.Unfenced != events.WaivedPause {
		s.Pause.Off = old.view().Config.Version
	}
}

// pauseStayedOff reports whether the first view of this run shows that the mode has been off since the previous run.
func (s *State) pauseStayedOff(v events.ClusterView) bool {
	return s.Pause.Off != 0 && v.Config.Version == s.Pause.Off
}

// suspectUpstream handles a run that begins with a free leader key and no record of the last leader. That may have been
// this standby's upstream, if no member key has that address.
func (e *effects) suspectUpstream() {
	addr := cmp.Or(e.pg().ConfiguredUpstream, e.pg().Data.Upstream)
	m := events.Member{Name: events.NodeName(addr), ConnURL: "postgres://" + addr}
	up, ok := m.Upstream()
	known := e.someMember(func(m events.Member) bool {
		other, ok := m.Upstream()
		return ok && other.Addr() == up.Addr()
	})
	if d := e.pg().Data; d.Recovering {
		e.Pause.Origin = originBackup
	} else if e.Pause.Origin == "" && d.Content != events.DataEmpty {
		e.Pause.Origin = originOwn
		if d.Standby && !d.WasPrimary() && !ok {
			e.Pause.Origin = originUnnamed
		}
	}
	// That server may still be a primary, so a promotion here would make a second one. But a copy's upstream may be the original
	// cluster's primary, which is no reason to wait (S63).
	stranger := ok && !known && !e.Memory.Copied
	noLastLeader := e.lockFree() && e.Pause.Left == nil
	if stranger && noLastLeader && !e.pauseStayedOff(e.view()) {
		e.Pause.Left = &m
	}
}

// pauseConfirmed reports whether maintenance mode is on, as confirmed by a linearizable read.
func (s *State) pauseConfirmed() bool { return s.Settings.Pause && s.Pause.Revision != 0 }

// HeedsPause reports whether maintenance mode is on, and only an operator can stop PostgreSQL here: the keeper of a
// primary has dropped its deadline. The member publishes this, and an operator who has waited for it may kill the
// agent.
func (s *State) HeedsPause() bool {
	return s.Settings.Pause && !(s.pg().Running && s.Keeper.Armed)
}

// whyUnfenced returns why a primary here should run without a deadline, or "" if it needs one.
func (s *State) whyUnfenced() string {
	switch {
	case s.pauseConfirmed():
		return events.WaivedPause
	case s.Settings.FencingOff && s.storeWasRead():
		return events.WaivedFencingOff
	default:
		return ""
	}
}

// Unfenced returns why the primary here runs without a fence deadline. It is empty if it has one, or there is no
// primary.
func (s *State) Unfenced() string {
	if !s.primaryUp() || s.Keeper.Armed {
		return ""
	}
	return s.whyUnfenced()
}

// applySettings puts new settings into effect. If the primary needs a deadline again, the leader arms its keeper in the same
// step (S11).
func (e *effects) applySettings(set events.Settings) {
	was, before := e.whyUnfenced(), e.Settings
	e.Pause.Denied = !set.Pause && set.ConfigVersion < e.Pause.Kept && !e.storeWasRead()
	if e.Pause.Denied || e.delaysResume(set.Pause) {
		set.Pause = true
	} else if !set.Pause {
		e.Pause.Kept = 0
	}
	e.Settings = set
	if before.Failsafe && !set.Failsafe {
		e.Failsafe.TurnedOff(e.Now)
	}
	switch {
	case !set.Pause:
		if before.Pause {
			e.Store.ResumedAt = e.Now
		}
		e.Pause.Since, e.Pause.Revision = 0, 0
	case e.Pause.Since == 0:
		e.Pause.Since = e.Now
	}
	if !set.Pause && !set.FencingOff {
		e.Pause.Armable = max(e.Pause.Armable, set.ConfigVersion)
	}
	if was != "" && e.whyUnfenced() == "" {
		e.rearm()
	}
}

// confirmPause applies what a linearizable read says about maintenance mode. The settings come from the config key, so
// they count only if they are of the version that was read. A view that a newer one has overtaken is good enough, as
// long as it has that version.
func (e *effects) confirmPause(v events.ClusterView, read events.Instant) {
	if read == 0 || v.Config.Version != e.Settings.ConfigVersion || e.Recall(v) != nil {
		return
	}
	e.Pause.Kept = 0
	if e.Pause.Denied {
		set := e.Settings
		set.Pause = false
		e.applySettings(set)
	}
	if e.Settings.Pause && v.Config.Version != 0 && e.Pause.Until == 0 {
		e.Pause.Revision = v.Config.Version
	}
}

// absorbWaiver records that a previous run disarmed the keeper for maintenance mode. The mode counts as on until the store
// has answered a linearizable read (S11). Older settings are ignored: without a quorum, the first view of the embedded
// store is this node's own stale copy.
func (e *effects) absorbWaiver(ev events.KeeperFound) {
	at := max(e.Keeper.FromKeeper(ev.WaivedAt), 1)
	resumedSince := !e.Settings.Pause && e.Settings.ConfigVersion >= at
	if ev.Waived != events.WaivedPause || e.storeWasRead() || resumedSince {
		return
	}
	e.Pause.Since, e.Pause.Revision, e.Pause.Kept = e.Now, at, at
	e.applySettings(e.Settings)
}

// keepPause confirms maintenance mode by a read, disarms the keeper of a primary that should have no deadline, and arms
// that of any other primary. The keeper compares revisions, so a deadline that is still in transit does not arm it
// again.
func (e *effects) keepPause() {
	if e.Settings.Pause && e.Pause.Revision == 0 && e.Store.Read <= e.Pause.Since {
		e.readStore()
	}
	why := e.whyUnfenced()
	if why == "" {
		if e.Keeper.Up && !e.Keeper.Armed && !e.observationOutdated() {
			e.rearm()
		}
		return
	}
	hasDeadline := e.Keeper.Up && e.Keeper.Armed && !e.Keeper.Fencing // a fence that has begun is never cancelled (S3)
	mayAsk := !e.operationRuns() && e.Now >= e.Keeper.DisarmAfter
	if !hasDeadline || !mayAsk || !e.pg().Running {
		return
	}
	at := e.Pause.Revision
	if why == events.WaivedFencingOff {
		at = e.view().Config.Version
	}
	e.once(Disarm{Reason: why, Config: e.Keeper.ToKeeper(at)})
}

// An operator may end maintenance mode before a standby that was promoted by hand has the leader lock: a dead leader's
// has yet to expire, or the leader is still shutting down. Ending the mode then would stop the only primary, or restart
// the old one. So these two members stay in the mode until the lock has passed, for at most two ttl (S11).

// pauseEndAwaitsLock reports whether this member is one of those two.
func (s *State) pauseEndAwaitsLock() bool {
	leadsUnfenced := s.pauseConfirmed() && s.Phase == Leading && !s.Keeper.Armed
	if !leadsUnfenced || s.ReadOnly() {
		return false
	}
	if s.holdsLock() {
		return !s.primaryUp() && s.situation().PromotedByHand() != ""
	}
	leader := s.leaderMember()
	return s.Postgres.Led > max(s.view().History.Timeline(), 1) && (leader.Pause || !leader.IsPrimary())
}

// delaysResume is called with each setting of the mode, and reports whether it stays on here although it was turned off.
func (s *State) delaysResume(on bool) bool {
	p := &s.Pause
	expired := p.Until != 0 && s.Now >= p.Until
	switch {
	case on || !s.pauseEndAwaitsLock() || expired:
		p.Until, p.Probe = 0, events.ActionID{}
	case p.Until == 0:
		p.Until = s.Now.Add(2 * s.Settings.TTL)
	}
	return s.Pause.Until != 0
}

// reviewResume ends a delayed maintenance mode when its time has come. Until then the leader is asked once per loop_wait,
// because its primary may be running without an agent.
func (e *effects) reviewResume() {
	if e.Pause.Until == 0 {
		return
	}
	set := e.Settings
	set.Pause = false
	e.applySettings(set)
	leader, registered := e.view().Member(e.leader().Name)
	due := (e.Pause.Probe.Zero() || e.Now >= e.NextTick) && !e.InFlight(ProbePeers{})
	otherLeads := registered && leader.Name != e.Self
	up, _ := leader.Upstream()
	if e.Pause.Until != 0 && otherLeads && due {
		peer := PeerAddr{Name: leader.Name, APIURL: leader.APIURL, Postgres: &up}
		e.Pause.Probe = e.order(ProbePeers{Peers: []PeerAddr{peer}, Timeout: e.Settings.RetryTimeout})
	}
}

func (s *State) absorbResumeAnswer(ev events.PeerObserved) {
	if s.Pause.Until != 0 && ev.ID == s.Pause.Probe && ev.Peer.Primary {
		s.Pause.Until = s.Now
	}
}
