package restore

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// farFromTarget is how long before a target time the last replayed commit may be without a warning.
const farFromTarget = time.Minute

// recoveryResult describes a finished recovery.
type recoveryResult struct {
	course course
	// text says where it ended, and gap which WAL was missing.
	text, gap string
	// recent is the time of the last replayed commit, or of the backup if there was none.
	recent time.Time
}

// recoverBackup replays WAL up to the target. settings override the server's.
func (m *Restorer) recoverBackup(
	ctx context.Context, cfg pgmgr.Config, plan RestorePlan, recovery map[string]string, o events.RestoreOptions,
	g *pgmgr.Gauge, settings ...string,
) (r recoveryResult, err error) {
	began, _, taken, err := m.checkpointOf(ctx, cfg.DataDir)
	if err == nil {
		err = plan.mustBeBackup(began.SystemID, o)
	}
	if err != nil {
		return r, err
	}
	// PostgreSQL would stop at the first commit, and report success.
	if o.By == "time" && (taken.IsZero() || taken.After(parseLogTime(o.Target))) {
		return r, fmt.Errorf("the backup was taken at %s, which is after the target: have the method restore an older one (--arg)",
			LogTime(taken))
	}
	if r.course, err = m.courseFrom(ctx, cfg, plan, recovery, o, began, taken); err != nil {
		return r, err
	}
	recovery["recovery_target_timeline"] = r.course.setting(began.Timeline())
	aim(recovery, o)
	logged := disk.Size(cfg.LogFile())
	g.Follow(m.replayed(ctx, o))
	settings = append(settings, "log_min_messages=warning") // the log is read below
	r.text, err = m.replay(ctx, cfg, recovery, settings)
	// A timeline that the cluster has left gets no more commits. If it has none after the target, its end is the target.
	pastEnd := err != nil && r.course.ended != nil && r.course.ended.end != 0 && readRecoveryLog(cfg, logged, err).missed
	if pastEnd {
		r.text, err = m.replayToEnd(ctx, cfg, recovery, settings)
	}
	log := readRecoveryLog(cfg, logged, err)
	if err != nil {
		if why, _ := unread(cfg); why != "" { // the recovery's own error stands otherwise
			return r, fmt.Errorf("recover the backup: %s", why)
		}
		err = m.explainMissed(ctx, cfg, recovery, began, log, err)
		if log.missed && r.course.elsewhere != "" {
			err = fmt.Errorf("%w; %s", err, r.course.elsewhere)
		}
		return r, fmt.Errorf("recover the backup: %w", err)
	}
	if r.gap, err = m.findGap(ctx, cfg, recovery, o, began.CheckpointLSN, plan, log); err == nil && pastEnd {
		err = m.reachedEnd(ctx, cfg, recovery, *r.course.ended)
	}
	r.describe(o, taken, log.lastCommit)
	return r, err
}

// courseFrom returns the plan's course. If the backup was not known beforehand, it chooses the course now.
func (m *Restorer) courseFrom(
	ctx context.Context, cfg pgmgr.Config, plan RestorePlan, recovery map[string]string, o events.RestoreOptions,
	backup pgdata.Control, taken time.Time,
) (course, error) {
	if plan.course != nil {
		return *plan.course, nil
	}
	version, failed := m.ServerVersion(ctx)
	const copied = "pg_wal/RECOVERYHISTORY.read"
	fetch := cmp.Or(pgmgr.RestoreCommand(cfg, version, recovery), "false")
	command := "(" + fetch + "\n) && cp %p " + copied
	c, err := chronology{
		own: plan.own.of(backup.SystemID), backups: []sighting{{backup.Timeline(), taken}}, oldest: taken,
		archived: func(tl events.Timeline) (pgdata.Lineage, bool) {
			there, err := m.InArchive(ctx, cfg, command, pgdata.HistoryFile(tl))
			failed = errors.Join(failed, err)
			return takeHistory(cfg.DataPath(copied), there)
		},
		rival: func(c course) rival {
			return probeRival(c, backup, func(segment string) bool {
				there, err := m.InArchive(ctx, cfg, cmp.Or(plan.unfiltered, fetch), segment)
				failed = errors.Join(failed, err)
				return there
			})
		},
	}.choose(o, namedTimeline(o, recovery["recovery_target_timeline"]))
	if err = errors.Join(failed, err); err == nil && !c.includes(backup.Timeline(), backup.CheckpointLSN) {
		err = fmt.Errorf("the backup of %s is on timeline %d, and not in the history of %s: have the method restore another one (--arg)",
			LogTime(taken), backup.Timeline(), c)
	}
	return c, err
}

// takeHistory reads and removes a history file, if it was fetched.
func takeHistory(path string, fetched bool) (pgdata.Lineage, bool) {
	if !fetched {
		return nil, false
	}
	b, unread := os.ReadFile(path)
	l, err := pgdata.ParseHistory(string(b))
	return l, errors.Join(unread, err, os.Remove(path)) == nil
}

// aim replaces a configured recovery target with the operator's.
func aim(recovery map[string]string, o events.RestoreOptions) {
	for _, name := range pgconf.RecoveryTargets() {
		delete(recovery, name)
	}
	recovery["recovery_target_inclusive"] = "on"
	if slices.Contains(o.Args, "--target-exclusive") { // pgBackRest's option, and part of the operator's target
		recovery["recovery_target_inclusive"] = "off"
	}
	switch o.By {
	case "":
	case events.BeforeXID:
		recovery["recovery_target_xid"], recovery["recovery_target_inclusive"] = o.Target, "off"
	default:
		recovery["recovery_target_"+o.By] = o.Target
	}
}

// unreached matches how PostgreSQL 12 describes a target that it did not find. That version does not fail in this case.
var unreached = regexp.MustCompile(`^(before (transaction 0$|LSN 0/0$|2000-01-01|1999-12-31)|at restore point ""$)`)

// replay runs the recovery, and describes where it ended.
func (m *Restorer) replay(ctx context.Context, cfg pgmgr.Config, recovery map[string]string, settings []string) (string, error) {
	if err := m.Settle(ctx, cfg, recovery, settings...); err != nil {
		return "", err
	}
	text, reached, err := m.recoveryEnd(ctx, cfg)
	if err == nil && !reached {
		err = errors.New(missedTarget)
	}
	return text, err
}

// replayToEnd finishes a recovery that has missed its target time.
func (m *Restorer) replayToEnd(ctx context.Context, cfg pgmgr.Config, recovery map[string]string, settings []string) (string, error) {
	if !disk.Exists(cfg.DataPath(pgmgr.RecoverySignal)) { // PostgreSQL 12 has finished it
		text, _, err := m.recoveryEnd(ctx, cfg)
		return text, err
	}
	m.ForgetControl()
	return m.replay(ctx, cfg, recovery, append(settings, "recovery_target_time="))
}

// reachedEnd fails unless the finished recovery has replayed all of a timeline that the cluster has left.
func (m *Restorer) reachedEnd(ctx context.Context, cfg pgmgr.Config, recovery map[string]string, d departure) error {
	h, end, _, err := m.recovered(ctx, cfg, recovery)
	if err == nil && end < h.Floor(d.end) {
		err = fmt.Errorf("%s: the archive lacks segment %s, and timeline %d went on to %s", missedTarget, h.Segment(end), d.left, d.end)
	}
	return err
}

// recoveryEnd describes where the new timeline began, according to its history file.
func (m *Restorer) recoveryEnd(ctx context.Context, cfg pgmgr.Config) (text string, reached bool, err error) {
	control, err := m.Control(ctx)
	if err != nil {
		return "", false, err
	}
	l, _, err := pgdata.ReadLineage(cfg.DataDir, control.Timeline())
	if len(l) == 0 {
		return "", false, errors.Join(errors.New("the recovery wrote no timeline history"), err)
	}
	last := l[len(l)-1]
	if reached = !unreached.MatchString(last.Reason); !reached || last.Reason == "no recovery target specified" {
		last.Reason = "the end of the archive"
	}
	return fmt.Sprintf("recovery ended at %s of timeline %d (%s); timeline %d begins there",
		last.LSN, last.Timeline, last.Reason, control.Timeline()), reached, nil
}

// describe adds how recent the data is, and the warnings. taken is the time of the backup.
func (r *recoveryResult) describe(o events.RestoreOptions, taken, lastCommit time.Time) {
	r.recent = lastCommit
	if lastCommit.IsZero() {
		r.recent = taken
		r.text += "; no commit was replayed after the backup of " + LogTime(taken)
	} else {
		r.text += "; the last replayed commit was at " + LogTime(lastCommit)
	}
	if early := parseLogTime(o.Target).Sub(r.recent); o.By == "time" && early > farFromTarget {
		r.warn(fmt.Sprintf("the restored data ends %s before the target; unless the cluster was idle or down "+
			"for that long, it is not what the cluster held at the target", early.Round(time.Second)))
	}
	if r.course.doubt != "" {
		r.warn(r.course.doubt)
	}
}

func (r *recoveryResult) warn(text string) {
	if strings.Contains(r.text, events.ResultWarning) {
		r.text += "; " + text
	} else {
		r.text += events.ResultWarning + text
	}
}

// recoveryLog is what the server has logged about a recovery.
type recoveryLog struct {
	// missed is set if the WAL ended before the target.
	missed bool
	// lastSegment is the latest that came from the archive. lastMissing is the latest that did not, in a side restore.
	lastSegment, lastMissing string
	lastCommit               time.Time
	// unreadable is a tool's complaint about a segment after lastSegment. Its exit code may be the same as for a missing one.
	unreadable string
}

var (
	restoredSegment = regexp.MustCompile(`restored log file "([0-9A-F]{24})"`)
	missingSegment  = regexp.MustCompile(notFetched + ` ([0-9A-F]{24})`)
	unreadableFile  = regexp.MustCompile(`([0-9A-F]{24})[^:]*: (Permission denied|Input/output error|Stale file handle)`)
	lastTransaction = regexp.MustCompile(`last completed transaction was at log time (.*)`)
)

// readRecoveryLog reads the server's log from offset on. failure is the recovery's error, or nil.
func readRecoveryLog(c pgmgr.Config, offset int64, failure error) (l recoveryLog) {
	l.missed = failure != nil && strings.Contains(failure.Error(), missedTarget)
	log, err := os.Open(c.LogFile())
	if err != nil {
		return l
	}
	defer func() { _ = log.Close() }()
	var complaint []string
	for lines := bufio.NewScanner(io.NewSectionReader(log, offset, math.MaxInt64-offset)); lines.Scan(); {
		line := lines.Text()
		l.missed = l.missed || strings.Contains(line, missedTarget) || strings.Contains(line, "WAL ends before")
		l.lastSegment, l.lastMissing = furthest(l.lastSegment, restoredSegment, line), furthest(l.lastMissing, missingSegment, line)
		if found := lastTransaction.FindStringSubmatch(line); found != nil {
			l.lastCommit = parseLogTime(found[1])
		}
		if found := unreadableFile.FindStringSubmatch(line); found != nil && (complaint == nil || found[1][8:] >= complaint[1][8:]) {
			complaint = found
		}
	}
	if complaint != nil && (l.lastSegment == "" || complaint[1][8:] > l.lastSegment[8:]) {
		l.unreadable = fmt.Sprintf("the archive's segment %s can't be read: %s", complaint[1], complaint[2])
	}
	return l
}

// furthest returns the segment that a line of the log names, if its position is after that of last. Otherwise it returns last.
func furthest(last string, pattern *regexp.Regexp, line string) string {
	if found := pattern.FindStringSubmatch(line); found != nil && (last == "" || found[1][8:] > last[8:]) {
		return found[1]
	}
	return last
}
