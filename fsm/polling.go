package fsm

import "time"

// keepPolling observes PostgreSQL more often than once per loop_wait, which may be ten seconds, while a change is expected.
func (e *effects) keepPolling() {
	observable := e.Postgres.Known && e.pg().Running && !e.operationRuns()
	urgent := observable && e.pollsFast()
	waiting := urgent || observable && e.expectsChange()
	switch {
	case !waiting:
		e.Postgres.Look = 0
	case e.Postgres.Look == 0:
		e.Postgres.Look = e.Now.Add(50 * time.Millisecond)
	case e.Now >= e.Postgres.Look:
		e.order(ObservePostgres{})
		most := time.Second
		if urgent {
			most = fastPoll
		}
		e.Postgres.Look = e.Now.Add(min(max(100*time.Millisecond, min(e.phaseAge(), e.Now.Sub(e.Store.LeaderSince))/8), most))
	}
}

// pollsFast reports whether commits, or a change of the leader, may have to wait for the next observation.
func (s *State) pollsFast() bool {
	switch {
	case s.pollsStandbys(): // commits would block on a synchronous standby that is gone
		return true
	case s.raceBacksOff(): // the race begins when the stream ends
		return true
	case s.awaitsSuccessor(), s.namedSuccessor(): // a switchover waits for its candidate
		return true
	default: // a planned stop is being prepared, here or on the leader
		return s.Prepare.Since != 0 || s.Bypass.Until != 0
	}
}

// expectsChange reports whether the running server is on its way to another state.
func (s *State) expectsChange() bool {
	p := s.pg()
	leader := s.leaderMember()
	// A standby that still streams the end of the previous timeline counts too: its timeline decides whether it can lead next.
	yetToFollow := p.InRecovery && (!p.Streaming || p.Timeline < leader.Timeline)
	switch {
	case !p.Ready, s.replayUnfinished():
		return true
	case yetToFollow && s.otherLeads():
		return true
	case s.Phase == Leading && s.Shutdown != "": // the leader delays its shutdown until a standby streams
		return true
	default:
		return s.mayOutgrow() || s.relaySeeks()
	}
}
