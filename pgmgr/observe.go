package pgmgr

import (
	"context"
	"maps"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// Observe checks the data directory and the keeper. If a server runs, it queries that over a persistent connection.
// It changes nothing but the modes of files, and usually takes a few milliseconds, or about six seconds if the server hangs.
//
// A server that does not answer is not an error. It is reported as Running but not Ready, and Why gives the reason. The
// error is for a keeper that can't be asked. Running then comes from the process table, and everything else is as
// observed.
//
// A server in the data directory that the keeper does not know is reported as Running with its PID, and the keeper can
// adopt it (S5). A server that belongs to a custom method or to pg_upgrade is ignored.
func (m *Manager) Observe(ctx context.Context) (events.PostgresState, error) {
	st, err := m.observe(ctx)
	if st.Ready {
		m.keepSession(ctx)
	}
	return st, err
}

func (m *Manager) observe(ctx context.Context) (events.PostgresState, error) {
	st := events.PostgresState{Data: m.ObserveData(ctx), Archive: m.ArchiveReport()}
	if st.Data.Content == events.DataCluster || st.Data.Problem != "" {
		st.Data.GivenUp = m.LastDiverged()
	}
	if m.isMethodRunning() {
		return st, nil
	}
	ks, err := m.serverStatus(ctx)
	st.Running, st.PID, st.Adopted = ks.Alive, ks.PID, ks.Adopted
	if w := ks.Watchdog; w != nil && w.Mode == keeper.WatchdogRequired && !w.Active {
		st.Watchdog = w.Problem
	}
	if st.PID == 0 && m.HasPrivateServer() {
		st.Running = false
		return st, fromKeeper("observe PostgreSQL", err)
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
	if err := m.Hidden(); err != nil {
		st.Hidden = err.Error()
	}
	if file := m.Cached.Load(); file != nil && file.Data == st.Data.ID && st.Data.Content == events.DataCluster {
		st.Data.CacheSum = file.Sum
	}
	if st.Data.Content == events.DataCluster {
		m.keepModes()
	}
	var answer MonitorRow
	switch x := ks.LastExit; {
	case st.Running:
		answer = m.observeServer(ctx, &st)
		st.WALFree = walFree(m.Config(), st.Ready)
	case x != nil:
		st.Ended = &events.PostgresDown{PID: x.PID, Code: x.Code, Signal: x.Signal, Ours: x.Ours, Fenced: x.Fenced}
	}
	cfg := m.Config()
	if !st.Ready || st.InRecovery {
		st.CanBypassArchive = guardApplies(cfg)
		if st.Running && !st.Streaming && cfg.StandbyRestoreCommand() != "" {
			st.ArchiveCall = slowCall(cfg, answer.StartupPID)
		}
	}
	return st, fromKeeper("observe PostgreSQL", err)
}

// observeServer fills in what the server itself says.
func (m *Manager) observeServer(ctx context.Context, st *events.PostgresState) (r MonitorRow) {
	defer func() { m.usedUp.Store(r.UsedUp); m.noTLS.Store(r.NoTLS) }() // also without an answer, or they would outlast a restart
	if still, lasts := m.Standstill(st.PID); lasts >= StandstillHangs {
		st.Why, st.Hung = "the postmaster "+still.Why, true
		return r
	}
	if m.observeRecovery(ctx, st) {
		return r
	}
	cfg := m.Config()
	r, err := m.Monitor.Ask(ctx, cfg)
	if err != nil {
		m.observeFailure(ctx, st, err)
		return r
	}
	st.Ready, st.LoginFails = true, m.Monitor.LoginFails()
	if fails := st.LoginFails != ""; m.loginFailed.Swap(fails) != fails && fails {
		m.Log.Error("the agent can't log in to PostgreSQL any more; it keeps using its existing connection", "err", st.LoginFails)
	}
	st.InRecovery, st.BypassesArchive = r.Recovering, guardInstalled(cfg)
	st.Archive.On = r.ArchiveMode != "off"
	defer func() { m.noteObservation(*st, r.ArchiveMode) }()
	st.CheckpointTimeline = r.CheckpointTimeline
	st.ServerVersion, st.StartedAt, st.Port = r.Version, r.StartedAt, ListensAt(cfg.DataDir).Port
	pending, reads := m.Monitor.pendingChanges()
	others := readsOthers(cfg, reads)
	m.warnOtherFiles(*st, others)
	pending = pendingInRole(pending, r.Recovering).and(m.raisedNow()).and(others).and(missingWorkers(cfg, r))
	st.PendingRestart, st.PendingReason = len(pending) > 0, pending.Document()
	st.ClientBackends = r.OtherSessions
	for _, s := range r.Standbys {
		st.Standbys = append(st.Standbys, events.StandbyState{
			User: s.User, Name: events.MemberOfStandby(s.Name), Addr: s.Addr, State: s.State,
			Flushed: events.LSN(s.Flushed), Replayed: events.LSN(s.Replayed),
			SyncState: s.SyncState, SyncPriority: s.SyncPriority,
		})
	}
	st.Slots, st.SyncsSlots = r.slotStates(), r.SyncsSlots == "on"
	st.SlotTimeout = time.Duration(r.SlotTimeoutS) * time.Second
	if !r.Recovering {
		st.Position, st.Checkpointer = events.LSN(r.Flushed), r.Checkpointer
		st.Timeline = pgdata.ParseTimelineHex(r.TimelineHex)
		st.SyncNames, st.SyncHeld = r.SyncNames, r.SyncHeld == "on"
		st.RemoteApply = r.SyncCommit == "remote_apply"
		st.LocalCommit = r.SyncCommit == "local" || r.SyncCommit == "off"
		return r
	}
	st.Received, st.Replayed = events.LSN(r.Received), events.LSN(r.Replayed)
	st.ReplayPaused, st.ReplayedAt = r.ReplayPaused, r.ReplayedAt
	st.Replaying = r.Received == 0 && !m.replayEnd.outOfWAL(r)
	st.ReplayDelayed, st.ApplyDelay = r.StartupWaits == "RecoveryApplyDelay", time.Duration(r.ApplyDelayMS)*time.Millisecond
	if mayConflict(r.StartupWaits) {
		st.ReplayBlockedBy = m.Monitor.ReplayBlocker(ctx)
	}
	if low := m.Outgrown(ctx, r.Limits); len(low) > 0 {
		pending = pending.and(low)
		st.Outgrown, st.PendingRestart, st.PendingReason = low.Words(), true, pending.Document()
	}
	if st.SlotCopies = fetchedSlots(cfg); len(st.SlotCopies) > 0 {
		st.PendingRestart, st.PendingReason = true, pending.and(ParameterChanges{"slots": {New: strings.Join(st.SlotCopies, ",")}}).Document()
	}
	st.PinnedTo = events.Timeline(Atoi(r.TargetTimeline)) // "latest" gives 0, meaning not pinned
	m.observeStream(ctx, cfg, r, st)
	return r
}

// observeStream fills in where a standby gets its WAL from, and how far that has come.
func (m *Manager) observeStream(ctx context.Context, cfg Config, r MonitorRow, st *events.PostgresState) {
	st.ConfiguredUpstream = hostPort(r.Conninfo)
	if w := r.Receiver; w != nil {
		st.Upstream, st.Streaming, st.UpstreamEnd = hostPort(w.Conninfo), w.Status == "streaming", events.LSN(w.LatestEnd)
	}
	st.Timeline = m.standbyTimeline(ctx, cfg, r)
	st.Received = receivedWAL(cfg, m.KnownControl(), *st)
	m.noteDetached(cfg, st)
}

// receivedWAL returns how far a standby has received WAL. Until some arrives on a timeline, PostgreSQL reports the start of the segment
// that it has asked for. Old versions ask for one far ahead if the former timeline ended within a long record, and get nothing. Such a
// standby would win the next race, and lack all commits of the new timeline.
func receivedWAL(cfg Config, c pgdata.Control, st events.PostgresState) events.LSN {
	size := events.LSN(c.WALSegmentSize)
	startsSegment := size != 0 && st.Received%size == 0
	mayBeRequest := startsSegment && st.Received > st.Replayed && st.Timeline != 0
	if mayBeRequest && !disk.Exists(cfg.WALPath(c.WALFile(st.Timeline, st.Received-1))) {
		return st.Replayed
	}
	return st.Received
}

// walFree returns PostgresState.WALFree.
func walFree(cfg Config, ready bool) uint64 {
	if !ready || !cfg.MeasureWALSpace {
		return 0
	}
	var fs unix.Statfs_t
	if unix.Statfs(cfg.DataPath("pg_wal"), &fs) != nil || fs.Blocks == 0 { // some file systems tell no size
		return 0
	}
	return max(fs.Bavail*uint64(fs.Bsize), 1)
}

// observeFailure says why the monitoring query has failed, and whether the server works for others.
func (m *Manager) observeFailure(ctx context.Context, st *events.PostgresState, failure error) {
	st.Why, st.Refused, st.Hung = whyNotReady(failure), RefusesAgent(failure), hangs(failure) || st.PID == 0
	st.Port = ListensAt(m.Config().DataDir).Port // or clients would be sent to a port that awaits a restart
	st.Stopping = PostmasterStopping(m.Config().DataDir, st.PID)
	if !mayBeBlocked(failure) || standstillOf(st.PID).Why != "" {
		return
	}
	why := m.loginsBlocked(ctx)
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

// standbyTimeline finds the timeline of a standby. If it may have reached a later one without a walreceiver, this takes a
// second request over a replication connection, because no SQL function returns the replayed timeline.
func (m *Manager) standbyTimeline(ctx context.Context, cfg Config, r MonitorRow) events.Timeline {
	if r.Receiver != nil && r.Receiver.ReceivedTLI != 0 {
		m.Monitor.Learn(r, r.Receiver.ReceivedTLI)
	}
	tl, current := m.Monitor.timelineOf(r)
	if current {
		return tl
	}
	// Replay enters no timeline whose history file is not in pg_wal. This spares a switchover the login.
	if newer, err := pgdata.NewerHistories(cfg.DataDir, tl); err == nil && len(newer) == 0 {
		m.Monitor.Learn(r, tl)
		return tl
	}
	id, err := m.IdentifyLocal(ctx, cfg)
	if err != nil || r.Received > r.Replayed { // it may have confirmed WAL of a timeline that replay has not entered
		tl = max(tl, id.Timeline)
		id.Timeline, err = m.timelineAt(ctx, tl, events.LSN(max(r.Received, r.Replayed)))
	}
	if err != nil {
		m.Log.Debug("the standby's replayed timeline is taken from the control file", "err", err)
		return tl
	}
	m.Monitor.Learn(r, id.Timeline)
	return max(tl, id.Timeline)
}

// noteDetached says where the timeline of a detached standby begins, and how it ends. Without that it only gets fewer votes, or
// waits longer.
func (m *Manager) noteDetached(cfg Config, st *events.PostgresState) {
	if st.ConfiguredUpstream != "" {
		return
	}
	st.AtShutdown = st.Received >= st.Replayed && m.EndsInShutdown(m.KnownControl(), st.Timeline, st.Received)
	if st.Timeline <= 1 {
		return
	}
	if history, _, err := pgdata.ReadLineage(cfg.DataDir, st.Timeline); err == nil && len(history) > 0 {
		st.Parent, st.ForkedAt = history[len(history)-1].Timeline, history[len(history)-1].LSN
	}
}

// mayConflict reports whether a wait event of the startup process is one of a recovery conflict.
func mayConflict(waitEvent string) bool {
	switch waitEvent {
	case "relation", "virtualxid", "BufferPin", "BufferCleanup":
		return true
	default:
		return strings.HasPrefix(waitEvent, "RecoveryConflict")
	}
}

// missingWorkers returns the restart that is pending on a server that was started with NoWorkers. PostgreSQL itself
// would report it only after a reload.
func missingWorkers(c Config, r MonitorRow) ParameterChanges {
	if !r.NoWorkers {
		return nil
	}
	params, _ := c.ServerParameters(r.Version)
	return ParameterChanges{GUCWorkers: {Old: "0", New: params[GUCWorkers]}}
}

// pendingInRole handles the settings for fetching WAL that old versions read only at their start: restore_command before
// PostgreSQL 14, and the others in 12. A primary needs no restart for them. Their values may hold secrets, and are not published.
func pendingInRole(pending ParameterChanges, standby bool) ParameterChanges {
	pending = maps.Clone(pending)
	for _, name := range []string{"restore_command", "primary_conninfo", "primary_slot_name"} {
		if _, changed := pending[name]; changed && standby {
			pending[name] = parameterChange{Old: "?", New: "?"}
		} else {
			delete(pending, name)
		}
	}
	return pending
}
