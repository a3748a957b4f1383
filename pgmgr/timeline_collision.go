package pgmgr

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// Namesake checks for a timeline collision: two different timelines with the same number. It returns why the upstream's
// timeline tl differs from this host's, or "" if they are the same or the upstream has no such timeline. PostgreSQL
// compares only the number, and would overwrite one with the other. The upstream may be a standby.
func (m *Manager) Namesake(ctx context.Context, tl events.Timeline, upstream events.Upstream) (string, error) {
	if tl <= 1 {
		return "", nil
	}
	up, err := m.upstreamPosition(ctx, upstream)
	if _, ancestor := up.lineage.ForkOf(tl); err != nil || !ancestor && up.timeline != tl {
		return "", err
	}
	if own, ok, err := pgdata.ReadLineage(m.config().DataDir, tl); err == nil && ok && !pgdata.SameSwitches(own, up.lineage.Before(tl)) {
		return fmt.Sprintf("timeline %d branched off at another position here than at %s", tl, upstream.Name), nil
	}
	control, err := m.Control(ctx)
	if err != nil {
		return "", err
	}
	return m.timelineCollision(ctx, control, tl, up, upstream)
}

// compareSameTimeline compares two servers that were both primaries on one timeline, which history files cannot tell
// apart. The WAL around the last local checkpoint must be byte for byte the same at the upstream.
func (m *Manager) compareSameTimeline(ctx context.Context, local localPosition, upstream events.Upstream) (string, error) {
	c := local.control
	r, err := m.walRecordAt(ctx, c, c.CheckpointTL, c.CheckpointLSN)
	if errors.Is(err, errNoRecord) {
		return "the WAL of the last local checkpoint is gone, so nothing proves that the upstream has it too", nil
	}
	if err != nil {
		return "", err
	}
	same, there, err := m.sameWAL(ctx, c, c.CheckpointTL, r, upstream)
	switch {
	case err != nil:
		return "", err
	case !there && !m.walRemoved(ctx, upstream, r.start-r.start%events.LSN(max(c.WALSegmentSize, 1)), c.CheckpointTL):
		return "", fmt.Errorf("%s did not send its WAL at %s to compare", upstream.Name, r.start) // a timeout proves nothing (S45)
	case !there:
		return fmt.Sprintf("both were primaries on timeline %d, and %s no longer has the WAL at %s to compare",
			local.timeline, upstream.Name, r.start), nil
	case !same:
		return fmt.Sprintf("both were primaries on timeline %d, and their WAL differs at %s", local.timeline, r.start), nil
	}
	return "", nil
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

// timelineCollision checks whether a local timeline is the upstream's, or a different one with the same number. If a
// primary dies before any member has learned of its timeline, the next primary reuses the number, and may even branch
// off at the same position. The first record of a timeline tells them apart, because it holds the time of the
// promotion. The result is "" if they are the same, or if either side no longer has that record.
func (m *Manager) timelineCollision(
	ctx context.Context, c pgdata.Control, tl events.Timeline, up upstreamPosition, upstream events.Upstream,
) (string, error) {
	ancestors := up.lineage.Before(tl)
	if len(ancestors) == 0 {
		return "", nil
	}
	forkLSN := ancestors[len(ancestors)-1].LSN
	r, err := m.walRecordAt(ctx, c, tl, forkLSN)
	if errors.Is(err, errNoRecord) || err == nil && r.start-forkLSN > events.LSN(pgdata.WALLongHeader) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	same, there, err := m.sameWAL(ctx, c, tl, r, upstream)
	if err != nil || same || !there {
		return "", err
	}
	return fmt.Sprintf("the local timeline %d differs from %s's timeline of that number: both began at %s, with different WAL",
		tl, upstream.Name, forkLSN), nil
}

// sameWAL compares a record, with what is before it on its page, with the upstream's
// WAL of that timeline. there is false when the upstream has no such segment.
func (m *Manager) sameWAL(
	ctx context.Context, c pgdata.Control, tl events.Timeline, r walRecord, upstream events.Upstream,
) (same, there bool, err error) {
	cfg := m.config()
	name, size := c.WALFile(tl, r.start), events.LSN(max(c.WALSegmentSize, 1))
	from := r.start % size / events.LSN(max(c.WALBlockSize, 1)) * events.LSN(max(c.WALBlockSize, 1))
	length := min(r.end-(r.start-r.start%size), size) - from
	ours := make([]byte, length)
	if err := pgdata.ReadAt(filepath.Join(cfg.DataDir, "pg_wal", name), ours, int64(from)); err != nil {
		return false, false, err
	}
	conn, err := cfg.upstreamSession(upstream, cfg.rewindCredentials(), false).connect(ctx)
	if refusesAgent(err) && cfg.rewindCredentials().Password == "" {
		// The superuser has no password, so it can log in only locally, as the operating system's user.
		if conn, err = cfg.upstreamSession(upstream, cfg.Replication, true).connect(ctx); err == nil {
			defer hangUp(conn)
			theirs, there, err := streamWAL(ctx, conn, r.start-r.start%size+from, len(ours), tl)
			return there && bytes.Equal(theirs, ours), there, err
		}
	}
	if err != nil {
		return false, false, fmt.Errorf("connect to %s: %w", upstream.Name, err)
	}
	defer hangUp(conn)
	theirs, err := row(ctx, conn, "SELECT pg_catalog.encode(pg_catalog.pg_read_binary_file('pg_wal/"+name+"', "+
		strconv.Itoa(int(from))+", "+strconv.Itoa(int(length))+", true), 'hex')")
	if err != nil {
		return false, false, fmt.Errorf("read WAL of %s: %w", upstream.Name, err)
	}
	return strings.EqualFold(theirs[0], hex.EncodeToString(ours)), theirs[0] != "", nil
}
