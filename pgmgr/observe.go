package pgmgr

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// identifyTimeout limits the extra query for a standby's timeline.
const identifyTimeout = time.Second

// Observe checks the data directory and the keeper. If a server runs, it sends one query over a persistent connection.
// It changes nothing, and usually takes a few milliseconds, or about six seconds if the server hangs.
//
// A server that does not answer is not an error. It is reported as Running but not Ready, and Why gives the reason. The
// error is for a keeper that can't be asked. Running then comes from the process table, and everything else is as
// observed.
//
// A server in the data directory that the keeper does not know is reported as Running with its PID, and the keeper can
// adopt it (S5). A server that belongs to a custom method is ignored until the method has finished.
func (m *Manager) Observe(ctx context.Context) (events.PostgresState, error) {
	st := events.PostgresState{Data: m.observeData(ctx), Archive: m.ArchiveReport()}
	if st.Data.Content == events.DataCluster || st.Data.Problem != "" {
		st.Data.GivenUp = m.lastDiverged()
	}
	if m.isMethodRunning() {
		return st, nil
	}
	ks, err := m.serverStatus(ctx)
	st.Running, st.PID = ks.Alive, ks.PID
	if w := ks.Watchdog; w != nil && w.Mode == keeper.WatchdogRequired && !w.Active {
		st.Watchdog = w.Problem
	}
	if st.PID == 0 {
		st.PID = m.unmanagedPID(ks)
		st.Running = st.Running || st.PID != 0
	}
	if !st.Running {
		m.noteExit(ks.LastExit)
	}
	if st.Data.Restored && !st.Running && m.setOwnLabelAside() || st.PID != 0 && m.noteLabel(st.PID) {
		st.Data.Restored = false
	}
	st.Data.ID = m.identify(st.Data, st.PID)
	if file := m.cached.Load(); file != nil && file.Data == st.Data.ID && st.Data.Content == events.DataCluster {
		st.Data.CacheSum = file.Sum
	}
	switch x := ks.LastExit; {
	case st.Running:
		m.observeServer(ctx, &st)
	case x != nil:
		st.Ended = &events.PostgresDown{PID: x.PID, Code: x.Code, Signal: x.Signal, Ours: x.Ours, Fenced: x.Fenced}
	}
	return st, fromKeeper("observe PostgreSQL", err)
}

// serverStatus asks the keeper which server runs. If the keeper is slow and a postmaster runs, the process table answers
// instead, so that a keeper that is swapped out holds up neither observations nor reloads.
func (m *Manager) serverStatus(ctx context.Context) (keeper.Status, error) {
	within := time.Second
	if m.keeperSlow.Load() {
		within /= 10
	}
	try, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	ks, err := m.pm.Status(try)
	slow := err != nil && try.Err() != nil && ctx.Err() == nil
	if m.keeperSlow.Store(slow); !slow {
		return ks, err
	}
	if pid := m.foreignPostmaster(); pid != 0 {
		return keeper.Status{Alive: true, PID: pid}, nil
	}
	return m.pm.Status(ctx)
}

// unmanagedPID returns the postmaster that the keeper is not in charge of. If the keeper reports none or does not
// answer, it uses the process table and the pid file.
func (m *Manager) unmanagedPID(ks keeper.Status) int {
	if ks.Foreign != 0 {
		return ks.Foreign
	}
	return m.foreignPostmaster()
}

// observeServer fills in what the server itself says.
func (m *Manager) observeServer(ctx context.Context, st *events.PostgresState) {
	if still := StandstillOf(st.PID); m.standstills.lasts(still) >= standstillHangs {
		st.Why, st.Hung = "the postmaster "+still.Why, true
		return
	}
	if m.observeRecovery(st) {
		return
	}
	cfg := m.config()
	if err := m.monitor.renew(ctx, cfg); err != nil {
		m.log.Error("PostgreSQL rejects the agent's newly configured login; the agent keeps using its existing connection",
			"err", err)
	}
	r, err := m.monitor.ask(ctx, cfg)
	if err != nil {
		m.observeFailure(ctx, st, err)
		return
	}
	st.Ready = true
	st.InRecovery = r.Recovering
	st.Archive.On = r.ArchiveMode != "off"
	defer func() { m.noteObservation(*st, r.ArchiveMode) }()
	st.CheckpointTimeline = r.CheckpointTimeline
	st.ServerVersion, st.StartedAt, st.Port = r.Version, r.StartedAt, listensAt(cfg.DataDir).port
	pending, reads := m.monitor.pendingChanges()
	others := cfg.readsOthers(reads)
	m.warnOtherFiles(*st, others)
	pending = pending.and(m.raisedNow()).and(others).and(cfg.missingWorkers(r))
	st.PendingRestart, st.PendingReason = len(pending) > 0, pending.document()
	st.ClientBackends = r.Clients
	for _, s := range r.Standbys {
		st.Standbys = append(st.Standbys, events.StandbyState{
			User: s.User, Name: events.MemberOfStandby(s.Name), Addr: s.Addr, State: s.State,
			Flushed: events.LSN(s.Flushed), Replayed: events.LSN(s.Replayed),
			SyncState: s.SyncState, SyncPriority: s.SyncPriority,
		})
	}
	st.Slots, st.SyncsSlots = r.slots(), r.SyncsSlots == "on"
	st.SlotTimeout = time.Duration(r.SlotTimeoutS) * time.Second
	if !r.Recovering {
		st.Position = events.LSN(r.Flushed)
		st.Timeline = pgdata.ParseTimelineHex(r.TimelineHex)
		st.SyncNames, st.SyncHeld = r.SyncNames, r.SyncHeld == "on"
		st.RemoteApply = r.SyncCommit == "remote_apply"
		st.LocalCommit = r.SyncCommit == "local" || r.SyncCommit == "off"
		return
	}
	st.Received, st.Replayed = events.LSN(r.Received), events.LSN(r.Replayed)
	st.ReplayPaused, st.ReplayedAt = r.ReplayPaused, r.ReplayedAt
	st.Replaying = r.Received == 0 && !m.replayEnd.outOfWAL(r, cfg.DataDir)
	st.ReplayDelayed, st.ApplyDelay = r.StartupWaits == "RecoveryApplyDelay", time.Duration(r.ApplyDelayMS)*time.Millisecond
	if mayConflict(r.StartupWaits) {
		st.ReplayBlockedBy = m.monitor.replayBlocker(ctx)
	}
	if low := m.outgrown(ctx, r.Limits); len(low) > 0 {
		pending = pending.and(low)
		st.Outgrown, st.PendingRestart, st.PendingReason = low.words(), true, pending.document()
	}
	if st.SlotCopies = cfg.fetchedSlots(); len(st.SlotCopies) > 0 {
		st.PendingRestart, st.PendingReason = true, pending.and(changes{"slots": {New: strings.Join(st.SlotCopies, ",")}}).document()
	}
	st.PinnedTo = events.Timeline(atoi(r.TargetTimeline)) // "latest" gives 0, meaning not pinned
	st.ConfiguredUpstream = hostPort(r.Conninfo)
	if r.Receiver != nil {
		st.Upstream, st.Streaming = hostPort(r.Receiver.Conninfo), r.Receiver.Status == "streaming"
	}
	st.Timeline = m.standbyTimeline(ctx, cfg, r)
}

// observeFailure says why the monitoring query has failed, and whether the server works for others.
func (m *Manager) observeFailure(ctx context.Context, st *events.PostgresState, failure error) {
	st.Why, st.Refused, st.Hung = whyNotReady(failure), refusesAgent(failure), hangs(failure)
	if !mayBeBlocked(failure) || StandstillOf(st.PID).Why != "" {
		return
	}
	why := m.blocked(ctx)
	if why == "" && m.writesWAL() {
		why = "the server still writes WAL"
	}
	if why == "" {
		return
	}
	if hangs(failure) {
		st.Why = "no answer in time"
	}
	st.Why += "; " + why
	st.Blocked, st.Refused, st.Hung = true, true, false
}

// standbyTimeline finds the timeline of a standby. If it has replayed WAL without a walreceiver, this takes a second
// request over a replication connection, because no SQL function returns the replayed timeline.
func (m *Manager) standbyTimeline(ctx context.Context, cfg Config, r monitorRow) events.Timeline {
	if r.Receiver != nil && r.Receiver.ReceivedTLI != 0 {
		m.monitor.learn(r, r.Receiver.ReceivedTLI)
	}
	tl, current := m.monitor.timelineOf(r)
	if current {
		return tl
	}
	id, err := m.identifyLocal(ctx, cfg)
	if err != nil {
		m.log.Debug("the standby's replayed timeline is taken from the control file", "err", err)
		return tl
	}
	m.monitor.learn(r, id.timeline)
	return max(tl, id.timeline)
}

// identifyLocal asks this host's server over a replication connection.
func (m *Manager) identifyLocal(ctx context.Context, cfg Config) (identity, error) {
	ctx, cancel := context.WithTimeout(ctx, identifyTimeout)
	defer cancel()
	if cfg.UseUnixSocketRepl {
		cfg.UseUnixSocket, cfg.LocalHost = true, ""
	}
	s := cfg.local(appMonitor)
	s.replication = true
	conn, err := s.connect(ctx)
	if err != nil {
		s.as, s.superuser = cfg.Replication, false
		if conn, err = s.connect(ctx); err != nil {
			return identity{}, fmt.Errorf("connect for replication: %w", err)
		}
	}
	defer hangUp(conn)
	return identifySystem(ctx, conn)
}

// deref is the value behind p, zero for nil.
func deref[T any](p *T) T {
	var zero T
	if p == nil {
		return zero
	}
	return *p
}
