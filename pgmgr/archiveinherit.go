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
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// A standby keeps the WAL that is not known to be archived, and queues it if it is promoted (S43).

// dropReceived removes the kept segments before a position.
func (s *survey) dropReceived(before events.LSN) error {
	names, err := archivableIn(s.cfg.spool(spoolReceived))
	for _, name := range names {
		if at, _ := s.history.start(name); at < before && name != s.ledger.Last {
			err = errors.Join(err, os.Remove(s.cfg.spool(spoolReceived, name)))
		}
	}
	return err
}

// keepReceived copies the segments from a position on to the spool, before a restartpoint can remove them. It keeps at
// most Config.ArchiveKeep. PostgreSQL retains wal_keep_size anyway, so nothing is copied while the archive lags by less
// than half of that.
func (s *survey) keepReceived(ctx context.Context, from events.LSN) error {
	safe := s.cfg.keptAnyway()
	if s.at <= from+safe {
		s.archive.watch.full = false
		return nil
	}
	kept, err := archivableIn(s.cfg.spool(spoolReceived))
	if err != nil {
		return err
	}
	most := s.cfg.ArchiveKeep / int64(s.history.size)
	room := most - int64(len(kept))
	if room <= 0 && s.archive.watch.full {
		return nil
	}
	complete, err := listWAL(s.cfg.dataPath("pg_wal/archive_status"), statusDone)
	for _, name := range complete {
		at, ok := s.history.start(name)
		if !ok || at < from || at+s.history.size > s.at-safe || name != s.history.segment(at) || slices.Contains(kept, name) ||
			s.cfg.queuedPath(name) != "" {
			continue
		}
		if room--; room < 0 {
			if !s.archive.watch.full && s.cfg.ArchiveKeep > 0 {
				s.log.Warn("the primary's archiving lags by more than regent.archive_keep_size; if the primary is lost now, the archive may get a gap")
			}
			s.archive.watch.full = true
			break
		}
		if err := s.cfg.copyToSpool(ctx, s.cfg.walPath(name), spoolReceived, int(most-room-1)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("keep %s until it is archived: %w", name, err)
		}
	}
	return err
}

// keptAnyway is how far the archive may lag while PostgreSQL alone keeps a standby's WAL for long enough.
func (c Config) keptAnyway() events.LSN {
	params, _ := c.serverParameters(130000)
	mb, _ := pgconf.ParseMB(params["wal_keep_size"])
	return events.LSN(mb) << 20 / 2
}

// keepThroughPromotion marks as ready the segments that keepReceived has not copied yet. Otherwise the first checkpoint
// after the promotion could remove them before they are queued. It normally finds none, and never copies.
func (m *Manager) keepThroughPromotion() (marked []string) {
	cfg, seen := m.config(), deref(m.archive.seen.Load())
	var l ledger
	if seen.mode != "on" || cfg.readSpooled(spoolLedger, &l) != nil {
		return nil
	}
	h, err := cfg.walHistory(seen.timeline, m.knownControl())
	if h.lineage = straightened(h.lineage); err != nil || h.within(l.Known).Timeline == 0 {
		return nil
	}
	end := h.floor(seen.flushed)
	for exists(cfg.statusPath(h.segment(end), statusDone)) {
		end += h.size
	}
	for at, safe := h.within(l.Known).To, h.floor(cfg.keptAnyway()); at+safe < end; at += h.size {
		name := h.segment(at)
		if pgdata.ParseTimelineHex(name[:8]) != l.Led && !exists(cfg.spool(spoolReceived, name)) && cfg.queuedPath(name) == "" {
			if os.Rename(cfg.statusPath(name, statusDone), cfg.statusPath(name, statusReady)) == nil { // else it is reported as a gap
				marked = append(marked, name)
			}
		}
	}
	return marked
}

// inherit queues the WAL from before a new primary's timeline that is not known to be archived, as far as this member
// has it.
func (s *survey) inherit(ctx context.Context, known events.Archived) error {
	h := s.history
	for tl := known.Timeline + 1; tl < h.timeline; tl++ {
		if fileSize(s.cfg.walPath(pgdata.HistoryFile(tl))) > 0 {
			if _, err := s.supply(ctx, pgdata.HistoryFile(tl)); err != nil {
				return err
			}
		}
	}
	var missing gap
	for at := known.To; at < h.begins(); at += h.size {
		name := h.segment(at)
		if pgdata.ParseTimelineHex(name[:8]) == s.ledger.Led {
			continue // written here: archived, queued, or waiting for the archiver
		}
		switch there, err := s.supply(ctx, name); {
		case err != nil:
			return err
		case !there && missing.To == 0:
			missing = gap{From: at, To: at + h.size}
		case !there:
			missing.To = at + h.size
		}
	}
	if missing.To == 0 {
		return nil
	}
	s.ledger.Known = events.Archived{Timeline: known.Timeline, From: missing.To, To: missing.To}
	var earlier gap
	if err := s.cfg.readSpooled(spoolGap, &earlier); err == nil && earlier.To != 0 {
		missing.From = min(missing.From, earlier.From)
	}
	s.archive.watch.gapAt = time.Time{}
	return s.cfg.writeSpooled(spoolGap, missing)
}

// supply queues a file, and reports whether this member has it. Without room for a copy, PostgreSQL's archiver gets it.
func (s *survey) supply(ctx context.Context, name string) (bool, error) {
	if s.cfg.queuedPath(name) != "" || os.Rename(s.cfg.spool(spoolReceived, name), s.cfg.spool(spoolQueue, name)) == nil {
		return true, atomicfile.SyncDir(s.cfg.spool(spoolQueue))
	}
	switch err := s.cfg.copyToSpool(ctx, s.cfg.walPath(name), spoolQueue, s.supplied); {
	case errors.Is(err, os.ErrNotExist):
		return false, nil
	case ctx.Err() != nil:
		return true, context.Cause(ctx)
	case err != nil:
		err = errors.Join(os.RemoveAll(s.cfg.statusPath(name, statusDone)), os.WriteFile(s.cfg.statusPath(name, statusReady), nil, 0o600))
		return exists(s.cfg.walPath(name)), err
	}
	s.supplied++
	return true, s.cfg.markDone(name) // without a status a checkpoint would hand it to the archiver as well
}
