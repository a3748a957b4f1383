package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/pgregent/regent/pgmgr/pgproc"
)

const (
	// gapEvery is how often the archive is checked for the segments of a gap. evidenceWithin limits each check.
	gapEvery       = time.Minute
	evidenceWithin = 30 * time.Second
	// stuckAfter is how long a file may be first in the archiver's queue before the agent checks whether the archiver is
	// failing.
	stuckAfter = 3 * time.Second
)

// unblock helps PostgreSQL's archiver past a file that is already in the archive. That happens if the server stopped
// after copying the file but before marking it as done. A command that refuses to overwrite then fails forever.
func (s *survey) unblock(ctx context.Context, ready []string) error {
	w := &s.archive.watch
	if len(ready) == 0 || ready[0] != w.head {
		w.head, w.ask, w.failing, w.explained = "", time.Now().Add(stuckAfter), "", time.Time{}
		if len(ready) > 0 {
			w.head = ready[0]
		}
		return nil
	}
	if time.Now().Before(w.ask) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, evidenceWithin)
	defer cancel()
	defer func() { w.ask = time.Now().Add(3 * stuckAfter) }()
	failed := s.archiverFailed(ctx, s.cfg, 24*time.Hour)
	if !slices.Contains(ready, failed) {
		return nil
	}
	w.failing = orDefault(w.failing, fmt.Sprintf("archive %s: %v", failed, errArchiverFails))
	if !s.archive.pushing.TryLock() {
		return nil
	}
	defer s.archive.pushing.Unlock()
	for _, name := range ready[slices.Index(ready, failed):] {
		if s.archivedAlready(ctx, s.cfg, s.cfg.walPath(name)) {
			s.log.Warn("archive_command refused a file that is already in the archive; it is marked as archived", "file", name)
		} else if name != failed || !s.explainFailure(ctx, name) {
			break
		}
		if err := s.cfg.markDone(name); err != nil {
			return err
		}
		w.failing = ""
		s.cfg.signalProcess(pgproc.KindArchiver, syscall.SIGUSR1) // after three failures it sleeps for a minute
	}
	return nil
}

// explainFailure gets the tool's own error for the file at which the archiver fails, at most once a minute. It reports
// whether that attempt has archived the file.
func (s *survey) explainFailure(ctx context.Context, name string) (archived bool) {
	w := &s.archive.watch
	if time.Since(w.explained) < time.Minute {
		return false
	}
	command, err := s.archiveCommand(ctx, s.cfg)
	if err == nil {
		err = s.afterArchiver(ctx, s.cfg, command, name)
	}
	if err != nil && !errors.Is(err, errArchiverFails) {
		w.failing, w.explained = fmt.Sprintf("archive %s: %v", name, err), time.Now()
	}
	return err == nil
}

// unblockStandby is unblock for a standby with archive_mode=always. If the members share an archive, the primary
// usually archives a file first. Other standbys run no archiver.
func (s *survey) unblockStandby(ctx context.Context, always bool) error {
	if !always {
		s.archive.watch.failing = ""
		return nil
	}
	ready, err := s.cfg.readyFiles()
	if err != nil {
		return err
	}
	return s.unblock(ctx, ready)
}
