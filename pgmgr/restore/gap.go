package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// A restore_command cannot list an archive, so a gap is found by probing. After the segment at which a recovery ended,
// each of the next gapNear segments is requested. Then the distance doubles each time, up to gapFar.
const gapNear, gapFar = 16, 4096

// missedTarget is PostgreSQL's message.
const missedTarget = "recovery ended before configured recovery target was reached"

// stoppedShort explains why a recovery to the end of the archive missed some WAL, or returns "" if there is no sign of
// that. PostgreSQL treats the first missing segment as the end.
func (m *Restorer) stoppedShort(
	ctx context.Context, cfg pgmgr.Config, recovery map[string]string, o events.RestoreOptions, plan RestorePlan, log recoveryLog,
) (string, error) {
	h, end, command, err := m.recovered(ctx, cfg, recovery)
	if err != nil {
		return "", err
	}
	// A full segment usually ends within a record. The recovery then ends before the segment that it was missing.
	if missing, ok := m.KnownControl().SegmentStart(log.lastMissing); ok {
		end = max(end, missing)
	}
	// The member has been writing the segments from its checkpoint on, so the archive need not have had them.
	recent := plan.live && h.Floor(plan.own.of(m.KnownControl().SystemID).control.RedoLSN) <= end
	lacks := "the archive lacks segment " + h.Segment(end)
	var later string
	if !plan.endsWith(ctx, log.lastSegment, h.Segment(end+h.Size)) {
		later, err = m.laterSegment(ctx, cfg, command, h, end)
	}
	read, _ := m.KnownControl().SegmentStart(log.lastSegment)
	if last, ok := h.Start(plan.Backup.lastWAL); ok && h.Segment(last) == plan.Backup.lastWAL && read < last && end <= last && later == "" {
		return fmt.Sprintf("the recovery ended at %s, and the archive goes on to segment %s", end, plan.Backup.lastWAL), err
	}
	if log.lastSegment == h.Segment(end) || read > end {
		lacks = fmt.Sprintf("the archive lacks valid WAL from %s on, in segment %s", end, h.Segment(end))
	} else if err == nil && later != "" && recent {
		var since bool // both were archived after the recovery had ended
		if since, err = m.InArchive(ctx, cfg, command, h.Segment(end)); since {
			later = ""
		}
	}
	if err != nil || later != "" {
		return fmt.Sprintf("%s, and has the later %s", lacks, later), err
	}
	switch {
	case recent && h.Begins() <= end: // also if the timeline's first segment is not full yet
		return "", nil
	case len(h.Lineage) > 0 && h.Lineage[len(h.Lineage)-1].LSN > end:
		return fmt.Sprintf("%s, and its timeline %d begins later, at %s", lacks, h.Timeline, h.Lineage[len(h.Lineage)-1].LSN), nil
	case o.Timeline == "" && o.System == m.KnownControl().SystemID && h.Floor(o.End) > end:
		if plan.live {
			return fmt.Sprintf("%s, and this member has WAL up to %s", lacks, o.End), nil
		}
		return fmt.Sprintf("%s, and the old data has WAL up to %s", lacks, o.End), nil
	}
	return "", nil
}

// endsWith reports whether pgBackRest now names that segment as the archive's last, and it comes before next. That saves the
// probes, which take as long as restoring 100 MB.
func (p RestorePlan) endsWith(ctx context.Context, segment, next string) bool {
	b, is := AsBackRest(p.method)
	if !is || segment == "" || segment >= next {
		return false
	}
	s, err := b.info(ctx)
	return err == nil && len(s.Repo) == 1 && len(s.Archive) > 0 && s.Archive[len(s.Archive)-1].Max == segment
}

// findGap describes the WAL that a finished recovery was missing, or returns "" if there is no sign of a gap. from is
// where the recovery began. With a target the only possible gap is a missed fork. That is an error, because the data is
// not what the cluster had at the target.
func (m *Restorer) findGap(
	ctx context.Context, cfg pgmgr.Config, recovery map[string]string, o events.RestoreOptions, from events.LSN, plan RestorePlan,
	log recoveryLog,
) (string, error) {
	gap, err := m.missedFork(ctx, cfg, recovery, from)
	switch {
	case err == nil && gap != "" && o.By != "":
		return "", errors.New(gap)
	case err == nil && gap == "" && o.By == "":
		gap, err = m.stoppedShort(ctx, cfg, recovery, o, plan, log)
		gap = cmp.Or(gap, log.unreadable)
	}
	why, unknown := unread(cfg)
	switch err = errors.Join(err, unknown); {
	case err != nil:
		return "", fmt.Errorf("check for a gap in the archive: %w", err)
	case strings.HasSuffix(why, ".history"): // the new timeline's number may be taken, or the wrong one followed
		return "", errors.New(why)
	case o.By == "":
		return cmp.Or(why, gap), nil
	}
	return "", nil
}

// missedFork detects a recovery that passed a timeline's fork without that timeline's first segment. PostgreSQL then
// uses the old timeline's segment, and replays what a former primary wrote after it was replaced.
func (m *Restorer) missedFork(ctx context.Context, cfg pgmgr.Config, recovery map[string]string, from events.LSN) (string, error) {
	h, end, command, err := m.recovered(ctx, cfg, recovery)
	if err != nil {
		return "", err
	}
	for _, fork := range h.Lineage {
		if fork.LSN <= from || fork.LSN >= end {
			continue
		}
		name := h.Segment(fork.LSN)
		there, err := m.InArchive(ctx, cfg, command, name)
		if err != nil {
			return "", err
		}
		if !there && !disk.Exists(cfg.WALPath(name)) {
			return fmt.Sprintf("the archive lacks segment %s, so the recovery stayed on timeline %d after %s, where the cluster had left it", name,
				fork.Timeline, fork.LSN), nil
		}
	}
	return "", nil
}

// recovered is the history that a finished recovery was following, where it ended, and its restore_command.
func (m *Restorer) recovered(
	ctx context.Context, cfg pgmgr.Config, recovery map[string]string,
) (h pgdata.WALHistory, end events.LSN, command string, err error) {
	c, err := m.Control(ctx)
	version, unknown := m.ServerVersion(ctx)
	if err := errors.Join(err, unknown); err != nil {
		return h, 0, "", err
	}
	made, err := pgmgr.HistoryOf(cfg, c.Timeline(), c)
	if err != nil || len(made.Lineage) == 0 {
		return h, 0, "", errors.Join(errors.New("the recovery wrote no timeline history"), err)
	}
	// The last line has the timeline that recovery was heading for, whether it got there or not.
	last := made.Lineage[len(made.Lineage)-1]
	return pgdata.WALHistory{Timeline: last.Timeline, Lineage: pgmgr.Straightened(made.Lineage.Before(last.Timeline)), Size: made.Size},
		last.LSN, pgmgr.RestoreCommand(cfg, version, recovery), nil
}

// laterSegment returns a segment after that position that is in the archive, or "" if it finds none.
func (m *Restorer) laterSegment(ctx context.Context, cfg pgmgr.Config, command string, h pgdata.WALHistory, at events.LSN) (string, error) {
	for step := events.LSN(1); step <= gapFar; step += max(1, step/gapNear*gapNear) {
		name := h.Segment(at + step*h.Size)
		if there, err := m.InArchive(ctx, cfg, command, name); err != nil || there {
			return name, err
		}
	}
	return "", nil
}

// explainMissed adds the missing segment to the error of a recovery that did not reach its target. began is the control
// data of the backup.
func (m *Restorer) explainMissed(
	ctx context.Context, cfg pgmgr.Config, recovery map[string]string, began pgdata.Control, log recoveryLog, failure error,
) error {
	next := began.RedoLSN
	if start, ok := began.SegmentStart(log.lastSegment); ok {
		next = max(next, start+events.LSN(began.WALSegmentSize))
	}
	version, err := m.ServerVersion(ctx)
	if !log.missed || err != nil {
		return failure
	}
	if strings.Contains(failure.Error(), missedTarget) {
		failure = errors.New(missedTarget) // without the log of the shutdown
	}
	h, err := pgmgr.HistoryOf(cfg, headedFor(cfg, recovery["recovery_target_timeline"], began.Timeline()), began)
	if err != nil {
		return failure
	}
	h.Lineage = pgmgr.Straightened(h.Lineage)
	command := pgmgr.RestoreCommand(cfg, version, recovery)
	for disk.Exists(cfg.WALPath(h.Segment(next))) { // it came with the backup
		next += h.Size
	}
	if later, err := m.laterSegment(ctx, cfg, command, h, next); err == nil && later != "" {
		return fmt.Errorf("%w: the archive lacks segment %s, and has the later %s", failure, h.Segment(next), later)
	}
	if h.Begins() > next {
		return fmt.Errorf("%w: the archive lacks segment %s, and its timeline %d begins later", failure, h.Segment(next), h.Timeline)
	}
	return fmt.Errorf("%w: the WAL ends before segment %s, which the archive lacks. If the target is later than the last archived "+
		"commit, restore without a target, on timeline %d", failure, h.Segment(next), h.Timeline)
}

// headedFor returns the timeline that a recovery was heading for, according to the history files that it fetched.
func headedFor(c pgmgr.Config, target string, own events.Timeline) events.Timeline {
	if n := pgmgr.Atoi(target); n > 0 {
		return events.Timeline(n)
	}
	newer, _ := pgdata.NewerHistories(c.DataDir, own) // then none is known
	for tl, history := range newer {
		// PostgreSQL 12 starts a new timeline even after a recovery that missed its target. Ignore that timeline.
		if target != "current" && len(history) > 0 && !unreached.MatchString(history[len(history)-1].Reason) {
			own = max(own, tl)
		}
	}
	return own
}
