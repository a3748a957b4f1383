package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/choice"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// localPosition is how far this host's history reaches.
type localPosition struct {
	control  pgdata.Control
	timeline events.Timeline
	// lsn is a position that the local WAL certainly reaches. There may be more WAL after it.
	lsn events.LSN
	// applied is lsn without what a running standby has only received. That part may end inside a record, which is no part
	// of any history, or be left from the timeline before.
	applied events.LSN
	// replaying is the timeline of a running standby's last replayed record, read after applied. It is 0 if that is unknown.
	replaying events.Timeline
	// writable is true if the server runs or last ran as a primary, so it wrote the end of its WAL itself.
	writable bool
	running  bool
	// answered is true if lsn comes from the running server. It is then the end of the WAL.
	answered bool
	// newerHistories are the history files in pg_wal of the timelines after the local one that recovery could go on to.
	newerHistories map[events.Timeline]pgdata.Lineage
}

// Judge checks whether this host has diverged from the upstream. It compares the timelines' ancestry, and does not rely
// on pg_rewind (S23). The server may be up or down. The check changes nothing and takes some tens of milliseconds.
// The comparison needs only the replication login. Judge gathers the facts, and choice.Rejoin decides.
//
//   - VerdictFollow: the upstream has all local WAL, so streaming is enough.
//   - VerdictRewind or VerdictClone: there is local WAL that the upstream lacks, or there are timelines that would
//     keep recovery from following. The verdict names the remedy.
//   - VerdictWait: the upstream is in recovery although upstream.Recovering is false, or a rewind is needed and the
//     upstream has not had its first checkpoint on its timeline.
//
// Always check against the primary, even if another replica will be followed. Judge returns ErrUnavailable if the
// upstream does not answer. It returns ErrBroken if the upstream belongs to another cluster, or if there is a marker
// that may not refer to this data.
func (m *Manager) Judge(ctx context.Context, upstream events.Upstream) (events.Divergence, error) {
	k, marked := m.Marked()
	switch {
	case k.Foreign || k.Unread != "": // nothing shows that this data is damaged (S45)
		return events.Divergence{}, Broken("check for divergence", fmt.Errorf("the data directory was %s", k.Describe()))
	case marked && k.Verb != VerbRecover:
		return choice.Rejoin(choice.Comparison{Interrupted: k.Describe()}), nil
	}
	upstream, err := m.oneOf(ctx, upstream)
	if err != nil {
		return events.Divergence{}, err
	}
	c, err := m.compareHistory(ctx, upstream)
	if err == nil && c.Why != "" {
		err = m.examineRemedies(ctx, &c)
	}
	if err != nil {
		return c.Divergence, err
	}
	c.EndedRecovery = marked
	d := choice.Rejoin(c.Comparison)
	if d.Verdict == events.VerdictFollow && !c.Trails {
		d.Gone, d.Behind = m.walGone(ctx, c), m.endsBefore(ctx, c.local, d.ForkLSN)
	}
	return d, nil
}

// comparison adds what was read from both servers to the facts that follow from it.
type comparison struct {
	choice.Comparison
	local localPosition
	up    upstreamPosition
	fork  fork
	// hidden is true if the histories differ before the fork that the history files show.
	hidden bool
}

// KeepBeforeClone saves this directory's diverged WAL. If the comparison with the primary is inconclusive, nothing is saved.
func (m *Manager) KeepBeforeClone(ctx context.Context, primary events.Upstream) {
	switch c, err := m.compareHistory(ctx, primary); {
	case err == nil && c.Why != "":
		m.KeepDiverged(ctx, c.Divergence, nil)
	case err != nil || c.Trails:
		m.Log.Warn("cannot tell whether reinitializing discards WAL that only this member has", "in_recovery", c.Trails, "err", err)
	}
}

// compareHistory finds out why the histories differ, and where they fork. Why is empty if no difference was found.
func (m *Manager) compareHistory(ctx context.Context, upstream events.Upstream) (comparison, error) {
	const op = "check for divergence"
	local, err := m.localPosition(ctx)
	if err != nil {
		return comparison{}, err
	}
	up, err := m.upstreamPosition(ctx, upstream)
	if err == nil {
		return m.compareWith(ctx, local, up, upstream)
	}
	// A primary whose history file was deleted still streams to a standby on its timeline. The local file may then show that this
	// member can follow, but is no evidence against its data (S45).
	lacksOurHistory := SQLCode(err) == CodeUndefinedFile && up.Timeline == local.timeline
	if own, ok, _ := pgdata.ReadLineage(m.Config().DataDir, local.timeline); ok && lacksOurHistory {
		up.Lineage = own
		if c, err := m.compareWith(ctx, local, up, upstream); err == nil && c.Why == "" && !c.Trails {
			return c, nil
		}
	}
	return comparison{}, Unavailable(op, err)
}

func (m *Manager) compareWith(
	ctx context.Context, local localPosition, up upstreamPosition, upstream events.Upstream,
) (_ comparison, err error) {
	const op = "check for divergence"
	if local.control.SystemID != up.SystemID {
		return comparison{}, Broken(op, fmt.Errorf("system identifier is %s here and %s at %s",
			local.control.SystemID, up.SystemID, upstream.Name))
	}
	c := comparison{local: local, up: up, fork: forkOf(m.Config(), local, up)}
	c.LocalTimeline, c.LocalLSN, c.UpstreamTimeline, c.UpstreamRecovering = local.timeline, local.lsn, up.Timeline, up.Recovering
	unpromoted := up.Recovering && !upstream.Recovering
	c.Upstream, c.Trails = upstream, unpromoted || upstreamTrails(m.Config(), up, local)
	if unpromoted {
		return c, nil // its history is not final yet
	}
	if !c.Trails {
		c.ForkLSN, _ = up.Lineage.ForkOf(local.timeline)
		if c.Why, err = m.divergence(ctx, local, up, upstream); err != nil {
			return c, OrUnavailable(op, err)
		}
	}
	if c.Why != "" && (c.ForkLSN == 0 || c.fork.timeline != local.timeline) {
		c.ForkLSN = c.fork.at
	}
	if c.Why != "" || upstream.Recovering { // within a cluster, the history key keeps most numbers from being used twice
		switch why, from, err := m.falseFork(ctx, c); {
		case err != nil:
			return c, OrUnavailable(op, err)
		case why != "":
			c.Why, c.ForkLSN, c.hidden = why, from, true
		}
	}
	onOneTimeline := local.timeline == up.Timeline && c.fork.timeline == up.Timeline // so no history file records the fork
	c.ForkUnsure = c.Why != "" && (c.hidden || onOneTimeline)
	return c, nil
}

// divergence returns why the histories differ, or "" if the local one is part of the upstream's.
func (m *Manager) divergence(
	ctx context.Context, local localPosition, up upstreamPosition, upstream events.Upstream,
) (string, error) {
	why := lineageConflict(m.Config(), local, up)
	if why == "" {
		var err error
		if why, err = m.timelineCollisions(ctx, local, up, upstream); err != nil {
			return "", err
		}
	}
	if why == "" && local.timeline < up.Timeline {
		fork, _ := up.Lineage.ForkOf(local.timeline)
		beyond, err := m.reachesBeyond(ctx, local, fork, upstream)
		if err != nil {
			return "", err
		}
		if beyond != "" {
			why = fmt.Sprintf("%s's history left timeline %d at %s, and %s", upstream.Name, local.timeline, fork, beyond)
		}
	}
	if why == "" && local.timeline == up.Timeline {
		return m.divergenceOnOneTimeline(ctx, local, up, upstream)
	}
	return why, nil
}

// lineageConflict compares timelines. The local one must be the upstream's or one of its ancestors, and have the same
// history. No local history file may lead recovery elsewhere.
func lineageConflict(cfg Config, local localPosition, up upstreamPosition) string {
	t := local.timeline
	if t > up.Timeline {
		return fmt.Sprintf("this member is on timeline %d, which the upstream on timeline %d doesn't have", t, up.Timeline)
	}
	if _, ok := up.Lineage.ForkOf(t); !ok && t < up.Timeline {
		return fmt.Sprintf("timeline %d isn't an ancestor of the upstream's timeline %d", t, up.Timeline)
	}
	if own, ok, err := pgdata.ReadLineage(cfg.DataDir, t); err == nil && ok && !pgdata.SameSwitches(own, up.Lineage.Before(t)) {
		return fmt.Sprintf("timeline %d branched off at another position here than in the upstream's history", t)
	}
	if stray := strayTimelines(local, up); len(stray) > 0 {
		return fmt.Sprintf("the local %s belongs to a timeline that the upstream's history doesn't have", pgdata.HistoryFile(stray[0]))
	}
	return ""
}

// checkpointRecordBytes is the length of a checkpoint's WAL record, with its padding.
const checkpointRecordBytes = 120

// reachesBeyond describes the local WAL beyond the fork, or returns "" if there is none. The control file gives only a
// lower bound. The pg_wal of a standby or a crashed primary may hold more, which the next start would replay. A valid
// record at the fork proves that it does.
func (m *Manager) reachesBeyond(ctx context.Context, local localPosition, fork events.LSN, upstream events.Upstream) (string, error) {
	if local.applied > fork {
		return fmt.Sprintf("this member is at %s", local.lsn), nil
	}
	r, err := m.WALRecordAt(ctx, local.control, local.timeline, fork)
	if err == nil {
		return fmt.Sprintf("the local WAL goes on to %s", max(r.End, m.walEnd(ctx, local.control, fork))), nil
	}
	if !errors.Is(err, ErrNoRecord) {
		return "", err
	}
	if local.running || !local.writable || local.control.State != pgdata.StateShutDown {
		return "", nil
	}
	// A primary that shut down cleanly has all the WAL that any member received on its timeline. So the fork must be
	// exactly at its end, unless this is a cold copy of a primary that went on.
	end, _, err := m.ShutdownLSN(ctx)
	if errors.Is(err, ErrNoRecord) { // copied without pg_wal, as after pg_upgrade: it will stream its checkpoint
		end, err = local.control.RecordEnd(local.control.CheckpointLSN, checkpointRecordBytes), nil
	}
	if err != nil {
		return "", err
	}
	if end < fork {
		return m.compareSameTimeline(ctx, local, upstream)
	}
	if end > fork {
		return fmt.Sprintf("the local timeline ended at %s", end), nil
	}
	return "", nil
}

// examineRemedies gathers the facts that say how a divergence can be repaired.
func (m *Manager) examineRemedies(ctx context.Context, c *comparison) (err error) {
	cfg := m.Config()
	if c.OnlyHistoryFiles, err = m.onlyStrayHistories(ctx, *c); err != nil {
		return OrUnavailable("check for divergence", err)
	}
	c.SameNumber = c.hidden || c.local.timeline == c.up.Timeline && c.fork.timeline != c.up.Timeline
	c.OnlyUnreplayed, c.UsePgRewind, c.CanRewind = onlyUnreplayed(cfg, c.local, c.up), cfg.UsePgRewind, c.local.control.CanRewind()
	if d := choice.Rejoin(c.Comparison); d.Verdict != events.VerdictRewind || d.Unreplayed {
		return nil // pg_rewind won't run, so its login need not work
	}
	checkpoint, err := m.askUpstream(ctx, c.Upstream, cfg.RewindCredentials(), "SELECT timeline_id FROM pg_catalog.pg_control_checkpoint()")
	if err != nil {
		return Unavailable("this member has diverged ("+c.Why+"), and pg_rewind's login fails", err)
	}
	c.CheckpointPending = events.Timeline(Atoi(checkpoint[0])) != c.up.Timeline
	return nil
}

// localPosition reads the local position from the server if it answers, and otherwise from the files.
func (m *Manager) localPosition(ctx context.Context) (localPosition, error) {
	const op = "find the local position"
	if err := m.Hidden(); err != nil {
		return localPosition{}, Unavailable(op, err)
	}
	m.setOwnLabelAside()
	c, err := m.Control(ctx)
	if err != nil {
		return localPosition{}, err
	}
	p := localPosition{control: c, timeline: c.Timeline()}
	ks, err := m.Keeper.Status(ctx)
	if err != nil {
		return p, fromKeeper(op, err)
	}
	if ks.Alive {
		p.running = true
		p.answered = m.askPosition(ctx, &p) == nil
	}
	if !p.answered {
		p.fromControl(m.Config())
	} else if !p.writable {
		if p.timeline, err = m.timelineAt(ctx, p.timeline, p.lsn); err != nil {
			return p, err
		}
		p.noteMissedFork(m.Config().DataDir)
	}
	p.newerHistories, err = pgdata.NewerHistories(m.Config().DataDir, p.timeline)
	if cfg := m.Config(); cfg.Standby != nil && cfg.StandbyRestoreCommand() != "" {
		// Such a file comes back from the archive whenever it is removed. A start pins the server instead (S38).
		maps.DeleteFunc(p.newerHistories, func(_ events.Timeline, l pgdata.Lineage) bool {
			fork, descends := l.ForkOf(p.timeline)
			return len(l) > 0 && (!descends || fork < p.lsn)
		})
	}
	return p, Broken(op, err)
}

// noteMissedFork puts a standby back on the timeline that it replays, if it has gone beyond that one's fork. PostgreSQL does so when
// it heads for a later timeline, and has only the earlier one's segment. It then fetches the later one's WAL, but can never replay it.
func (p *localPosition) noteMissedFork(dataDir string) {
	if p.replaying == 0 || p.replaying >= p.timeline {
		return
	}
	history, _, _ := pgdata.ReadLineage(dataDir, p.timeline) // an unreadable one is no evidence (S45)
	if fork, descends := history.ForkOf(p.replaying); descends && p.applied > fork {
		p.timeline, p.lsn = p.replaying, p.applied
	}
}

// fromControl fills in what the control file says of a server that is down. A base backup or a finished rewind is followed
// like a standby, whatever state was copied with it.
func (p *localPosition) fromControl(cfg Config) {
	switch {
	case p.control.WasStandby() && p.control.MinRecoveryLSN > p.control.CheckpointLSN:
		p.lsn = p.control.MinRecoveryLSN
	case disk.Exists(cfg.DataPath(BackupLabel)), p.control.WasStandby() && !p.control.StoppedInCrashRecovery():
		p.lsn = p.control.CheckpointLSN
	default:
		p.lsn, p.writable = p.control.CheckpointLSN, true
	}
	p.applied = p.lsn
}

// askPosition asks the running server.
func (m *Manager) askPosition(ctx context.Context, p *localPosition) error {
	cfg := m.Config()
	return m.withKept(ctx, "find the local position", func(conn *pgconn.PgConn) error {
		r, err := QueryRow(ctx, conn, `SELECT CASE WHEN NOT pg_catalog.pg_is_in_recovery() THEN pg_catalog.pg_current_wal_flush_lsn() END,
			CASE WHEN NOT pg_catalog.pg_is_in_recovery() THEN pg_catalog.substr(pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_flush_lsn()), 1, 8) END,
			GREATEST(pg_catalog.pg_last_wal_receive_lsn(), pg_catalog.pg_last_wal_replay_lsn(), '0/0'),
			COALESCE((SELECT received_tli FROM pg_catalog.pg_stat_get_wal_receiver() WHERE pid IS NOT NULL), 0),
			COALESCE(pg_catalog.pg_last_wal_replay_lsn(), '0/0')`)
		if err != nil {
			return fmt.Errorf("query the position: %w", err)
		}
		at, applied := r[2], r[4]
		if p.writable = r[0] != ""; p.writable {
			at, applied, p.timeline = r[0], r[0], max(p.timeline, pgdata.ParseTimelineHex(r[1]))
		} else {
			p.timeline = max(p.timeline, events.Timeline(Atoi(r[3])))
			if id, err := m.IdentifyLocal(ctx, cfg); err == nil {
				p.timeline, p.replaying = max(p.timeline, id.Timeline), id.Timeline
			}
		}
		if p.lsn, err = events.ParseLSN(at); err == nil {
			p.applied, err = events.ParseLSN(applied)
		}
		return err
	})
}

// AskPrimary asks another member's server directly, not through its agent, whether it is a primary of this cluster, and
// how far its WAL goes. It returns ErrUnavailable if the server does not answer or is not a primary, and ErrBroken if
// it belongs to another cluster.
func (m *Manager) AskPrimary(ctx context.Context, of events.Upstream) (events.LSN, events.Timeline, error) {
	const op = "ask for a primary"
	control, err := m.Control(ctx)
	if err != nil {
		return 0, 0, err
	}
	up, err := m.upstreamPosition(ctx, of)
	switch {
	case err != nil:
		return 0, 0, Unavailable(op, err)
	case up.Recovering:
		return 0, 0, Unavailable(op, fmt.Errorf("%s is in recovery", of.Name))
	case up.SystemID != control.SystemID:
		return 0, 0, Broken(op, fmt.Errorf("%s belongs to cluster %s, and this member to %s", of.Name, up.SystemID, control.SystemID))
	}
	return up.LSN, up.Timeline, nil
}

// walGone reports whether the upstream has removed the WAL that a running standby needs next. It requests that WAL as a
// walreceiver would, without a slot. If in doubt, it returns false.
func (m *Manager) walGone(ctx context.Context, c comparison) bool {
	local := c.local
	from := c.fork.ours.Floor(local.lsn)
	if !local.answered || local.writable || local.lsn == 0 {
		return false // only a running standby knows which WAL it needs next
	}
	if from == c.fork.theirs.Floor(c.up.LSN) {
		return false // the current segment is never removed
	}
	return m.WALRemoved(ctx, c.Upstream, from, local.timeline)
}

// upstreamTrails reports whether the upstream is a standby whose history is a prefix of the local one. A primary never gets WAL
// that it lacks, but a standby may still receive it.
func upstreamTrails(c Config, up upstreamPosition, local localPosition) bool {
	if !up.Recovering || up.Timeline > local.timeline {
		return false
	}
	own, _, err := pgdata.ReadLineage(c.DataDir, local.timeline)
	if err != nil || !pgdata.SameSwitches(own.Before(up.Timeline), up.Lineage) {
		return false
	}
	if up.Timeline == local.timeline { // a stopped primary's position is where its last record begins
		return up.LSN < local.lsn || up.LSN == local.lsn && local.writable
	}
	fork, ok := own.ForkOf(up.Timeline)
	return ok && up.LSN <= fork
}

// Namesake checks for a timeline collision: two different timelines with the same number. It returns why the upstream's
// timeline tl differs from this host's, or "" if they are the same or the upstream has no such timeline. PostgreSQL
// compares only the number, and would overwrite one with the other. The upstream may be a standby.
func (m *Manager) Namesake(ctx context.Context, tl events.Timeline, upstream events.Upstream) (string, error) {
	if tl <= 1 {
		return "", nil
	}
	up, err := m.openUpstream(ctx, upstream)
	if err != nil {
		return "", err
	}
	defer up.Close()
	if _, ancestor := up.Lineage.ForkOf(tl); !ancestor && up.Timeline != tl {
		return "", nil
	}
	if own, ok, err := pgdata.ReadLineage(m.Config().DataDir, tl); err == nil && ok && !pgdata.SameSwitches(own, up.Lineage.Before(tl)) {
		return fmt.Sprintf("timeline %d branched off at another position here than at %s", tl, upstream.Name), nil
	}
	control, err := m.Control(ctx)
	if err != nil {
		return "", err
	}
	return m.timelineCollision(ctx, control, tl, up, upstream)
}

// timelineCollisions checks the local timeline, and newer ones that were partly received and that the control file does
// not know yet.
func (m *Manager) timelineCollisions(ctx context.Context, local localPosition, up upstreamPosition,
	upstream events.Upstream) (string, error) {
	for _, tl := range append(slices.Sorted(maps.Keys(local.newerHistories)), local.timeline) {
		if why, err := m.timelineCollision(ctx, local.control, tl, up, upstream); why != "" || err != nil {
			return why, err
		}
	}
	return "", nil
}
