package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// A standby keeps the WAL that is not known to be archived, and queues it if it is promoted (S43).

// dropReceived removes the kept segments before a position.
func (s *archiveSurvey) dropReceived(before events.LSN) error {
	names, err := ArchivableIn(SpoolPath(s.cfg, SpoolReceived))
	for _, name := range names {
		if at, _ := s.history.Start(name); at < before && name != s.ledger.Last {
			err = errors.Join(err, os.Remove(SpoolPath(s.cfg, SpoolReceived, name)))
		}
	}
	return err
}

// keepReceived copies the segments from a position on to the spool, before a restartpoint can remove them. It keeps at
// most Config.ArchiveKeep. PostgreSQL retains wal_keep_size anyway, so nothing is copied while the archive lags by less
// than half of that.
func (s *archiveSurvey) keepReceived(ctx context.Context, from events.LSN) error {
	safe := keptAnyway(s.cfg, s.history.Size)
	if s.at <= from+safe {
		s.archive.watch.full = false
		return nil
	}
	kept, err := ArchivableIn(SpoolPath(s.cfg, SpoolReceived))
	if err != nil {
		return err
	}
	most := s.cfg.ArchiveKeep / int64(s.history.Size)
	room := most - int64(len(kept))
	if room <= 0 && s.archive.watch.full {
		return nil
	}
	complete, err := listWAL(s.cfg.DataPath("pg_wal/archive_status"), statusDone)
	for _, name := range complete {
		at, ok := s.history.Start(name)
		if !ok || at < from || at+s.history.Size > s.at-safe || name != s.history.Segment(at) || slices.Contains(kept, name) ||
			QueuedPath(s.cfg, name) != "" {
			continue
		}
		if room--; room < 0 {
			if !s.archive.watch.full && s.cfg.ArchiveKeep > 0 {
				s.Log.Warn("the primary's archiving lags by more than regent.archive_keep_size; if the primary is lost now, the archive may get a gap")
			}
			s.archive.watch.full = true
			break
		}
		if err := copyToSpool(ctx, s.cfg, s.cfg.WALPath(name), SpoolReceived, int(most-room-1)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("keep %s until it is archived: %w", name, err)
		}
	}
	return err
}

// keptAnyway is how far the archive may lag while PostgreSQL alone keeps a standby's WAL for long enough.
func keptAnyway(c Config, segment events.LSN) events.LSN {
	params, _ := c.ServerParameters(c.DataVersion() * 10000)
	if count, counts := params["wal_keep_segments"]; counts {
		return events.LSN(Atoi(count)) * segment / 2
	}
	mb, _ := pgconf.ParseMB(params["wal_keep_size"])
	return events.LSN(mb) << 20 / 2
}

// keepThroughPromotion marks as ready the segments that keepReceived has not copied yet. Otherwise the first checkpoint
// after the promotion could remove them before they are queued. It normally finds none, and never copies.
func (m *Manager) keepThroughPromotion() (marked []string) {
	cfg, seen := m.Config(), Deref(m.archive.seen.Load())
	var l archiveLedger
	if seen.mode != "on" || readSpooled(cfg, spoolLedger, &l) != nil {
		return nil
	}
	h, err := HistoryOf(cfg, seen.timeline, m.KnownControl())
	h.Lineage = Straightened(h.Lineage)
	if err != nil {
		return nil
	}
	owed := (&archiveSurvey{Manager: m, cfg: cfg, history: h, ledger: l, at: seen.flushed}).owed()
	if owed.Timeline == 0 {
		return nil
	}
	end := h.Floor(seen.flushed)
	for isDone(cfg, h.Segment(end)) {
		end += h.Size
	}
	for at, safe := owed.To, h.Floor(keptAnyway(cfg, h.Size)); at+safe < end; at += h.Size {
		name := h.Segment(at)
		if pgdata.ParseTimelineHex(name[:8]) != l.Led && !disk.Exists(SpoolPath(cfg, SpoolReceived, name)) && QueuedPath(cfg, name) == "" {
			if os.Rename(statusPath(cfg, name, statusDone), statusPath(cfg, name, statusReady)) == nil { // else it is reported as a gap
				marked = append(marked, name)
			}
		}
	}
	return marked
}

// inherit queues the WAL from before a new primary's timeline that is not known to be archived, as far as this member
// has it.
func (s *archiveSurvey) inherit(ctx context.Context, known events.Archived) error {
	h := s.history
	for tl := known.Timeline + 1; tl < h.Timeline; tl++ {
		if disk.Size(s.cfg.WALPath(pgdata.HistoryFile(tl))) > 0 {
			if _, err := s.supply(ctx, pgdata.HistoryFile(tl)); err != nil {
				return err
			}
		}
	}
	var missing archiveGap
	for at := known.To; at < h.Begins(); at += h.Size {
		name := h.Segment(at)
		if pgdata.ParseTimelineHex(name[:8]) == s.ledger.Led {
			continue // written here: archived, queued, or waiting for the archiver
		}
		switch there, err := s.supply(ctx, name); {
		case err != nil:
			return err
		case !there && missing.To == 0:
			missing = archiveGap{From: at, To: at + h.Size}
		case !there:
			missing.To = at + h.Size
		}
	}
	if missing.To == 0 {
		return nil
	}
	s.ledger.Known = events.Archived{Timeline: known.Timeline, From: missing.To, To: missing.To}
	var earlier archiveGap
	if err := readSpooled(s.cfg, spoolGap, &earlier); err == nil && earlier.To != 0 {
		missing.From = min(missing.From, earlier.From)
	}
	s.archive.watch.gapAt = time.Time{}
	return writeSpooled(s.cfg, spoolGap, missing)
}

// queueSkipped queues what this standby has of the WAL that the published range has skipped. The new primary lacked that WAL, so
// these may be the last copies.
func (s *archiveSurvey) queueSkipped(ctx context.Context, from, to events.LSN) error {
	kept, err := ArchivableIn(SpoolPath(s.cfg, SpoolReceived))
	complete, unlisted := listWAL(s.cfg.DataPath("pg_wal/archive_status"), statusDone)
	if err = errors.Join(err, unlisted); err != nil {
		return err
	}
	for _, name := range append(kept, complete...) {
		if at, ok := s.history.Start(name); ok && at >= from && at < to && name == s.history.Segment(at) {
			if _, err := s.supply(ctx, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// supply queues a file, and reports whether this member has it. Without room for a copy, PostgreSQL's archiver gets it.
func (s *archiveSurvey) supply(ctx context.Context, name string) (bool, error) {
	if QueuedPath(s.cfg, name) != "" || os.Rename(SpoolPath(s.cfg, SpoolReceived, name), SpoolPath(s.cfg, SpoolQueue, name)) == nil {
		return true, atomicfile.SyncDir(SpoolPath(s.cfg, SpoolQueue))
	}
	switch err := copyToSpool(ctx, s.cfg, s.cfg.WALPath(name), SpoolQueue, s.supplied); {
	case errors.Is(err, os.ErrNotExist):
		return false, nil
	case ctx.Err() != nil:
		return true, context.Cause(ctx)
	case err != nil && s.archivedAlready(ctx, s.cfg, s.cfg.WALPath(name)): // the archiver could get stuck on a refusal
		return true, markDone(s.cfg, name)
	case err != nil:
		err = errors.Join(os.RemoveAll(statusPath(s.cfg, name, statusDone)), os.WriteFile(statusPath(s.cfg, name, statusReady), nil, 0o600))
		return disk.Exists(s.cfg.WALPath(name)), err
	}
	s.supplied++
	return true, markDone(s.cfg, name) // without a status a checkpoint would hand it to the archiver as well
}
