package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// localPosition is how far this host's history reaches.
type localPosition struct {
	control  pgdata.Control
	timeline events.Timeline
	// lsn is a position that the local WAL certainly reaches. There may be more WAL after it.
	lsn events.LSN
	// writable is true if the server runs or last ran as a primary, so it wrote the end of its WAL itself.
	writable bool
	running  bool
	// newerHistories are the history files in pg_wal of timelines newer than the local one.
	newerHistories map[events.Timeline]pgdata.Lineage
}

// upstreamPosition is the upstream's history.
type upstreamPosition struct {
	identity
	recovering bool
	lineage    pgdata.Lineage
}

// Judge checks whether this host has diverged from the upstream. It compares the timelines' ancestry, and does not rely
// on pg_rewind (S23). The server may be up or down. The check changes nothing and takes some tens of milliseconds.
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
	switch k, ok := m.marked(); {
	case k.foreign || k.unread != "": // nothing shows that this data is damaged (S45)
		return events.Divergence{}, asBroken("check for divergence", fmt.Errorf("the data directory was %s", k.describe()))
	case ok && k.Verb != verbRecover:
		return events.Divergence{Verdict: events.VerdictClone, Why: "the data directory was " + k.describe()}, nil
	}
	upstream, err := m.oneOf(ctx, upstream)
	if err != nil {
		return events.Divergence{}, err
	}
	d, local, up, err := m.compare(ctx, upstream)
	if err != nil || d.Verdict != "" {
		return d, err
	}
	if d.Why == "" {
		d.Verdict, d.Why, d.Gone = events.VerdictFollow, followWhy(d), m.walGone(ctx, local, up, upstream)
		return d, nil
	}
	return m.remedy(ctx, d, local, up, upstream)
}

// compare finds out why the histories differ, and where they fork. Why is empty if the local history is part of the
// upstream's. The verdict is left open, unless the upstream is a standby that cannot be compared with yet.
func (m *Manager) compare(ctx context.Context, upstream events.Upstream) (events.Divergence, localPosition, upstreamPosition, error) {
	const op = "check for divergence"
	local, err := m.localPosition(ctx)
	if err != nil {
		return events.Divergence{}, local, upstreamPosition{}, err
	}
	up, err := m.upstreamPosition(ctx, upstream)
	if err != nil {
		return events.Divergence{}, local, up, asUnavailable(op, err)
	}
	if local.control.SystemID != up.systemID {
		return events.Divergence{}, local, up, asBroken(op, fmt.Errorf("system identifier is %s here and %s at %s",
			local.control.SystemID, up.systemID, upstream.Name))
	}
	d := events.Divergence{LocalTimeline: local.timeline, LocalLSN: local.lsn, UpstreamTimeline: up.timeline}
	if upstream.Recovering && m.config().trails(up, local) {
		d.Verdict, d.Why = events.VerdictFollow,
			fmt.Sprintf("%s is a standby that has not yet received the WAL that this member has", upstream.Name)
		return d, local, up, nil
	}
	if up.recovering && !upstream.Recovering {
		d.Verdict, d.Why = events.VerdictWait, fmt.Sprintf("%s is still in recovery", upstream.Name)
		return d, local, up, nil
	}
	if fork, ok := up.lineage.ForkOf(local.timeline); ok {
		d.ForkLSN = fork
	}
	if d.Why, err = m.divergence(ctx, local, up, upstream); err != nil {
		return d, local, up, orUnavailable(op, err)
	}
	if d.Why != "" && d.ForkLSN == 0 {
		d.ForkLSN = m.config().forkPoint(local, up)
	}
	return d, local, up, nil
}

// forkPoint returns where the local history and the upstream's fork, according to the history files, when the local
// timeline is not an ancestor. The files say nothing about two primaries on one timeline. In that case it returns the
// end of the shorter history.
func (c Config) forkPoint(local localPosition, up upstreamPosition) events.LSN {
	own, _, err := pgdata.ReadLineage(c.DataDir, local.timeline)
	if err != nil {
		return min(local.lsn, up.lsn)
	}
	ours := append(slices.Clone(own), events.HistoryLine{Timeline: local.timeline, LSN: local.lsn})
	theirs := append(slices.Clone(up.lineage), events.HistoryLine{Timeline: up.timeline, LSN: up.lsn})
	for i := range min(len(ours), len(theirs)) {
		if ours[i].Timeline != theirs[i].Timeline || ours[i].LSN != theirs[i].LSN {
			return min(ours[i].LSN, theirs[i].LSN)
		}
	}
	return min(local.lsn, up.lsn)
}

func followWhy(d events.Divergence) string {
	if d.LocalTimeline == d.UpstreamTimeline {
		return fmt.Sprintf("both are on timeline %d", d.LocalTimeline)
	}
	return fmt.Sprintf("the local WAL on timeline %d doesn't go beyond %s, where the upstream's history left that timeline",
		d.LocalTimeline, d.ForkLSN)
}

// divergence returns why the histories differ, or "" if the local one is part of the upstream's.
func (m *Manager) divergence(ctx context.Context, local localPosition, up upstreamPosition, upstream events.Upstream) (string, error) {
	why := lineageConflict(m.config(), local, up)
	if why == "" {
		var err error
		if why, err = m.timelineCollisions(ctx, local, up, upstream); err != nil {
			return "", err
		}
	}
	if why == "" && local.timeline < up.timeline {
		fork, _ := up.lineage.ForkOf(local.timeline)
		beyond, err := m.reachesBeyond(ctx, local, fork)
		if err != nil {
			return "", err
		}
		if beyond != "" {
			why = fmt.Sprintf("%s's history left timeline %d at %s, and %s", upstream.Name, local.timeline, fork, beyond)
		}
	}
	if why == "" && local.timeline == up.timeline {
		if local.lsn > up.lsn {
			return fmt.Sprintf("this member has WAL up to %s on timeline %d, and %s only up to %s",
				local.lsn, local.timeline, upstream.Name, up.lsn), nil
		}
		if local.writable {
			return m.compareSameTimeline(ctx, local, upstream)
		}
	}
	return why, nil
}

// lineageConflict compares timelines. The local one must be the upstream's or one of its ancestors, and have the same
// history. No local history file may lead recovery elsewhere.
func lineageConflict(cfg Config, local localPosition, up upstreamPosition) string {
	t := local.timeline
	if t > up.timeline {
		return fmt.Sprintf("this member is on timeline %d, which the upstream on timeline %d doesn't have", t, up.timeline)
	}
	if _, ok := up.lineage.ForkOf(t); !ok && t < up.timeline {
		return fmt.Sprintf("timeline %d isn't an ancestor of the upstream's timeline %d", t, up.timeline)
	}
	if own, ok, err := pgdata.ReadLineage(cfg.DataDir, t); err == nil && ok && !pgdata.SameSwitches(own, up.lineage.Before(t)) {
		return fmt.Sprintf("timeline %d branched off at another position here than in the upstream's history", t)
	}
	for otherTimeline, l := range local.newerHistories {
		_, ancestor := up.lineage.ForkOf(otherTimeline)
		if otherTimeline > up.timeline || !ancestor && otherTimeline != up.timeline || !pgdata.SameSwitches(l, up.lineage.Before(otherTimeline)) {
			return fmt.Sprintf("the local %s belongs to a timeline that the upstream's history doesn't have", pgdata.HistoryFile(otherTimeline))
		}
	}
	return ""
}

// reachesBeyond describes the local WAL beyond the fork, or returns "" if there is none. The control file gives only a
// lower bound. The pg_wal of a standby or a crashed primary may hold more, which the next start would replay. A valid
// record at the fork proves that it does.
func (m *Manager) reachesBeyond(ctx context.Context, local localPosition, fork events.LSN) (string, error) {
	if local.lsn > fork {
		return fmt.Sprintf("this member is at %s", local.lsn), nil
	}
	r, err := m.walRecordAt(ctx, local.control, local.timeline, fork)
	if err == nil {
		return fmt.Sprintf("the local WAL goes on to %s", max(r.end, m.walEnd(ctx, local.control, fork))), nil
	}
	if !errors.Is(err, errNoRecord) {
		return "", err
	}
	if local.running || !local.writable || local.control.State != pgdata.StateShutDown {
		return "", nil
	}
	// A primary that shut down cleanly has all the WAL that any member received on its timeline. So the fork must be
	// exactly at its end.
	end, _, err := m.ShutdownLSN(ctx)
	if err != nil {
		return "", err
	}
	if end != fork {
		return fmt.Sprintf("the local timeline ended at %s", end), nil
	}
	return "", nil
}

// remedy chooses how to repair a divergence.
func (m *Manager) remedy(
	ctx context.Context, d events.Divergence, local localPosition, up upstreamPosition, upstream events.Upstream,
) (events.Divergence, error) {
	cfg := m.config()
	switch {
	case cfg.onlyUnreplayed(local, up):
		d.Verdict, d.Unreplayed, d.Why = events.VerdictRewind, true, d.Why+"; this delayed replica has replayed none of that"
		return d, nil
	case !cfg.UsePgRewind:
		d.Verdict, d.Why = events.VerdictClone, d.Why+"; pg_rewind isn't allowed (use_pg_rewind)"
		return d, nil
	case !local.control.CanRewind():
		d.Verdict, d.Why = events.VerdictClone, d.Why+"; pg_rewind needs wal_log_hints or data checksums"
		return d, nil
	}
	tl, err := m.upstreamCheckpoint(ctx, upstream)
	if err != nil {
		return d, asUnavailable("check for divergence", err)
	}
	if tl != up.timeline && (!up.recovering || upstream.Remote) { // a standby leader's replicas are rewound from the remote
		d.Verdict, d.Why = events.VerdictWait, d.Why+
			fmt.Sprintf("; %s hasn't had its first checkpoint on timeline %d", upstream.Name, up.timeline)
		return d, nil
	}
	d.Verdict = events.VerdictRewind
	return d, nil
}

// localPosition reads the local position from the server if it answers, and otherwise from the files.
func (m *Manager) localPosition(ctx context.Context) (localPosition, error) {
	const op = "find the local position"
	m.setOwnLabelAside()
	c, err := m.Control(ctx)
	if err != nil {
		return localPosition{}, err
	}
	p := localPosition{control: c, timeline: c.Timeline()}
	ks, err := m.pm.Status(ctx)
	if err != nil {
		return p, fromKeeper(op, err)
	}
	answered := false
	if ks.Alive {
		p.running = true
		answered = m.askPosition(ctx, &p) == nil
	}
	if !answered {
		p.fromControl(m.config())
	}
	p.newerHistories, err = pgdata.NewerHistories(m.config().DataDir, p.timeline)
	return p, asBroken(op, err)
}

// fromControl fills in what the control file says of a server that is down. A
// base backup or a finished rewind is followed like a standby, whatever state was
// copied with it.
func (p *localPosition) fromControl(cfg Config) {
	switch {
	case p.control.WasStandby() && p.control.MinRecoveryLSN > p.control.CheckpointLSN:
		p.lsn = p.control.MinRecoveryLSN
	case exists(cfg.dataPath(backupLabel)), p.control.WasStandby() && !p.control.StoppedInCrashRecovery():
		p.lsn = p.control.CheckpointLSN
	default:
		p.lsn, p.writable = p.control.CheckpointLSN, true
	}
}

// askPosition asks the running server.
func (m *Manager) askPosition(ctx context.Context, p *localPosition) error {
	cfg := m.config()
	return m.withLocal(ctx, "find the local position", func(conn *pgconn.PgConn) error {
		r, err := row(ctx, conn, `SELECT CASE WHEN NOT pg_catalog.pg_is_in_recovery() THEN pg_catalog.pg_current_wal_flush_lsn() END,
			CASE WHEN NOT pg_catalog.pg_is_in_recovery() THEN pg_catalog.substr(pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_flush_lsn()), 1, 8) END,
			GREATEST(pg_catalog.pg_last_wal_receive_lsn(), pg_catalog.pg_last_wal_replay_lsn(), '0/0'),
			COALESCE((SELECT received_tli FROM pg_catalog.pg_stat_get_wal_receiver() WHERE pid IS NOT NULL), 0)`)
		if err != nil {
			return fmt.Errorf("query the position: %w", err)
		}
		at := r[2]
		if p.writable = r[0] != ""; p.writable {
			at, p.timeline = r[0], max(p.timeline, pgdata.ParseTimelineHex(r[1]))
		} else {
			p.timeline = max(p.timeline, events.Timeline(atoi(r[3])))
			if id, err := m.identifyLocal(ctx, cfg); err == nil {
				p.timeline = max(p.timeline, id.timeline)
			}
		}
		p.lsn, err = events.ParseLSN(at)
		return err
	})
}

// upstreamPosition reads the upstream's identity and history over a replication
// connection, and whether it is in recovery.
func (m *Manager) upstreamPosition(ctx context.Context, upstream events.Upstream) (upstreamPosition, error) {
	var up upstreamPosition
	cfg := m.config()
	ctx, cancel := context.WithTimeout(ctx, cfg.stallTimeout())
	defer cancel()
	conn, err := cfg.upstreamSession(upstream, cfg.Replication, true).connect(ctx)
	if err != nil {
		return up, fmt.Errorf("connect to %s for replication: %w", upstream.Name, err)
	}
	defer hangUp(conn)
	if up.identity, err = identifySystem(ctx, conn); err != nil {
		return up, err
	}
	if up.timeline > 1 {
		r, err := replicationCommand(ctx, conn, "TIMELINE_HISTORY "+strconv.Itoa(int(up.timeline)))
		if err != nil {
			return up, err
		}
		if len(r) < 2 {
			return up, errors.New("TIMELINE_HISTORY: too few columns")
		}
		if up.lineage, err = pgdata.ParseHistory(string(r[1])); err != nil {
			return up, err
		}
	}
	// Since PostgreSQL 14 the server reports this at login. Older servers reveal it through transaction_read_only, which
	// this session never sets itself.
	status := conn.ParameterStatus("in_hot_standby")
	if status == "" {
		r, err := replicationCommand(ctx, conn, "SHOW transaction_read_only")
		if err != nil {
			return up, err
		}
		status = string(r[0])
	}
	up.recovering = status == "on"
	return up, nil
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
		return 0, 0, asUnavailable(op, err)
	case up.recovering:
		return 0, 0, asUnavailable(op, fmt.Errorf("%s is in recovery", of.Name))
	case up.systemID != control.SystemID:
		return 0, 0, asBroken(op, fmt.Errorf("%s belongs to cluster %s, and this member to %s", of.Name, up.systemID, control.SystemID))
	}
	return up.lsn, up.timeline, nil
}

// upstreamCheckpoint is the timeline of the upstream's last checkpoint.
func (m *Manager) upstreamCheckpoint(ctx context.Context, upstream events.Upstream) (events.Timeline, error) {
	cfg := m.config()
	ctx, cancel := context.WithTimeout(ctx, cfg.stallTimeout())
	defer cancel()
	conn, err := cfg.upstreamSession(upstream, cfg.rewindCredentials(), false).connect(ctx)
	if err != nil {
		return 0, fmt.Errorf("connect to %s: %w", upstream.Name, err)
	}
	defer hangUp(conn)
	r, err := row(ctx, conn, "SELECT timeline_id FROM pg_catalog.pg_control_checkpoint()")
	if err != nil {
		return 0, fmt.Errorf("ask %s for its checkpoint: %w", upstream.Name, err)
	}
	return events.Timeline(atoi(r[0])), nil
}
