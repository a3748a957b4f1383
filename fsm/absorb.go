package fsm

import (
	"cmp"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/takeover"
	"github.com/pgregent/regent/fsm/slots"
)

// absorb applies one event to the state. It decides nothing.
func absorb(e *effects) {
	switch ev := e.entry.Event.(type) {
	case events.AgentStarted:
		absorbStart(e.State, ev)
		e.Memory.readCache(ev.Cache)
	case events.Tick, events.TimerFired, events.Reconsider:
		// These events only advance the time, which Step has done. A timer that fired is no longer set.
		e.Timer = SetTimer{}
	case events.TimeJumped:
		absorbJump(e)
	case events.JournalDegraded:
		e.Journal = ev.Why
	case events.ShutdownRequested:
		if e.Shutdown == "" {
			e.ShutdownAt = e.Now
		}
		e.Shutdown = ev.By
	case events.ClusterObserved:
		absorbCluster(e, ev)
	case events.DCSUnavailable:
		if e.Store.DownSince == 0 {
			e.Store.DownSince = e.Now
		}
		e.Store.Why = ev.Why
	case events.DCSRestored:
		e.Store.DownSince, e.Store.Why = 0, ""
		e.once(RefreshView{})
	case events.DCSReplaced:
		e.noticeReplacement()
	case events.LeaseAcquired, events.LeaseRenewed, events.RenewalFailed, events.LeaseLost:
		absorbLease(e)
	case events.PostgresObserved, events.PostgresUp, events.PostgresDown, events.UnexpectedPrimary,
		events.CleanShutdown, events.StopAdvanced, events.StallChanged, events.WalReceiverEnded, events.SyncLost:
		absorbPostgres(e)
	case events.KeeperLost, events.KeeperFound, events.FenceBegun:
		absorbKeeper(e)
	case events.PrimaryStartTimeout:
		e.Timer = SetTimer{}
		e.Revive.setTimedOut(e.Phase == Reviving && e.Now >= e.Revive.Deadline)
	case events.PeerObserved:
		absorbPeer(e, ev)
	case events.PulseChanged:
		e.absorbHeartbeat(ev)
	case events.FailsafeAsked:
		e.absorbAsked(ev)
		e.notePrimarySlots(ev)
	case events.FailsafeAnswered:
		e.noteStandbyPosition(ev)
		e.absorbAnswer(ev)
	case events.SwitchoverRequested, events.FailoverRequested, events.RestartRequested,
		events.RestartWithdrawn, events.ReinitRequested, events.RemovalRequested:
		absorbRequest(e)
	case events.OutageMeasured:
		e.absorbOutage(ev)
	case events.LeaderRequestRefused: // it only has to be in the journal
	case events.PauseChanged:
		set := e.Settings
		set.Pause, set.ConfigVersion = ev.Paused, max(set.ConfigVersion, ev.Revision)
		e.applySettings(set)
	case events.ConfigChanged:
		e.absorbConfig(ev)
	case events.ActionFinished:
		absorbOutcome(e, ev)
	default:
		e.Defects++ // an event kind that is not handled; Survey reports it
	}
	if e.Timer.At <= e.Now {
		e.Timer = SetTimer{}
	}
}

// absorbJump handles a freeze or a suspend. Instants keep counting through a suspend, so all deadlines are still right.
// Whatever was read before the jump is stale, and is read again (S24).
func absorbJump(e *effects) {
	e.order(RefreshView{})
	e.NextTick = e.Now
	e.staleRace()
	e.updateHeartbeats((*takeover.Situation).AfterFreeze)
}

func absorbPeer(e *effects, ev events.PeerObserved) {
	ev.Peer = e.withTimeline(e.withoutCopies(e.withinCluster(ev.Peer)))
	if ev.ID == e.Race.Probe && !ev.ID.Zero() {
		e.Race.addAnswer(ev.Peer)
	}
	e.absorbLockAnswer(ev)
	e.absorbResumeAnswer(ev)
}

// absorbStart begins a run of the agent. It keeps from the previous run only what prevents retry loops (S21). The lease
// deadline and all running actions are void (S10, S20), and everything is observed again.
func absorbStart(s *State, ev events.AgentStarted) {
	old := *s
	if old.Scope != "" && old.Scope != ev.Scope { // it joins another cluster: keep only facts about its data
		old = State{Seq: old.Seq, Now: old.Now, Wall: old.Wall, Defects: old.Defects, Postgres: Postgres{Wrote: old.Postgres.Wrote}}
	}
	*s = State{
		Schema: StateSchema, Seq: old.Seq, Now: old.Now, Wall: old.Wall, Boot: ev.Boot,
		Self: ev.Node, Scope: ev.Scope, Path: ev.Path, Version: ev.Version, Settings: ev.Settings,
		Phase: Init, Since: old.Now, NextTick: old.Now,
		Rejoin: old.Rejoin, Revive: old.Revive, Defects: old.Defects,
		Schedule: old.Schedule, Unfit: old.Unfit, Run: ev.Run, Arrived: ev.Arrived,
		Memory: old.Memory.begun(ev.Boot == old.Boot, ev.Arrived == old.Arrived),
		Keeper: Keeper{Base: ev.KeeperBase},
	}
	s.Postgres.Wrote = old.Postgres.Wrote // stays set until the histories have been compared
	s.Memory.Epoch = cmp.Or(s.Memory.Epoch, ev.Arrived)
	if old.Move.Epoch != ev.Arrived {
		s.Move.Epoch = old.Move.Epoch
	}
	s.carryPause(&old)
	s.enterNamespace(ev.Namespace)
	s.enterPath(&old, ev.Cache)
	s.Takeover.Sent = old.Takeover.Sent
	if old.mayHaveVoted() {
		s.Vote.Assume(old.Vote.Sync)
	}
	s.StandbyData = ev.Settings.StandbyData
	s.carryFailsafe(&old)
	s.Store.ResumedAt = s.Now // maintenance mode may have ended just now (S11)
	if ev.Settings.Pause {
		s.Pause.Since = s.Now
	}
	if ev.Boot != old.Boot {
		s.Unfit.barUntil(0)
	}
	s.Slots, s.Stuck = slices.Clone(old.Slots), slots.Restarted(old.Stuck, s.Now)
	for i := range s.Slots {
		s.Slots[i].At = s.Now // nothing was observed meanwhile, and instants of another boot are void (S9)
	}
	s.Rejoin.agentRestarted()
	s.Revive.agentRestarted()
	s.Lease.Former = old.Lease.All()
	if old.Move.Lease != "" {
		s.Lease.Former = append(s.Lease.Former, old.Move.Lease)
	}
	if ev.Boot != old.Boot {
		s.Lease.Former = nil // a clone of this host would remember the same leases
		// Instants of another boot mean nothing (S9).
		s.Rejoin.holdUntil(0)
		s.Revive.reset()
	}
}

func absorbCluster(e *effects, ev events.ClusterObserved) {
	known := e.view().History.Lines
	if ev.KnownHistory > 0 {
		ev.View.History.Lines = slices.Concat(known[:min(ev.KnownHistory, len(known))], ev.View.History.Lines)
	}
	v := ev.View
	if ev.Read != 0 {
		e.heedRemoval(v)
	}
	e.confirmPause(v, ev.Read)
	if older := e.Store.Known && v.Revision < e.Store.View.Revision; older || v.Revision < e.Store.Floor {
		// A watch never goes back. A read that was sent before the newer view arrived was merely overtaken. A read that was
		// sent later can be older only if the store was restored from a backup.
		if ev.Read <= max(e.Store.At, e.Store.FloorAt) {
			e.noteRead(ev.Read)
			return
		}
		e.Store.Floor = 0
	}
	e.noteWrites(e.view(), v)
	v = e.recalled(v)
	old := e.leader()
	e.noteOrphan(e.view(), v)
	e.noteOusted(e.view(), v)
	e.keepFinal(v)
	e.noteHandedEnd(v)
	e.noteStreamReports(v)
	if !e.Store.Known && e.pauseStayedOff(v) {
		e.Pause.Left = nil
	}
	if f := v.Failover; f.Pending() && f.Version != e.view().Failover.Version {
		e.Store.AskedAt = e.Now
	}
	e.Store.View, e.Store.At, e.Store.Known = v, e.Now, true
	e.noteRead(ev.Read)
	e.remember(v)
	if l := v.Leader; l.Name != old.Name || l.Version != old.Version || e.Store.LeaderSince == 0 {
		e.Store.LeaderSince = e.Now
	}
	e.reconcileLeadership()
	e.noteGone()
	e.publishLoss(e.Permanent.NoteDivergedWAL(e.slotSituation()))
}

// noteOusted detects a leader whose lease was ended early. A leader that died has written nothing for about a ttl when
// its keys expire. If it wrote just before, then an operator removed its keys, or the store wrongly expired its
// session. Its primary is still running, and a failover would lose the commits that it acknowledges.
func (s *State) noteOusted(before, now events.ClusterView) {
	m, published := before.Member(before.Leader.Name)
	_, there := now.Member(m.Name)
	otherLed := before.Leader.Locked() && published && m.Name != s.Self
	wroteJustBefore := s.Store.HeardAt != 0 && s.Now.Sub(s.Store.HeardAt) < s.Settings.TTL/2
	switch {
	case now.Leader.Locked():
		s.Store.Ousted = nil
		if now.Leader.Name != before.Leader.Name {
			s.Store.HeardAt = 0
		} else if now.LeaderPosition() > before.LeaderPosition() {
			s.Store.HeardAt = s.Now
		}
	case there:
		s.Store.Ousted = nil
	case otherLed && wroteJustBefore:
		s.Store.Ousted = &m
	}
}

// noteRead records that a linearizable read, sent at that time, was answered.
func (s *State) noteRead(sent events.Instant) {
	if sent != 0 {
		s.Store.Read = max(s.Store.Read, sent)
		s.Store.DownSince, s.Store.Why, s.Store.RetryAt, s.Store.ReplacedAt = 0, "", 0, 0
	}
}

// noteGone records since when the key of the bootstrapping member has been missing (S17).
func (s *State) noteGone() {
	by := s.view().Initialize.By
	var gone []MemberGone
	if by != "" && s.view().Initialize.SystemID == "" {
		if _, alive := s.view().Member(by); !alive {
			at := s.Now
			for _, g := range s.Gone {
				if g.Name == by {
					at = g.At
				}
			}
			gone = []MemberGone{{Name: by, At: at}}
		}
	}
	s.Gone = gone
}

func absorbLease(e *effects) {
	switch ev := e.entry.Event.(type) {
	case events.LeaseAcquired:
		if e.completed(ev.ID, AcquireLeader{}.Kind()) {
			e.lockAcquired(ev.Revision)
		}
	case events.LeaseRenewed:
		absorbRenewal(e, ev)
	case events.RenewalFailed:
		if e.completed(ev.ID, RenewLease{}.Kind()) {
			e.Lease.Failures++
		}
	case events.LeaseLost:
		e.Timer = SetTimer{}
		switch ev.Cause {
		case events.LossRefused:
			absorbLeaseGone(e, ev.Lease)
		case events.LossTaken:
			e.absorbDeposed(ev)
		case events.LossExpired:
			// The rules see the expiry by the clock. The event is only for the journal.
		}
	}
}

func absorbLeaseGone(e *effects, gone events.LeaseID) {
	e.forgetRenewal()
	if gone == e.Lease.ID {
		if !e.leadsOnPromises() {
			e.loseLock(events.LossRefused)
		}
		e.Lease = Lease{Void: gone}
		e.Publish.reset()
	} else {
		e.Lease.Void = gone
	}
	e.once(RefreshView{})
}

func (e *effects) forgetRenewal() {
	e.Flight = slices.DeleteFunc(slices.Clone(e.Flight), func(f Flight) bool { return f.Kind == RenewLease{}.Kind() })
}

// lateRenewalCounts reports whether a renewal counts although its action has timed out (S7). It must be the newest one, of the lease
// that would be renewed now.
func (s *State) lateRenewalCounts(ev events.LeaseRenewed) bool {
	current := ev.Lease == s.Lease.ID || s.lockOnFormerLease() && ev.Lease == s.leader().Lease
	return current && ev.Lease != s.Lease.Revoked && ev.SentAt > s.Lease.Sent
}

func absorbRenewal(e *effects, ev events.LeaseRenewed) {
	if !e.completed(ev.ID, RenewLease{}.Kind()) && !e.lateRenewalCounts(ev) {
		return
	}
	e.Store.ReplacedAt = 0 // a replaced store would not know the lease
	if ev.Lease != e.Lease.ID {
		// The lease of a former run, adopted from the leader key (S10).
		e.Lease = Lease{ID: ev.Lease, Asked: ev.TTL, Inherited: true}
	}
	if ev.SentAt < e.Lease.Sent {
		return
	}
	leads := slices.Contains(ev.Keys, "leader")
	misses := !leads && ev.SentAt >= e.Holder.Since && e.Lease.Next == nil
	contradicted := e.holdsLock() && e.leader().Locked() && !e.outlivedLease()
	if misses && contradicted {
		// The next view will show whether the key was deleted or taken. Until then the lease deadline does not move.
		e.Lease.Failures++
		e.readStore()
		return
	}
	e.Lease.Renewed(ev, e.Settings.TTL)
	if !slices.Contains(ev.Keys, "members/"+string(e.Self)) && !e.InFlight(PublishMember{}) {
		e.Publish.forgetMember() // the key was deleted or overwritten
	}
	switch {
	case leads:
		e.Lease.Leads = true
		e.Failsafe.LeaseConfirmed()
	case misses:
		e.Lease.Leads = false
	}
	e.reconcileLeadership()
	if leads && !e.holdsLock() {
		e.once(RefreshView{})
	}
	if e.mayActAsLeader() {
		e.extendFence()
	}
}

func absorbKeeper(e *effects) {
	switch ev := e.entry.Event.(type) {
	case events.KeeperLost:
		e.Keeper = Keeper{Base: e.Keeper.Base, Why: ev.Why}
		e.order(ObservePostgres{})
	case events.KeeperFound:
		e.Keeper = Keeper{Base: e.Keeper.Base, Up: true, Armed: ev.Armed, Adopted: ev.Adopted, Sent: ev.Deadline}
		e.absorbWaiver(ev)
		if ev.Armed {
			// Only this member's agent arms the keeper, so it was this agent that made the server writable.
			e.Postgres.Promoted = true
		} else if ev.PID != 0 && e.mayActAsLeader() && e.Postgres.Promoted {
			// The previous keeper died, and the new one has found the primary without a deadline (S4).
			e.arm()
		}
	case events.FenceBegun:
		e.Keeper.Fencing = true
	}
}

func absorbRequest(e *effects) {
	var r Request
	switch ev := e.entry.Event.(type) {
	case events.SwitchoverRequested:
		r = Request{ID: ev.ID, Kind: "switchover", From: ev.From, To: ev.To}
		r.Written = e.order(RequestFailover{From: ev.From, To: ev.To, Site: ev.Site, At: ev.ScheduledAt, DropSlots: ev.DropSlots})
	case events.FailoverRequested:
		r = Request{ID: ev.ID, Kind: "failover", To: ev.To}
		r.Written = e.order(RequestFailover{To: ev.To})
	case events.RestartRequested:
		if ev.Schedule != nil {
			e.absorbSchedule()
			return
		}
		r = Request{ID: ev.ID, Kind: "restart", Timeout: ev.Timeout, At: e.Now}
		if e.Startable() {
			r.Kind, r.Primary = "start", e.pg().Data.WasPrimary() && !e.pg().Data.Standby
		}
	case events.RestartWithdrawn:
		e.absorbSchedule()
		return
	case events.ReinitRequested:
		e.absorbReinit(ev)
		return
	case events.RemovalRequested:
		e.absorbRemoval(ev)
		return
	}
	e.Requests = append(slices.Clone(e.Requests), r)
}

// completed removes an action from Flight, and reports whether it was there. A duplicate outcome, or the outcome of a
// superseded action, is thus ignored.
func (e *effects) completed(id events.ActionID, kind string) bool {
	i := slices.IndexFunc(e.Flight, func(f Flight) bool { return f.ID == id && f.Kind == kind })
	if i < 0 {
		return false
	}
	e.drop(id)
	return true
}
