package pgmgr

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// missingSegment finds the WAL file that pg_rewind could not open or restore.
var missingSegment = regexp.MustCompile(`([0-9A-F]{24})"(?:: No such file| from archive)`)

// dryRun runs pg_rewind without changing the data. If pg_rewind cannot run restore_command itself, the WAL that it misses
// is fetched for it.
//
// Left alone, a dry run fetches as much as the real one. That only shows whether the source delivers its files, so it is
// ended before, unless there is a doubt about that.
func (m *Manager) dryRun(ctx context.Context, rewind Tool, upstream events.Upstream) (string, error) {
	rewind.Args = append([]string{"--dry-run"}, rewind.Args...)
	rewind.Writes, rewind.Reports = false, "trial run of the rewind"
	run := m.runUntilPlanned
	if err := m.probeFiles(ctx, upstream); err != nil {
		m.Log.Info("the upstream may not deliver all its files, so the trial run of the rewind fetches them", "err", err)
		run = m.runCopy
	}
	for count := 1; ; count = min(2*count, 64) { // each run reads all WAL again, so fetch more each time
		out, err := run(ctx, rewind, upstream)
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

// rewindPlanned is in the line with which pg_rewind --progress ends its reading, and begins to fetch and to write.
const rewindPlanned = "need to copy"

var errPlanned = errors.New("pg_rewind knows what to copy")

// runUntilPlanned is runCopy for a dry run that fetches nothing.
func (m *Manager) runUntilPlanned(ctx context.Context, rewind Tool, upstream events.Upstream) (string, error) {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	rewind.Log = endWhenPlanned(end)
	out, err := m.runCopy(ctx, rewind, upstream)
	if errors.Is(err, errPlanned) {
		return out, nil
	}
	return out, err
}

type endWhenPlanned context.CancelCauseFunc

func (end endWhenPlanned) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte(rewindPlanned)) {
		end(errPlanned)
	}
	return len(line), nil
}

// openEveryFile reads no byte. It uses the functions that pg_rewind first calls when it has begun to write. Since
// PostgreSQL 15, that opens empty files too.
const openEveryFile = `WITH RECURSIVE tree(path, isdir) AS (
	SELECT '.', true
	UNION ALL
	SELECT d.path || '/' || name, s.isdir
	FROM (SELECT path FROM tree WHERE isdir OFFSET 0) d, pg_ls_dir(d.path, true, false) name, pg_stat_file(d.path || '/' || name, true) s
) SELECT count(pg_read_binary_file(path, 0, 0, true)), CASE WHEN NOT pg_is_in_recovery() THEN pg_current_wal_insert_lsn() END
FROM tree WHERE NOT isdir`

// probeFiles fails unless pg_rewind's role can fetch every file of the upstream. pg_rewind may not need them all.
func (m *Manager) probeFiles(ctx context.Context, upstream events.Upstream) error {
	probe := "BEGIN; SET LOCAL search_path = pg_catalog; SET LOCAL statement_timeout = 0; SET LOCAL jit = off; " + openEveryFile
	if m.Config().DataVersion() < 14 { // pg_rewind lists its requests in such a table
		probe += "; CREATE TEMPORARY TABLE regent_probe ()"
	}
	return m.execAt(ctx, upstream, probe+"; ROLLBACK")
}

// execAt runs statements on the upstream as pg_rewind's role.
func (m *Manager) execAt(ctx context.Context, upstream events.Upstream, sql string) error {
	return m.withUpstream(ctx, upstream, m.Config().RewindCredentials(), func(ctx context.Context, conn *pgconn.PgConn) error {
		return conn.Exec(ctx, sql).Close()
	})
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
		path, ok := m.fetchAsStandby(ctx, name)
		whole := ok && disk.Size(path) == size
		if !whole || markDone(cfg, name) != nil || os.Rename(path, cfg.WALPath(name)) != nil {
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

// mayArrive reports whether the archive may yet deliver a segment: it has not been missing for long, or the archive may be down.
func (m *Manager) mayArrive(ctx context.Context, name string, upstream events.Upstream) bool {
	if m.lacking.name != name {
		m.lacking = lackedSegment{name, time.Now()}
	}
	recent := time.Since(m.lacking.since) < m.Config().StallLimit()
	return m.Config().StandbyRestoreCommand() != "" && (recent || m.mustLackSegment(ctx, name, upstream) != nil)
}

// dryRunFailure gives the error its class.
func (m *Manager) dryRunFailure(ctx context.Context, upstream events.Upstream, out string, err error) error {
	const op = "rewind"
	if ctx.Err() != nil || hasClass(err) || !m.upstreamAnswers(ctx, upstream) {
		return OrUnavailable(op, err)
	}
	if missing := missingSegment.FindStringSubmatch(out); missing != nil && m.mayArrive(ctx, missing[1], upstream) {
		return Unavailable(op, fmt.Errorf("restore_command does not deliver %s (fix that, or run `regent reinit`): %w", missing[1], err))
	}
	return Refused(op, blameData(err, out, cannotRewind))
}
