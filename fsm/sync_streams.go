package fsm

import (
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
)

// A stream that has ended says nothing against its standby if the primary has ended it. So the leader weakens the sync key only when
// it has seen its own server work since, and the standbys have had the time to connect again (S73).

const (
	// reconnectLimit is how long commits wait for the standbys after a start, crash or promotion. It covers two of PostgreSQL's
	// pauses between attempts to connect.
	reconnectLimit = 10 * time.Second
	// reportWithin is how much longer a standby that has connected may take to say that the stream is its own.
	reportWithin = time.Second
	// stopsTogetherWithin is how far apart the signals may arrive that shut all agents down at once, as from a UPS.
	stopsTogetherWithin = time.Second
	// endVotesEvery is how often the sync key gets a new version meanwhile.
	endVotesEvery = time.Second
)

// noteReconnecting starts or ends the time in which the standbys may connect again. Call it with each observation of a primary,
// before Postgres.Served is updated.
func (s *State) noteReconnecting() {
	p, since := s.pg(), s.Sync.Reconnecting
	startedOrPromoted := p.PID != s.Postgres.Served || p.Timeline != s.Postgres.Led
	crashed := p.Checkpointer != s.Sync.Checkpointer // the postmaster outlives a crash recovery, and the checkpointer doesn't
	if s.Settings.Sync && (startedOrPromoted || crashed) {
		since = s.Now
		s.Sync.forgetFailure()
	}
	s.Sync.awaitStandbys(since, p.Checkpointer)
	if since != 0 && s.storeWasRead() && !s.quorum().AwaitsReturn() {
		s.Sync.awaitStandbys(0, p.Checkpointer)
	}
}

// reconnecting returns the standbys that commits wait for, and that still have the time to connect. Only an observation
// after that time ends it.
func (s *State) reconnecting() (out []events.NodeName) {
	overdue := s.Postgres.At.Sub(s.Sync.Reconnecting) - reconnectLimit
	if s.Sync.Reconnecting == 0 || overdue >= reportWithin {
		return nil
	}
	for _, n := range slices.Concat(s.syncKey().Standbys, events.ReadSyncNames(s.pg().SyncNames).Names) {
		inTime := overdue < 0 || len(quorum.Streams(s.pg().Standbys, n)) > 0
		if killed := s.heartbeatsStopped(n) && s.Hears(n).Last.Pulse == events.PulseGone; inTime && !killed {
			out = append(out, n)
		}
	}
	return out
}

// noteStreamReports has the primary observed when a synchronous standby publishes a change of its stream. The cause may be a crash
// of the primary, which a standby often notices before this agent does.
func (e *effects) noteStreamReports(next events.ClusterView) {
	changed := func(n events.NodeName) bool {
		was := e.memberKey(n)
		is, registered := next.Member(n)
		return registered && is.ReplicationState != was.ReplicationState
	}
	if e.Phase == Leading && slices.ContainsFunc(e.syncKey().Standbys, changed) {
		e.Sync.noteReport(e.Now)
		e.order(ObservePostgres{})
	}
}

// stepWeakensKey reports whether the step writes a sync key that guarantees less than the current one.
func stepWeakensKey(step quorum.Step, k events.Sync) bool {
	return step.Write && !quorum.OfKey(events.Sync{Standbys: step.Standbys, Quorum: step.Quorum}).Implies(quorum.OfKey(k))
}
