package fsm

import (
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/takeover"
)

func absorbPostgres(e *effects) {
	switch ev := e.entry.Event.(type) {
	case events.PostgresObserved:
		if ev.Began < e.Postgres.After {
			e.order(ObservePostgres{}) // an operation has ended since: observe again
			return
		}
		e.observe(ev.State)
		if ev.Began >= e.Sync.Reported {
			e.Sync.noteReport(0)
		}
		e.noteSlotsObserved(ev.Began)
	case events.PostgresUp:
		e.order(ObservePostgres{})
	case events.PostgresDown:
		absorbDown(e, ev)
	case events.CleanShutdown:
		e.cleanShutdown(ev)
	case events.StopAdvanced:
		e.stopAdvanced(ev)
	case events.StallChanged:
		e.Stall = ev
	case events.UnexpectedPrimary:
		e.Postgres.doubtHistory() // it may be stopped before the next observation
		e.order(ObservePostgres{})
	case events.WalReceiverEnded, events.SyncLost:
		// These events only prompt an observation, and the rules decide on that.
		e.order(ObservePostgres{})
	}
}

func (s *State) observe(p events.PostgresState) {
	was, seenAt := s.pg(), s.Postgres.At
	s.Postgres.Known, s.Postgres.At, s.Postgres.State = true, s.Now, p
	s.noteAdoption()
	s.recallForNewData(was.Data.SystemID)
	if p.Running {
		s.Postgres.Down = nil // the previous server's exit says nothing about the next one
	} else {
		s.disarmed()
		s.noteExit(was, p.Ended)
	}
	s.Prepare.notePosition(was.Position, seenAt)
	if s.Race.Source != "" && s.position() > max(was.Received, was.Replayed) {
		s.Race.gainedWAL(s.Now)
	}
	s.noticeLingering()
	s.updateHeartbeats(func(t *takeover.Situation) { t.NoteFlow(was, seenAt); t.NoteStalls(was) })
	s.noteImpostors()
	s.expireHandedEnd()
	switch { // any other failure of the probe proves neither
	case !p.Running || p.Ready || p.Refused:
		s.Postgres.Silent = 0
	case p.Hung && s.Postgres.Silent == 0:
		s.Postgres.Silent = s.Now
	}
	if s.primaryUp() {
		s.noteReconnecting()
		s.Postgres.Wrote, s.Postgres.Served, s.Postgres.Led = true, p.PID, p.Timeline
		s.Sync.endClaim()
	}
	if p.Replayed != was.Replayed {
		s.Postgres.ReplayedAt = s.Now
	}
	if !p.Streaming && s.replayHeld() != "" {
		s.Postgres.HeldAt = s.Now
	}
	if p.Ready {
		s.yield("")
		s.Takeover.noteVersion(p.ServerVersion)
	}
	if s.Phase == Init && p.Data.Restored && !s.Rejoin.Copied {
		s.Memory.forgetForBackup()
	}
	if p.Running && (!was.Running || was.PID != p.PID) {
		s.Postgres.UpAt = s.Now
	}
	s.noteStreamEnd(was)
	s.Memory.noteCached(p.Data)
	s.noteReplay(was)
	s.noteArchiveCall()
	s.Rejoin.seeData(p.Data)
	s.checkStream(was)
	s.seeRelay()
	if p.Running && p.Streaming {
		if s.streamsFromLeader() {
			s.Postgres.Judged = s.Store.LeaderSince
		}
		if s.Phase == Following {
			s.Unfit.reset() // another member leads; the next promotion here may succeed
		}
		if s.Phase == Following && s.Postgres.Lasts && !s.Rejoin.Reinit { // a reinit may be waiting for sync release
			s.Rejoin.succeeded()
		}
	}
}

// noteExit records how the server ended that the last observation showed. The keeper may still report the end of an earlier one.
func (s *State) noteExit(was events.PostgresState, ended *events.PostgresDown) {
	if ended == nil || !was.Running {
		return
	}
	if was.PID == 0 || was.PID == ended.PID {
		down := *ended
		s.Postgres.Down = &down
	}
}

func (s *State) noteStreamEnd(was events.PostgresState) {
	p := s.pg()
	switch same := was.Running && was.PID == p.PID; {
	case !p.Running || !same && !p.Streaming:
		s.Postgres.StreamEnd = 0
	case s.streamSilent(was):
	case p.Streaming, was.Streaming: // it streamed at some time since the last observation
		s.Postgres.StreamEnd = s.Now
	}
}

// streamSilent reports whether the leader has published WAL that hasn't come for a loop_wait. PostgreSQL goes on calling a
// connection over a broken link a stream, until wal_receiver_timeout.
func (s *State) streamSilent(was events.PostgresState) bool {
	receivesNothing := s.Postgres.StreamEnd != 0 && s.pg().Received == was.Received && s.Now.Sub(s.Postgres.ReplayedAt) >= s.Settings.LoopWait
	return receivesNothing && s.position() < s.Memory.Position
}

// checkStream finds out whether the stream is a real one, or only a walreceiver that connects and is refused.
func (s *State) checkStream(was events.PostgresState) {
	p, pg := s.pg(), &s.Postgres
	same := was.Running && was.PID == p.PID
	if !p.Running || !p.Streaming {
		pg.StreamSince, pg.Lasts = 0, false
		return
	}
	if pg.StreamSince == 0 || !same {
		pg.StreamSince, pg.Lasts = s.Now, false
	}
	// Received is 0 before the first stream, and then jumps to where the stream begins. That jump is not new WAL.
	brought := same && was.Received != 0 && p.Received > was.Received
	pg.Lasts = pg.Lasts || brought || s.Now.Sub(pg.StreamSince) >= waitLimit
	if pg.Lasts {
		pg.StreamedAt = s.Now
	}
}

// noticeLingering detects a former primary that still runs although its control file says "shut down". The file may say
// the same while a server starts, so only a server that has answered as a primary counts.
func (s *State) noticeLingering() {
	p := s.pg()
	formerPrimaryRuns := p.Running && p.PID == s.Postgres.Served
	shutDown := !p.Ready && p.Data.ControlState == "shut down"
	switch {
	case !formerPrimaryRuns || !shutDown:
		s.Postgres.Lingers = 0
	case s.Postgres.Lingers == 0:
		s.Postgres.Lingers = s.Now
	}
}

// absorbDown handles the keeper's proof that all processes of the server are gone (S1).
func absorbDown(e *effects, ev events.PostgresDown) {
	if pid := e.pg().PID; pid != 0 && ev.PID != 0 && pid != ev.PID {
		e.order(ObservePostgres{}) // the event is about an earlier server
		return
	}
	down := ev
	e.Postgres.Down = &down
	// If a server was started and has not been observed yet, this may be a late event about the previous one. Only an
	// observation can tell.
	if e.pg().Running || e.Postgres.At >= e.Postgres.After {
		e.serverGone()
	}
	e.order(ObservePostgres{}) // also for the control file
}

// serverGone records that no process of the server is left. In that respect it is as good as a fresh observation.
func (s *State) serverGone() {
	p := s.pg()
	p.Running, p.Ready, p.PID, p.Streaming, p.Why = false, false, 0, false, "the server is down"
	p.Standbys = nil
	s.Postgres.State, s.Postgres.StreamEnd = p, 0
	s.Postgres.At, s.Postgres.After = s.Now, s.Now
	s.Stall = events.StallChanged{}
	s.fenceEnded()
	s.disarmed()
}

// Postgres is the local server as last observed.
type Postgres struct {
	Known bool                 `json:"known"`
	At    events.Instant       `json:"at"`
	State events.PostgresState `json:"state"`
	// Down is the last exit of a whole server, until one is seen to run again.
	Down *events.PostgresDown `json:"down,omitempty"`
	// Promoted is set if this agent promoted the running server, or started it as a primary. Any other primary was promoted by hand,
	// and is called a rogue.
	Promoted bool `json:"promoted,omitempty"`
	// Wrote is set if the server may have WAL that no other member has. Since its history was last compared it was a
	// primary, or streamed from a rogue one. An upstream that lacks this WAL would overwrite it, and a later comparison
	// would find nothing (S23).
	Wrote bool `json:"wrote,omitempty"`
	// Judged identifies the last leader that was found to have all local WAL, by a comparison of the histories or by a stream from
	// it. The value is that leader's Store.LeaderSince.
	Judged events.Instant `json:"judged,omitempty"`
	// Compared is like Judged, but is set only by a comparison. A stream from the leader is not enough.
	Compared events.Instant `json:"compared,omitempty"`
	// After is when the last operation ended. Observations that began before are stale.
	After events.Instant `json:"after,omitempty"`
	// Look is when to poll the server again, ahead of the next loop_wait.
	Look events.Instant `json:"look,omitempty"`
	// SlotsAgain and CheckpointAgain delay the next attempt, so that the result of the last one is observed first.
	SlotsAgain      events.Instant `json:"slots_again,omitempty"`
	CheckpointAgain events.Instant `json:"checkpoint_again,omitempty"`
	// Served is the postmaster's process id when the server last answered as a primary.
	Served int `json:"served,omitempty"`
	// Led is the timeline on which the server last answered as a primary.
	Led events.Timeline `json:"led,omitempty"`
	// Lingers is since when a primary that is being stopped has kept running after its shutdown checkpoint, or 0.
	Lingers events.Instant `json:"lingers,omitempty"`
	// Silent is since when the server has been seen to hang, or 0.
	Silent events.Instant `json:"silent,omitempty"`
	// StreamedAt is when the standby was last seen with a lasting stream, as the field Lasts defines it.
	StreamedAt events.Instant `json:"streamed_at,omitempty"`
	// StreamSince is since when every observation has shown a stream, or 0. Lasts is set once that has gone on for a
	// while, or has brought WAL. A walreceiver whose request is refused also streams for a moment, every few seconds.
	StreamSince events.Instant `json:"stream_since,omitempty"`
	Lasts       bool           `json:"lasts,omitempty"`
	// StreamEnd is until when this server streamed from its leader, as far as is known; 0: it has not
	// since it was started.
	StreamEnd events.Instant `json:"stream_end,omitempty"`
	// UpAt is when the server that runs was first seen.
	UpAt events.Instant `json:"up_at,omitempty"`
	// Absent is when the leader's member key last said that its PostgreSQL does not run. It is kept only for another leader.
	Absent events.Instant `json:"absent,omitempty"`
	// Advanced is when a stop last reported progress.
	Advanced events.Instant `json:"advanced,omitempty"`
	// ReplayedAt is when the replay of WAL was last seen to go on.
	ReplayedAt events.Instant `json:"replayed_at,omitempty"`
	// HeldAt is when the standby was last seen without a stream while a query, a delay or a pause held up its replay.
	HeldAt events.Instant `json:"held_at,omitempty"`
}

func (s *State) noteAbsence() {
	if m, ok := s.view().Member(s.leader().Name); ok && s.otherLeads() && m.State != "running" {
		s.Postgres.Absent = s.Now
	}
}

// outdateObservation marks all that was observed until now as stale, because an operation may have changed the server.
func (s *State) outdateObservation() { s.Postgres.After = s.Now }

// mayHaveOwnWAL records, if so is true, that the server may have WAL that no other member has.
func (p *Postgres) mayHaveOwnWAL(so bool) { p.Wrote = p.Wrote || so }

// doubtHistory also voids the last comparison, so that the standby follows no leader before the next one.
func (p *Postgres) doubtHistory() { p.Wrote, p.Judged = true, 0 }

// hasNoOwnWAL records that the data is a new copy, or that the remote of a standby cluster has all of its WAL.
func (p *Postgres) hasNoOwnWAL() { p.Wrote = false }

// historyConfirmed records that a comparison has found all local WAL on the leader that has led since that time.
func (p *Postgres) historyConfirmed(leaderSince events.Instant) {
	p.Wrote, p.Judged, p.Compared = false, leaderSince, leaderSince
}

// ledOn records the timeline on which the server was last a primary. It is 0 for a standby leader.
func (p *Postgres) ledOn(timeline events.Timeline) { p.Led = timeline }
