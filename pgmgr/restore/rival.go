package restore

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// A copy of the cluster that writes to its archive begins a later timeline, which looks like a failover. What tells them apart is
// that the cluster has gone on. Without the cluster's own data, nothing shows which of the two is the copy.

// rival is a timeline that has gone on beside a course. The zero value means none.
type rival struct {
	timeline events.Timeline
	// last is when its latest segment was archived, if that is known. ours is the same for the course.
	last, ours time.Time
}

var errTwoHistories = errors.New("the archive has two histories")

func (r rival) beside(c course) error {
	until := func(last time.Time) string {
		if last.IsZero() {
			return ""
		}
		return " until " + LogTime(last)
	}
	return fmt.Errorf("%[5]w: timeline %[1]d has gone on%[2]s, and timeline %[3]d%[4]s. One of them is from a "+
		"copy, such as a test restore, or from a former primary: give --timeline %[1]d or --timeline %[3]d",
		r.timeline, until(r.last), c.timeline, cmp.Or(until(r.ours), " too"), errTwoHistories)
}

// rival finds segments that are no part of the course. It excuses those that a recorded restore has abandoned, and those that
// were there before a failover left them behind. begun has the times at which the history files were archived.
func (w archivedWAL) rival(c course, size events.LSN, begun map[events.Timeline]time.Time) (r rival) {
	h := pgdata.WALHistory{Timeline: c.timeline, Lineage: pgmgr.Straightened(c.lineage), Size: size}
	d, restored := lastDeparture(c.timeline, c.lineage)
	for key, seconds := range w {
		name, at := string(key[:]), time.Unix(seconds, 0)
		tl := pgdata.ParseTimelineHex(name[:8])
		start, _ := h.Start(name) // the listing has only segments
		if tl == c.timeline && at.After(r.ours) {
			r.ours = at
		}
		if fork, ancestor := h.Lineage.ForkOf(tl); tl == c.timeline || ancestor && start < fork || tl == d.left && start < d.end {
			continue
		}
		next := c.timeline
		if i := slices.IndexFunc(h.Lineage, func(l events.HistoryLine) bool { return l.Timeline > tl }); i >= 0 {
			next = h.Lineage[i].Timeline
		}
		left := begun[next]
		if restored && tl < d.entered {
			left = d.at.Truncate(time.Second)
		}
		if !at.Before(left) && (at.After(r.last) || at.Equal(r.last) && tl > r.timeline) {
			r.timeline, r.last = tl, at
		}
	}
	return r
}

// begun returns when each history file in the archives of some backups was archived.
func (b backRestLine) begun(ctx context.Context, all []backup) (map[events.Timeline]time.Time, error) {
	begun, found := map[events.Timeline]time.Time{}, false
	for repo, dir := range b.archives(all) {
		var files map[string]struct{ Time int64 }
		out, err := repo.ask(ctx, "repo-ls", "--output=json", dir)
		if err == nil {
			err = json.Unmarshal(out, &files)
		}
		if err != nil {
			return nil, err
		}
		for name, file := range files {
			found = found || name != "."
			if pgdata.IsHistory(name) {
				begun[pgdata.ParseTimelineHex(name[:8])] = time.Unix(file.Time, 0)
			}
		}
	}
	if !found { // as when a share is away
		return nil, fmt.Errorf("the archive of backup %s is empty", all[0].Label)
	}
	return begun, nil
}

// rival lists the whole archive.
func (b backRestLine) rival(ctx context.Context, all []backup, c course) (rival, error) {
	wal, err := b.listWAL(ctx, all)
	if err == nil && len(wal) == 0 { // as when a share is away
		err = fmt.Errorf("the archive of backup %s is empty", all[0].Label)
	}
	if err != nil {
		return rival{}, err
	}
	begun, err := b.begun(ctx, all)
	if !wal.copied(all[0]).IsZero() { // then the times excuse nothing
		begun = nil
	}
	return wal.rival(c, segmentSize(all), begun), err
}

// copied returns when the repository was copied, if that has given a backup's WAL a new time. A backup ends after its WAL is archived.
func (w archivedWAL) copied(k backup) time.Time {
	var stop [24]byte
	copy(stop[:], k.Archive.Stop)
	if w[stop] > k.Timestamp.Stop+600 {
		return time.Unix(w[stop], 0)
	}
	return time.Time{}
}

// segmentSize finds the size by which the backups' ends are in their last segments. It prefers the default.
func segmentSize(all []backup) events.LSN {
	const usual = 16 << 20
	for _, size := range []int{usual, 1 << 20, 2 << 20, 4 << 20, 8 << 20, 32 << 20, 64 << 20, 128 << 20, 256 << 20, 512 << 20, 1 << 30} {
		if !slices.ContainsFunc(all, func(k backup) bool {
			return k.stop() != 0 && k.Archive.Stop != pgdata.Control{WALSegmentSize: size}.WALFile(k.timeline(), k.stop()-1)
		}) {
			return events.LSN(size)
		}
	}
	return usual
}

// probeRival is for an archive that can't be listed. It asks whether one of the last timelines of the course goes on after it was left.
func probeRival(c course, control pgdata.Control, has func(segment string) bool) rival {
	d, _ := lastDeparture(c.timeline, c.lineage)
	lineage := pgmgr.Straightened(c.lineage)
	for _, fork := range slices.Backward(lineage[max(0, len(lineage)-gapNear):]) {
		if !d.at.IsZero() && fork.Timeline < d.entered {
			if fork.Timeline != d.left || d.end == 0 && d.aimed { // abandoned on purpose, and nothing says how far it went
				continue
			}
			fork.LSN = max(fork.LSN, d.end)
		}
		if has(control.WALFile(fork.Timeline, fork.LSN+events.LSN(control.WALSegmentSize)-1)) {
			return rival{timeline: fork.Timeline}
		}
	}
	return rival{}
}

// readArchived returns a file of the cluster's archive, or nil if the archive says that it has none.
func (m *Restorer) readArchived(ctx context.Context, name string) ([]byte, error) {
	cfg := m.Config()
	if err := m.MustLack(ctx, cfg, pgmgr.OwnRestoreCommand(cfg), name); !errors.Is(err, pgmgr.ErrPresent) {
		return nil, err
	}
	path, delivered := m.FetchArchived(ctx, cfg, name)
	defer func() { _ = os.Remove(path) }()
	if !delivered {
		return nil, fmt.Errorf("ask the archive for %s: restore_command has failed", name)
	}
	return os.ReadFile(path)
}

// ForeignTimeline returns the timeline after the running primary's if the archive has it, and otherwise 0. Without an answer, the
// last result stands. When it finds one, it has the primary archive a whole segment, so that a restore sees both histories go on
// even if the cluster is idle.
func (m *Restorer) ForeignTimeline(ctx context.Context) events.Timeline {
	ctx, cancel := context.WithTimeout(ctx, infoTimeout)
	defer cancel()
	db := m.Config().AgentDatabase()
	wal, err := m.AskIn(ctx, db, "SELECT pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_lsn()) "+
		"WHERE NOT pg_catalog.pg_is_in_recovery() AND pg_catalog.current_setting('archive_mode') <> 'off'")
	if err != nil {
		return events.Timeline(m.foreign.Load())
	}
	var next events.Timeline
	if len(wal) > 0 {
		next = pgdata.ParseTimelineHex(wal[0][:8]) + 1
		history, err := m.readArchived(ctx, pgdata.HistoryFile(next))
		if l, _ := pgdata.ParseHistory(string(history)); len(l) == 0 && (err == nil || m.foreign.Load() != uint32(next)) {
			next = 0
		}
	}
	m.foreign.Store(uint32(next))
	if next == 0 || m.outlasted.Load() == uint32(next) {
		return next
	}
	for range 2 { // the first segment may have the fork
		if _, err := m.AskIn(ctx, db, "SELECT pg_catalog.pg_switch_wal() FROM pg_catalog.pg_create_restore_point('shared archive')"); err != nil {
			m.Log.Warn("cannot switch the WAL after another server's timeline; the next check tries again", "err", err)
			return next
		}
	}
	m.outlasted.Store(uint32(next))
	return next
}

// mustBeOwnWAL fails if the archive has another server's segment in place of the one that the member tries to archive, or does
// not say. A copy that is started without a recovery stays on the cluster's timeline, and a restore would follow it.
func (d ownData) mustBeOwnWAL(readArchived func(name string) ([]byte, error)) error {
	if d.dir == "" {
		return nil
	}
	data := pgmgr.Config{DataDir: d.dir}
	status, _ := os.ReadDir(data.WALPath("archive_status")) // then none is known to wait
	for _, file := range status {
		name, ready := strings.CutSuffix(file.Name(), ".ready")
		if !ready || !pgdata.SegmentName.MatchString(name) {
			continue
		}
		ours, _ := os.ReadFile(data.WALPath(name)) // it may just have been archived
		theirs, err := readArchived(name)
		if err != nil {
			return fmt.Errorf("cannot tell whether a copy of the cluster has written to the archive: %w. Repair the archive, "+
				"or make restore_command exit with 1 and print no error if a file is missing", err)
		}
		if len(ours) > 0 && len(ours) == len(theirs) && !bytes.Equal(ours, theirs) {
			return fmt.Errorf("the archive's segment %s is not this member's, but from a copy of the cluster: stop that, "+
				"and move this and the later segments of that timeline out of the archive", name)
		}
		break
	}
	return nil
}
