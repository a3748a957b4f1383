package server

import (
	"context"
	"os"
	"regexp"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/spec"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// The archive can get a foreign timeline, one that is not the cluster's: from a restored backup that archives into the
// cluster's repository, or from a standby that was promoted by hand. A starting standby with a restore_command takes
// that timeline for the latest. If its last restartpoint is before the fork, it replays it instead of the cluster's
// WAL. Otherwise it refuses to start. The agent cannot clean the archive, so it pins such a standby to the cluster's
// timeline. The next failover creates a higher timeline, which ends the problem.

// archiveProbeTimeout limits the request to the archive. Without an answer the standby is pinned, which at worst costs
// a restart.
const archiveProbeTimeout = 5 * time.Second

var notAChild = regexp.MustCompile(
	`requested timeline (\d+) (is not a child of this server's history|does not contain minimum recovery point)`)

// pinnedSQL selects whether the running server was started pinned. It then needs a restart to follow another timeline.
const pinnedSQL = `(SELECT source = 'command line' FROM pg_catalog.pg_settings WHERE name = 'recovery_target_timeline')`

// PinBeforeStart returns the timeline to pin the standby to if the archive has a later one than the cluster, and 0
// otherwise.
func (m *Manager) PinBeforeStart(ctx context.Context, o StartOptions) events.Timeline {
	cfg, pin := m.Config(), o.Timeline
	command := cfg.StandbyRestoreCommand()
	if !o.Standby || pin == 0 || command == "" || cfg.Standby != nil {
		return 0
	}
	files, _ := os.ReadDir(cfg.DataPath("pg_wal")) // PostgreSQL reports an unreadable directory itself
	for _, f := range files {
		if len(f.Name()) == 24 { // local WAL may hold acknowledged commits, whatever the DCS says
			pin = max(pin, pgdata.ParseTimelineHex(f.Name()[:8]))
		}
	}
	within, cancel := context.WithTimeout(ctx, archiveProbeTimeout)
	defer cancel()
	path, there := m.Archive.FetchArchived(within, cfg, pgdata.HistoryFile(pin+1))
	defer func() { _ = os.Remove(path) }()
	if !there && within.Err() == nil {
		return 0
	}
	if history, _ := os.ReadFile(path); o.Upstream == nil && continues(history, pin, o.Position) {
		return 0
	}
	if o.Upstream != nil {
		if up, err := m.IdentifyUpstream(ctx, cfg, *o.Upstream); err == nil && up.Timeline > pin {
			o.Timeline = up.Timeline // it is the cluster's after all
			return m.PinBeforeStart(ctx, o)
		}
	}
	if within.Err() != nil {
		m.Log.Warn("restore_command does not say whether the archive has a later timeline than the cluster",
			"starting_on_timeline", uint32(pin))
	} else {
		m.warnForeignTimeline(pin+1, pin)
	}
	return pin
}

// continues reports whether a history leaves the timeline no earlier than that position. Such a history discards no
// known WAL, and may be the cluster's after all: a DCS that was recovered from a member that had been down does not
// know of later failovers.
func continues(history []byte, tl events.Timeline, from events.LSN) bool {
	l, _ := pgdata.ParseHistory(string(history)) // one that can't be read has no fork
	fork, found := l.ForkOf(tl)
	return found && fork >= from
}

func (m *Manager) warnForeignTimeline(otherTimeline, pin events.Timeline) {
	m.Log.Warn("the archive has a timeline that is not the cluster's, and a restore would follow it; move its files out of the archive",
		"file", pgdata.HistoryFile(otherTimeline), "starting_on_timeline", uint32(pin))
}

// timelineToPin returns the timeline to pin the standby to after a start that failed with this error, or 0 if pinning
// does not help.
func (m *Manager) timelineToPin(ctx context.Context, o StartOptions, failure error) events.Timeline {
	found := notAChild.FindStringSubmatch(failure.Error())
	if found == nil || !o.Standby || !m.PollsSlowly() {
		return 0
	}
	otherTimeline, pin := events.Timeline(spec.Atoi(found[1])), m.KnownControl().Timeline()
	if o.Upstream != nil {
		up, err := m.IdentifyUpstream(ctx, m.Config(), *o.Upstream)
		if err != nil {
			return 0
		}
		pin = up.Timeline
	}
	if pin >= otherTimeline {
		return 0 // it is the cluster's, and this member has diverged from it
	}
	m.warnForeignTimeline(otherTimeline, pin)
	return pin
}
