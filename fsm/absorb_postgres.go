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
		if ev.Began >= e.Permanent.Unseen {
			e.Permanent.Unseen = 0
		}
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
		e.Postgres.Wrote, e.Postgres.Judged = true, 0 // it may be stopped before the next observation
		e.order(ObservePostgres{})
	case events.WalReceiverEnded, events.SyncLost:
		// These events only prompt an observation, and the rules decide on that.
		e.order(ObservePostgres{})
	}
}

func (s *State) observe(p events.PostgresState) {
	was, seenAt := s.pg(), s.Postgres.At
	s.Postgres.Known, s.Postgres.At, s.Postgres.State = true, s.Now, p
	s.Keeper.Adopted = p.Adopted
	s.recallForNewData(was.Data.SystemID)
	if p.Running {
		s.Postgres.Down = nil // the previous server's exit says nothing about the next one
	} else {
		s.disarmed()
		s.noteExit(was, p.Ended)
	}
	if s.Prepare.Since != 0 && seenAt > s.Prepare.Since {
		s.Prepare.Before = was.Position
	}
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
		s.Yields, s.Takeover.Waits = "", takeover.WaitsFromTheStart(p.ServerVersion)
	}
	if s.Phase == Init && p.Data.Restored && !s.Rejoin.Copied {
		// An operator restored this backup on purpose, so what was remembered before no longer applies.
		s.Memory = Memory{Cache: Cache{File: s.Memory.Cache.File, Restored: true}}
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
	stands := s.Postgres.StreamEnd != 0 && s.pg().Received == was.Received && s.Now.Sub(s.Postgres.ReplayedAt) >= s.Settings.LoopWait
	return stands && s.position() < s.Memory.Position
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
	s.Keeper.Fencing, s.Stall = false, events.StallChanged{}
	s.disarmed()
}

// disarmed records that no server runs, so the keeper is not armed. That does not hold while a primary is being
// started: the keeper is armed before the postmaster exists (S3), and would stop the new server if it got no more
// deadlines.
func (s *State) disarmed() {
	if !s.doing(StartPrimary{}) {
		s.Postgres.Promoted, s.Keeper.Armed = false, false
	}
}

// noteMadeWritable handles the end of a promotion, or of a start as a primary. After an unknown outcome the keeper
// counts as armed, since it does no harm to send deadlines for a server that isn't there.
func (s *State) noteMadeWritable(class events.Class) {
	switch {
	case class == events.Done || class == events.Unknown:
		s.Postgres.Promoted, s.Keeper.Armed = true, true
	case !s.pg().Running:
		s.disarmed()
	default:
		s.Keeper.Sent = 0 // the keeper has not received the deadline
	}
}

func absorbOutcome(e *effects, ev events.ActionFinished) {
	if !e.completed(ev.ID, ev.Action) {
		return
	}
	e.operationEnded(ev)
	e.calledStore(ev)
	switch ev.Action {
	case GrantLease{}.Kind():
		e.outcomeGrant(ev)
	case AcquireLeader{}.Kind():
		e.outcomeAcquire(ev)
	case ReleaseLeader{}.Kind(), HandOver{}.Kind(), AskPosition{}.Kind(), Stop{}.Kind():
		e.outcomeDemotion(ev)
	case ClaimInitialize{}.Kind(), Bootstrap{}.Kind(), PostBootstrap{}.Kind(), WriteInitialize{}.Kind(), StartPrimary{}.Kind():
		if ev.Action == (StartPrimary{}).Kind() {
			e.noteMadeWritable(ev.Class)
		}
		e.outcomeRevival(ev)
		e.outcomeBootstrap(ev)
	case Judge{}.Kind(), Rewind{}.Kind(), Clone{}.Kind(), StartStandby{}.Kind():
		e.outcomeStandby(ev)
	case Follow{}.Kind(), RestartStandby{}.Kind():
		e.outcomeFollow(ev)
	case SeizeLeader{}.Kind():
		e.outcomeSeize(ev)
	case RetakeLeader{}.Kind():
		e.readStore()
	case WriteTerm{}.Kind(), WriteBack{}.Kind():
		e.outcomeTerm(ev)
	case ProbePeers{}.Kind():
		e.outcomeLockCheck(ev)
	case RevokeDeposed{}.Kind():
		e.outcomeRevokeDeposed(ev)
	case Promote{}.Kind():
		e.outcomePromote(ev)
	case PublishMember{}.Kind(), WriteStatus{}.Kind():
		e.outcomePublish(ev)
	case WriteConfig{}.Kind():
		e.outcomeConfig(ev)
	case RevokeLease{}.Kind():
		e.outcomeRevoke(ev)
	case SyncSlots{}.Kind():
		e.outcomeSlots(ev)
	case Checkpoint{}.Kind():
		e.Postgres.CheckpointAgain = e.Now.Add(e.Settings.LoopWait)
		e.order(ObservePostgres{})
	case PrepareStop{}.Kind():
		e.outcomePrepare(ev)
	case BypassArchive{}.Kind():
		e.Bypass.Answered = e.Bypass.Stop // a failure is an answer too
	case AskFailsafe{}.Kind():
		e.Failsafe.EndRound(ev.ID)
	case WriteSync{}.Kind():
		e.outcomeWriteSync(ev)
	case SetSyncNames{}.Kind():
		e.outcomeSyncNames(ev)
	case Configure{}.Kind():
		e.outcomeConfigure(ev)
	case RequestFailover{}.Kind():
		e.outcomeRequest(ev)
	case Disarm{}.Kind():
		e.outcomeDisarm(ev)
	case OpenTarget{}.Kind(), GrantTarget{}.Kind(), RenewTarget{}.Kind(), CopyTarget{}.Kind(), AcquireTarget{}.Kind(),
		ClaimMove{}.Kind(), WithdrawMove{}.Kind(), SwitchStore{}.Kind(), SettleMove{}.Kind():
		e.outcomeMigration(ev)
	case ExtendFence{}.Kind():
		e.outcomeFence(ev)
	}
}

// outcomeStandby handles the operations that make or keep this member a standby.
func (e *effects) outcomeStandby(ev events.ActionFinished) {
	e.outcomeRevival(ev)
	e.outcomeRejoin(ev)
}

// outcomePublish has the member key and the status key written again after a failure.
func (e *effects) outcomePublish(ev events.ActionFinished) {
	switch {
	case ev.Class == events.Done:
	case e.takeover().LeaderCheck() != 0: // a takeover waits for the member key
		e.Publish.failed(e.Now.Add(raceRetry))
	default:
		e.Publish.failed(e.Now.Add(e.Settings.LoopWait))
	}
}

// calledStore delays the next call to the store, if the outcome of this one requires that.
func (e *effects) calledStore(ev events.ActionFinished) {
	if kindTraits(ev.Action).store == maintainsKey {
		// If the watch has delivered the write already, there is no view to wait for.
		rev := ev.Result.Revision
		if shown := ev.Class == events.Done && rev > e.Store.Tended && rev <= e.view().Revision; !shown {
			e.Store.TendedAt = e.Now
		}
		e.Store.Tended = max(e.Store.Tended, rev)
	}
	// The member key has its own pause. Its write can fail alone, and must not delay that of the leader lock.
	if ev.Action == (PublishMember{}).Kind() {
		return
	}
	if kindTraits(ev.Action).store != noStore && (ev.Class == events.Unavailable || ev.Class == events.Unknown) {
		e.Store.RetryAt = e.Now.Add(e.Settings.LoopWait / 4)
	}
}

// operationEnded ends the current PostgreSQL operation if this is its outcome, and has the server observed.
func (e *effects) operationEnded(ev events.ActionFinished) {
	if e.Op == nil || e.Op.ID != ev.ID {
		return
	}
	e.Op = nil
	e.Postgres.After = e.Now
	if ev.Action == (Stop{}).Kind() && ev.Class == events.Done {
		e.serverGone()
	}
	if ev.Result.Postgres != nil {
		e.observe(*ev.Result.Postgres)
	} else {
		e.order(ObservePostgres{})
	}
}

// outcomeRevoke treats the lease as revoked, whatever the outcome's class.
func (e *effects) outcomeRevoke(ev events.ActionFinished) {
	switch {
	case e.Lease.ID == "" && e.Phase == Stopping:
		e.Lease.Void = e.leader().Lease // a previous run's lease is revoked only once
	case ev.Result.Lease == e.Lease.ID:
		e.Lease = Lease{}
		e.Holder.reset()
	}
}

// outcomeGrant stores the new lease, or revokes it if another one was adopted meanwhile.
func (e *effects) outcomeGrant(ev events.ActionFinished) {
	switch {
	case ev.Class != events.Done:
		e.Lease.GrantAfter = e.Now.Add(e.Settings.LoopWait / 4)
	case e.Lease.ID != "" && (!e.leaseOutdated() || e.Lease.Next != nil):
		e.order(RevokeLease{Lease: ev.Result.Lease})
	case e.Lease.ID != "":
		e.Lease.Next = new(e.Lease.Granted(ev.Result, e.Settings.TTL))
	default:
		e.Lease = e.Lease.Granted(ev.Result, e.Settings.TTL)
		e.Publish.reset()
	}
}

// recallForNewData judges the view again if the data's identity has changed. A view that arrived before the data was
// identified could not show that the store has lost this cluster.
func (s *State) recallForNewData(former events.SystemID) {
	if s.Store.Known && s.pg().Data.SystemID != former {
		s.Store.View = s.recalled(s.view())
		s.remember(s.view())
	}
}
