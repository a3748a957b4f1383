package fsm

import "github.com/pgregent/regent/events"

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
