package rejoin

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/archive"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/fail"
	"github.com/pgregent/regent/pgmgr/internal/instance"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// missingSegment finds the WAL file that pg_rewind could not open or restore.
var missingSegment = regexp.MustCompile(`([0-9A-F]{24})"(?:: No such file| from archive)`)

// dryRun runs pg_rewind without changing the data. If pg_rewind cannot run restore_command itself, the WAL that it misses
// is fetched for it.
func (m *Manager) dryRun(ctx context.Context, rewind instance.Tool, upstream events.Upstream) (string, error) {
	rewind.Args = append([]string{"--dry-run"}, rewind.Args...)
	rewind.Writes, rewind.Reports = false, "trial run of the rewind" // it fetches as much as the real one
	for count := 1; ; count = min(2*count, 64) {                     // each run reads all WAL again, so fetch more each time
		out, err := m.RunCopy(ctx, rewind, upstream)
		if err == nil {
			m.lacking = lackedSegment{}
			return out, nil
		}
		missing := missingSegment.FindStringSubmatch(out)
		if missing == nil || slices.Contains(rewind.Args, restoreOption) || !m.fetchWAL(ctx, missing[1], count) {
			return out, m.dryRunFailure(ctx, upstream, out, err)
		}
	}
}

// fetchWAL restores up to count missing segments, from the named one on. It reports whether it got the first.
func (m *Manager) fetchWAL(ctx context.Context, name string, count int) bool {
	cfg := m.Config()
	control, err := m.Control(ctx)
	at, ok := control.SegmentStart(name)
	if err != nil || !ok {
		return false
	}
	tl, size := pgdata.ParseTimelineHex(name[:8]), int64(control.WALSegmentSize)
	step := size
	if disk.Exists(cfg.WALPath(control.WALFile(tl, at+events.LSN(size)))) {
		step = -size // pg_rewind is searching backwards for a checkpoint
	}
	for i := range int64(count) {
		name := control.WALFile(tl, events.LSN(max(int64(at)+i*step, 0)))
		if disk.Exists(cfg.WALPath(name)) {
			return i > 0
		}
		path, ok := m.Archive.FetchWith(ctx, cfg, cfg.StandbyRestoreCommand(), name)
		if !ok || disk.Size(path) != size || archive.MarkDone(cfg, name) != nil || os.Rename(path, cfg.WALPath(name)) != nil {
			_ = os.Remove(path) // there may be none
			return i > 0
		}
	}
	return true
}

// lackedSegment is a segment that the archive has failed to deliver since some time.
type lackedSegment struct {
	name  string
	since time.Time
}

// mayArrive reports whether the archive may yet get a segment, because it has not been missing for long.
func (m *Manager) mayArrive(name string) bool {
	if m.lacking.name != name {
		m.lacking = lackedSegment{name, time.Now()}
	}
	return m.Config().StandbyRestoreCommand() != "" && time.Since(m.lacking.since) < m.Config().StallLimit()
}

// dryRunFailure gives the error its class.
func (m *Manager) dryRunFailure(ctx context.Context, upstream events.Upstream, out string, err error) error {
	const op = "rewind"
	if ctx.Err() != nil || fail.HasClass(err) || !m.answers(ctx, upstream) {
		return fail.OrUnavailable(op, err)
	}
	if missing := missingSegment.FindStringSubmatch(out); missing != nil {
		at, _ := m.KnownControl().SegmentStart(missing[1])
		if m.mayArrive(missing[1]) || m.mustReachArchive(ctx, m.KnownControl(), at, upstream) != nil {
			return fail.Unavailable(op, fmt.Errorf("restore_command does not deliver %s (fix that, or run `regent reinit`): %w", missing[1], err))
		}
	}
	return fail.Refused(op, blameData(err, out, cannotRewind))
}
