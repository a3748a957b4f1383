package pgmgr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"syscall"
	"time"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgdata"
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
func (s *archiveSurvey) unblock(ctx context.Context, ready []string) error {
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
	if w.explained.IsZero() {
		w.failing = s.archiverFailure(ctx, failed, nil)
	}
	if !s.pushing.TryLock() {
		return nil
	}
	defer s.pushing.Unlock()
	return s.skipDuplicates(ctx, ready[slices.Index(ready, failed):])
}

// skipDuplicates marks the files as archived for which archive_command has nothing left to do. The archiver has failed at the first.
// A primary queues the other duplicates of earlier timelines, because another member's agent may have caused them.
func (s *archiveSurvey) skipDuplicates(ctx context.Context, names []string) error {
	command, _ := s.archiveCommand(ctx, s.cfg) // explainFailure reports why there is none
	for i, name := range names {
		path, inherited := s.cfg.WALPath(name), !s.IsStandbyDir() && pgdata.ParseTimelineHex(name[:8]) < s.history.Timeline
		switch {
		case s.needsNoCommand(ctx, s.cfg, command, path):
			s.Log.Warn("archive_command refused a file that is already in the archive; it is marked as archived", "file", name)
		case inherited && s.archivedAlready(ctx, s.cfg, path):
			if _, err := s.supply(ctx, name); err != nil || QueuedPath(s.cfg, name) == "" {
				return err
			}
		case i > 0 || s.explainFailure(ctx, name) != nil:
			return nil
		}
		if err := markDone(s.cfg, name); err != nil {
			return err
		}
		s.archive.watch.failing = ""
		SignalProcess(s.cfg, pgproc.KindArchiver, syscall.SIGUSR1) // after three failures it sleeps for a minute
	}
	return nil
}

// explainFailure gets the tool's own error for the file at which the archiver fails, at most once a minute. It returns nil
// if that attempt has archived the file.
func (s *archiveSurvey) explainFailure(ctx context.Context, name string) error {
	w := &s.archive.watch
	if time.Since(w.explained) < time.Minute {
		return errArchiverFails
	}
	command, err := s.archiveCommand(ctx, s.cfg)
	if err == nil {
		err = s.afterArchiver(ctx, s.cfg, command, name)
	}
	if err != nil && !errors.Is(err, errArchiverFails) {
		w.failing, w.explained = s.archiverFailure(ctx, name, err), time.Now()
	}
	return err
}

// archiverFailure describes the archiver's failure at a file, with the path of PostgreSQL's log. If the agent has no
// error of its own, it takes the one in that log.
func (s *archiveSurvey) archiverFailure(ctx context.Context, name string, err error) string {
	log := s.cfg.LogFile()
	if found, _ := s.AskIn(ctx, s.cfg.AgentDatabase(), "SELECT pg_catalog.pg_current_logfile()"); len(found) > 0 && found[0] != "" {
		log = pgconf.RelativeTo(s.cfg.DataDir, found[0]) // logging_collector is on
	}
	if err == nil {
		err = errors.New(cmp.Or(lastArchiveError(disk.ReadEnd(log, 0, 64<<10)), errArchiverFails.Error()))
	}
	return fmt.Sprintf("archive %s: %v; PostgreSQL's log is %s", name, err, log)
}

var archiveCommandFailed = regexp.MustCompile(`archive command (failed with exit code \d+|was terminated by signal \d+)`)

// lastArchiveError finds the last failure of archive_command in PostgreSQL's log. It takes only PostgreSQL's own words,
// because the lines around them may be anybody's, and hold data.
func lastArchiveError(log string) string {
	if all := archiveCommandFailed.FindAllString(log, -1); len(all) > 0 {
		return all[len(all)-1]
	}
	return ""
}

// unblockStandby is unblock for a standby with archive_mode=always. If the members share an archive, the primary
// usually archives a file first. Other standbys run no archiver.
func (s *archiveSurvey) unblockStandby(ctx context.Context, always bool) error {
	if !always {
		s.archive.watch.failing = ""
		return nil
	}
	ready, err := ReadyFiles(s.cfg)
	if err != nil {
		return err
	}
	return s.unblock(ctx, ready)
}
