package pgmgr

import (
	"cmp"
	"context"
	"errors"
	"os"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// The primary publishes what is archived only if it is a member and runs Regent. The standby of any other primary, such as
// a standby cluster's remote, asks the archive instead. While it has no answer, none of its WAL counts as archived (S43).

// askFor is how long one survey goes on to further segments. It is also the first pause after a missing one.
const askFor = 2 * time.Second

// owed returns the range that needs no archiving. This member must keep or archive the WAL after its end. Without a known range,
// the standby of an untracked primary is responsible for all WAL that it has. The timeline is 0 if there is no such range.
func (s *archiveSurvey) owed() events.Archived {
	h := s.history
	if known := h.Within(s.ledger.Known); known.Timeline != 0 || !s.ledger.Untracked {
		return known
	}
	end := h.Floor(s.at)
	if !s.IsStandbyDir() {
		end = h.Begins()
	}
	at, most := end, 2*keptAnyway(s.cfg, s.history.Size)+events.LSN(s.cfg.ArchiveKeep)
	for at > 0 && end-at < most && s.held(h.Segment(at-h.Size)) != "" {
		at -= h.Size
	}
	return events.Archived{Timeline: h.TimelineAt(at - min(at, h.Size)), From: at, To: at}
}

// held returns where this member has a file, or "".
func (s *archiveSurvey) held(name string) string {
	for _, path := range []string{SpoolPath(s.cfg, SpoolReceived, name), s.cfg.WALPath(name)} {
		if disk.Size(path) > 0 {
			return path
		}
	}
	return QueuedPath(s.cfg, name)
}

// keepUntracked keeps the newest WAL that is not known to be archived. The oldest would be the wrong choice here: the
// archive may never confirm it, for example because it is this cluster's own, and is not written yet.
func (s *archiveSurvey) keepUntracked(ctx context.Context, asks bool) error {
	s.ledger.Untracked = true
	oldest := s.history.Floor(s.at - min(s.at, keptAnyway(s.cfg, s.history.Size)+s.history.Floor(events.LSN(s.cfg.ArchiveKeep))))
	from := max(s.owed().To, oldest)
	err := errors.Join(s.dropReceived(from), s.keepReceived(ctx, from))
	w := &s.archive.watch
	if time.Now().Before(w.askAt) || s.history.Within(s.ledger.Known).To >= s.history.Floor(s.at) || !s.pushing.TryLock() {
		return err
	}
	defer s.pushing.Unlock()
	ctx, cancel := context.WithTimeout(ctx, evidenceWithin)
	defer cancel()
	was := s.ledger.Known
	switch has := s.archiveReader(ctx); {
	case has == nil && was.To < oldest:
		s.ledger.Known = events.Archived{} // the range can't grow, so its end is no sign of a gap
	case has != nil && asks:
		s.askArchive(has, from)
	}
	w.askPause = min(2*w.askPause+askFor, gapEvery/2)
	if s.ledger.Known != was {
		w.askPause = 0
	}
	w.askAt = time.Now().Add(w.askPause)
	return err
}

// askArchive extends the known range by what the archive has. If the range ends before the WAL that is kept, which begins
// at from, a new one may begin there.
func (s *archiveSurvey) askArchive(has func(name string) bool, from events.LSN) {
	h := s.history
	known := h.Within(s.ledger.Known)
	for _, at := range []events.LSN{from, from - min(from, h.Size)} {
		if known.To < from && at < h.Floor(s.at) && has(h.Segment(at)) {
			known = events.Archived{Timeline: h.TimelineAt(at), From: at, To: at + h.Size}
		}
	}
	if known.Timeline == 0 {
		return
	}
	defer func() { s.ledger.Known = known }()
	for began := time.Now(); known.To < h.Floor(s.at) && time.Since(began) < askFor; known.To += h.Size {
		tl := max(known.Timeline, h.TimelineAt(known.To))
		if name := h.Segment(known.To); QueuedPath(s.cfg, name) != "" || !has(name) {
			return
		}
		for next := known.Timeline + 1; next <= tl; next++ {
			if name := pgdata.HistoryFile(next); s.held(name) != "" && !has(name) {
				return
			}
		}
		known.Timeline = tl
	}
}

// archiveReader returns a function that reports whether the archive has a whole file, or nil if there is no way to ask.
// The remote's archive is asked only if this cluster's own can't be. They are often the same.
func (s *archiveSurvey) archiveReader(ctx context.Context) func(name string) bool {
	command, _ := s.archiveSetting(ctx, s.cfg, "archive_command") // if it is unknown, restore_command is still tried
	restore := OwnRestoreCommand(s.cfg)
	if !noOverwriteTest.MatchString(command) {
		if restore = cmp.Or(restore, s.cfg.StandbyRestoreCommand()); restore == "" {
			return nil
		}
	}
	return func(name string) bool {
		path := testedPath(s.cfg, command, name)
		if !disk.Exists(path) {
			var there bool
			path, there = s.FetchWith(ctx, s.cfg, restore, name)
			defer func() { _ = os.Remove(path) }()
			if !there {
				return false
			}
		}
		if own := s.held(name); own != "" {
			return sameWALFile(own, path)
		}
		return disk.Size(path) == int64(s.history.Size)
	}
}
