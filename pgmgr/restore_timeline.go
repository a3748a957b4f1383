package pgmgr

import (
	"context"
	"fmt"
	"os"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// A recovery follows the archive's latest timeline. If a test restore or an unintended promotion has archived one, that
// is not the cluster's history. The recovery then succeeds with the wrong data.

// liveTimeline selects the timeline of a primary or a streaming standby. Any other server may be behind the cluster.
const liveTimeline = `SELECT CASE WHEN pg_catalog.pg_is_in_recovery()
	THEN (SELECT pg_catalog.to_hex(received_tli) FROM pg_catalog.pg_stat_wal_receiver WHERE status = 'streaming')
	ELSE pg_catalog.left(pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_lsn()), 8) END`

// choosesTimeline reports whether the operator has named one, in the command or in the method.
func choosesTimeline(o events.RestoreOptions, method Method) bool {
	line, _ := asBackRest(method)
	named := orDefault(line.value("target-timeline"), method.RecoveryConf["recovery_target_timeline"])
	return o.Timeline != "" || named != "" && named != "latest"
}

// checkTimeline requires an explicit timeline if the archive has a later one than the cluster.
func (m *Manager) checkTimeline(ctx context.Context, f *events.Findings) {
	cfg := m.config()
	now, err := m.askIn(ctx, cfg.database(), liveTimeline)
	if err != nil || len(now) == 0 || now[0] == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, infoTimeout)
	defer cancel()
	own := pgdata.ParseTimelineHex(now[0])
	path, there := m.fetchArchived(ctx, cfg, pgdata.HistoryFile(own+1))
	if os.Remove(path) == nil && there {
		f.Refuse("the cluster is on timeline %[1]d, and the archive has a timeline %[2]d, perhaps from a test restore, which the recovery "+
			"would follow: "+
			"give --timeline %[1]d for the cluster's own history, or --timeline latest", own, own+1)
	}
}

// followedLaterTimeline returns a warning if the finished recovery replayed a later timeline than production's. It
// returns "" if it did not, or if that is unknown.
func (m *Manager) followedLaterTimeline(ctx context.Context, production *Manager) string {
	own, unknown := production.readControl(ctx)
	h, end, _, err := m.recovered(ctx, m.config(), nil)
	if unknown != nil || err != nil {
		return ""
	}
	replayed := pgdata.ParseTimelineHex(h.segment(end)[:8])
	if n := len(h.lineage); n > 0 && end <= h.lineage[n-1].LSN { // it ended before the fork, in the same segment
		replayed = min(replayed, h.lineage[n-1].Timeline)
	}
	if replayed <= own.Timeline() || exists(production.config().walPath(pgdata.HistoryFile(replayed))) {
		return ""
	}
	return fmt.Sprintf("the recovery has followed the archive's timeline %d, and this member is on timeline %[2]d: "+
		"give --timeline %[2]d for its history", replayed, own.Timeline())
}
