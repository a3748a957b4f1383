package fsm

import "time"

// keepPolling observes PostgreSQL more often than once per loop_wait, which may be ten seconds, while a change is
// expected. Among these cases: a standby should stream and doesn't, or a server is up and doesn't answer. A standby
// still streams the end of the previous timeline, and its timeline decides whether it can be the next leader. Or
// commits would block on a synchronous standby that is gone.
func (e *effects) keepPolling() {
	p := e.pg()
	leader, _ := e.view().Member(e.leader().Name)
	handsOver := e.Prepare.Since != 0 || e.namedSuccessor() || e.Bypass.Until != 0
	waiting := e.Postgres.Known && p.Running && !e.busy() &&
		(!p.Ready || p.Replaying && e.replaying() || (p.InRecovery && (!p.Streaming || p.Timeline < leader.Timeline) && e.otherLeads()) ||
			(p.Ready && !p.InRecovery && p.CheckpointTimeline < p.Timeline) || e.pollsStandbys() || e.mayOutgrow() ||
			e.Phase == Leading && e.Shutdown != "" || e.relaySeeks() || e.backsOff() || e.awaitsSuccessor() || handsOver)
	switch {
	case !waiting:
		e.Postgres.Look = 0
	case e.Postgres.Look == 0:
		e.Postgres.Look = e.Now.Add(50 * time.Millisecond)
	case e.Now >= e.Postgres.Look:
		e.order(ObservePostgres{})
		most := time.Second
		if e.pollsStandbys() || e.backsOff() || e.awaitsSuccessor() || handsOver {
			most = fastPoll
		}
		e.Postgres.Look = e.Now.Add(min(max(100*time.Millisecond, min(e.phaseAge(), e.Now.Sub(e.Store.LeaderSince))/8), most))
	}
}
