package pgmgr

import (
	"context"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// The archive can get a foreign timeline, one that is not the cluster's: from a restored backup that archives into the
// cluster's repository, or from a standby that was promoted by hand. A starting standby with a restore_command takes
// that timeline for the latest. If its last restartpoint is before the fork, it replays it instead of the cluster's
// WAL. Otherwise it refuses to start. The agent cannot clean the archive, so it pins such a standby to the cluster's
// timeline. The next failover creates a higher timeline, which ends the problem. This file gathers the facts, and
// package choice decides.

// archiveProbeTimeout limits the request to the archive.
const archiveProbeTimeout = 5 * time.Second

// pinnedSQL selects whether the running server was started pinned. It then needs a restart to follow another timeline.
const pinnedSQL = `(SELECT source = 'command line' FROM pg_catalog.pg_settings WHERE name = 'recovery_target_timeline')`

// PinBeforeStart returns the timeline that the rules pin the standby to, or 0.
func (m *Manager) PinBeforeStart(ctx context.Context, o StartOptions) events.Timeline {
	if !o.Standby || m.Config().StandbyRestoreCommand() == "" {
		return 0
	}
	f := m.knownTimelines(ctx, o)
	switch {
	case f.Cluster == 0 && m.Config().Standby != nil:
		return m.pinWithoutUpstream(ctx)
	case f.Cluster == 0:
		return 0
	}
	for last := max(f.Cluster, f.Local); ; last = f.Upstream {
		m.probeArchive(ctx, last, &f)
		if f.Archived || f.TimedOut {
			f.Upstream = max(f.Upstream, m.upstreamTimeline(ctx, o.Upstream))
		}
		if f.Upstream <= last {
			break
		}
	}
	if f.TimedOut && m.Guard.shunTimelines(m.Config()) {
		return 0
	}
	pin := choosePin(ctx, f)
	if pin != 0 && f.TimedOut {
		m.Log.Warn("restore_command does not say whether the archive has a later timeline than the cluster",
			"starting_on_timeline", uint32(pin))
	} else if pin != 0 {
		m.warnForeignTimeline(pin+1, pin)
	}
	return pin
}

// knownTimelines returns the facts that need no archive. A standby cluster has no timelines of its own, and only the upstream
// knows the last one. Its segments prove nothing either: they may be those of a timeline from before a rewind.
func (m *Manager) knownTimelines(ctx context.Context, o StartOptions) events.PinFacts {
	cfg := m.Config()
	f := events.PinFacts{Cluster: o.Timeline, Position: o.Position, Follows: o.Upstream != nil}
	if cfg.Standby != nil {
		control, _ := m.Control(ctx) // the start reports what is wrong
		f.Cluster, f.Local = 0, control.Timeline()
		if cfg.Standby.Remote.Host != "" { // else the upstream knows only the archive too
			f.Cluster = m.upstreamTimeline(ctx, o.Upstream)
		}
		return f
	}
	files, _ := os.ReadDir(cfg.DataPath("pg_wal")) // PostgreSQL reports an unreadable directory itself
	for _, file := range files {
		if len(file.Name()) != 24 {
			continue
		}
		// A promotion that is interrupted can leave the first segment of a timeline that has no history, and never began.
		if tl := pgdata.ParseTimelineHex(file.Name()[:8]); tl > f.Local && lastWithHistory(cfg, tl) == tl {
			f.Local = tl
		}
	}
	return f
}

// lastWithHistory returns the last timeline up to tl that PostgreSQL can be pinned to without the archive.
func lastWithHistory(c Config, tl events.Timeline) events.Timeline {
	for tl > 1 && (!disk.Exists(c.WALPath(pgdata.HistoryFile(tl))) || isReserved(c, tl)) {
		tl--
	}
	return tl
}

// pinWithoutUpstream keeps a member of a standby cluster from an archived timeline that its data can't follow. PostgreSQL
// does not always refuse that one: it may wait for ever for its checkpoint, under that timeline's name.
func (m *Manager) pinWithoutUpstream(ctx context.Context) events.Timeline {
	probe, cancel := context.WithTimeout(ctx, archiveProbeTimeout)
	defer cancel()
	control := m.KnownControl()
	f := events.PinFacts{Local: control.Timeline()}
	for tl := f.Local + 1; ; tl++ {
		switch lineage, there := m.archivedLineage(probe, tl); {
		case !there || len(lineage) == 0:
			pin := choosePin(ctx, f)
			if pin != 0 {
				m.warnForeignTimeline(f.Refused, pin)
			}
			return pin
		case canFollow(control, lineage):
			f.Local, f.Refused = tl, 0
		default:
			f.Refused = tl
		}
	}
}

// canFollow reports whether a timeline's history has all WAL that the data has replayed.
func canFollow(c pgdata.Control, l pgdata.Lineage) bool {
	fork, descends := l.ForkOf(c.Timeline())
	return descends && fork > c.CheckpointLSN && fork >= c.MinRecoveryLSN
}

// fetchAsStandby runs the standby's restore_command for a file, and reports whether that has delivered it. The caller removes path.
func (m *Manager) fetchAsStandby(ctx context.Context, name string) (path string, there bool) {
	cfg := m.Config()
	return m.FetchWith(ctx, cfg, cfg.StandbyRestoreCommand(), name)
}

// archivedLineage reads a history file with the standby's restore_command. One that can't be parsed is empty.
func (m *Manager) archivedLineage(ctx context.Context, tl events.Timeline) (l pgdata.Lineage, there bool) {
	path, there := m.fetchAsStandby(ctx, pgdata.HistoryFile(tl))
	defer func() { _ = os.Remove(path) }()
	history, _ := os.ReadFile(path)
	l, _ = pgdata.ParseHistory(string(history))
	return l, there
}

// probeArchive records what the archive says about the timeline after last.
func (m *Manager) probeArchive(ctx context.Context, last events.Timeline, f *events.PinFacts) {
	if f.TimedOut = f.TimedOut || m.Guard.GaveUp(); f.TimedOut {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, archiveProbeTimeout)
	defer cancel()
	lineage, there := m.archivedLineage(ctx, last+1)
	f.Archived, f.TimedOut, f.Fork = there, ctx.Err() != nil, nil
	if fork, found := lineage.ForkOf(last); found {
		f.Fork = &fork
	}
}

// upstreamTimeline returns 0 if there is no upstream, or if it does not answer.
func (m *Manager) upstreamTimeline(ctx context.Context, upstream *events.Upstream) events.Timeline {
	if upstream == nil {
		return 0
	}
	if one, err := m.oneOf(ctx, *upstream); err == nil {
		if up, err := m.identifyUpstream(ctx, m.Config(), one); err == nil {
			return up.Timeline
		}
	}
	return 0
}

func (m *Manager) warnForeignTimeline(otherTimeline, pin events.Timeline) {
	m.Log.Warn("the archive has a timeline that is not the cluster's, and a restore would follow it; move its files out of the archive",
		"file", pgdata.HistoryFile(otherTimeline), "starting_on_timeline", uint32(pin))
}

// refusedTimeline returns the latest timeline if it forked before the position that this data has reached, or else 0.
// PostgreSQL leaves its history file in pg_wal when it refuses to start. Its message may be translated, or in another log.
func (m *Manager) refusedTimeline() events.Timeline {
	control := m.KnownControl()
	newer, err := pgdata.NewerHistories(m.Config().DataDir, control.Timeline())
	if err != nil || len(newer) == 0 {
		return 0
	}
	latest := slices.Max(slices.Collect(maps.Keys(newer)))
	if canFollow(control, newer[latest]) {
		return 0
	}
	return latest
}

// timelineToPin returns the timeline to pin the standby to after a failed start, or 0 if pinning does not help.
func (m *Manager) timelineToPin(ctx context.Context, o StartOptions) events.Timeline {
	refused := m.refusedTimeline()
	if refused == 0 || !o.Standby || !m.PollsSlowly() {
		return 0
	}
	f := events.PinFacts{
		Refused: refused, Local: m.KnownControl().Timeline(),
		Follows: o.Upstream != nil, Upstream: m.upstreamTimeline(ctx, o.Upstream),
	}
	if m.Config().Standby != nil && f.Upstream == 0 {
		f.Follows = false // it has to serve reads, and may have to be promoted, while the remote is down
	}
	pin := choosePin(ctx, f)
	if pin != 0 {
		m.warnForeignTimeline(f.Refused, pin)
	}
	return pin
}
