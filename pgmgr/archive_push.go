package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// archiveTimeout is how long archive_command or restore_command may take for one file. After that it is killed, and
// retried later.
const archiveTimeout = 10 * time.Minute

// ArchiveQueued archives the queued files, oldest first, and returns how many it archived. A file that fails does
// not hold up the others. After three failures the archive is assumed to be down.
//
// A standby cluster stops at the first failure. Its last segment must arrive last. And if a file is refused because the
// remote has a timeline of the same number, the later ones would take names that the remote is going to need.
func (m *Manager) ArchiveQueued(ctx context.Context, cluster events.SystemID) (archived int, err error) {
	cfg := m.Config()
	names, ready, err := waitingFiles(cfg)
	if err != nil || len(names) == 0 {
		return 0, err
	}
	if err := spooledFor(cfg, cluster); err != nil {
		m.archive.failure.Store(new(err.Error()))
		return 0, err
	}
	archiver, interruptions := m.hasArchiver(), m.interruptions.Load()
	if !archiver && len(ready) > 0 {
		return 0, ErrUnchecked
	}
	interrupted := func() bool {
		return m.archive.replacing.Load() || m.interruptions.Load() != interruptions || m.hasArchiver() != archiver
	}
	var failures []error
	for _, name := range m.archive.failedLast(names) {
		err := errNoDataDir
		if !interrupted() {
			err = m.pushQueued(ctx, cfg, name, archiveTimeout)
		}
		if err == nil {
			archived++
		} else if errors.Is(err, errNoDataDir) || interrupted() {
			return archived, fmt.Errorf("archive %s: %w", name, errNoDataDir) // no failure of the archive
		} else if failures = append(failures, err); cfg.Standby != nil {
			break
		} else if len(failures) == 3 || ctx.Err() != nil {
			m.archive.resume.Store(&name)
			break
		}
	}
	if len(failures) == 0 {
		m.archive.failure.Store(nil)
		m.archive.resume.Store(nil)
		return archived, nil
	}
	m.archive.failure.Store(new(failures[0].Error()))
	return archived, failures[0]
}

// ErrUnchecked keeps the command from running beside files that may have diverged. Some tools archive all files that are
// marked as ready (S41).
var ErrUnchecked = errors.New("archiving waits until this member's WAL has been compared with the primary's")

// failedLast rotates names to start after the file at which the last round stopped, so that every file gets its turn.
func (a *archiving) failedLast(names []string) []string {
	next := slices.Index(names, Deref(a.resume.Swap(nil))) + 1
	return slices.Concat(names[next:], names[:next])
}

// pushQueued archives a queued file, and removes it from the queue.
func (m *Manager) pushQueued(ctx context.Context, cfg Config, name string, waitLimit time.Duration) error {
	path := QueuedPath(cfg, name)
	if path == "" {
		return nil // another member has archived it
	}
	switch err := m.pushWAL(ctx, cfg, path, waitLimit); {
	case errors.Is(err, errRecycled):
		return errors.Join(err, m.recordLoss(cfg, path))
	case err != nil:
		return err
	}
	return dequeue(cfg, name)
}

// pushWAL archives one file. It succeeds if archive_command does, or if it refuses a file that the archive has already (S42).
func (m *Manager) pushWAL(ctx context.Context, cfg Config, path string, waitLimit time.Duration) error {
	name := filepath.Base(path)
	if segmentRecycled(path) {
		return fmt.Errorf("archive %s: %w", name, errRecycled)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, waitLimit, fmt.Errorf("no answer within %s", waitLimit.Round(100*time.Millisecond)))
	defer cancel()
	m.pushing.Lock()
	defer m.pushing.Unlock()
	command, err := m.archiveCommand(ctx, cfg)
	if err != nil {
		return fmt.Errorf("archive %s: %w", name, err)
	}
	// A library gives no reason for a failure. And a history file that only reserves a number must not replace the real one.
	if (command == "" || reservesTimeline(path)) && m.archivedAlready(ctx, cfg, path) {
		return nil
	}
	archiver := m.hasArchiver()
	if archiver && m.needsNoCommand(ctx, cfg, command, path) {
		return nil // the archiver would fail at it
	}
	// This is read first, because a destination may come back after the command has failed at it.
	copyCounts := m.archive.trusted.Load() && !m.archive.finishing.Load() // a stopped primary can keep its files
	switch {
	case archiver:
		err = m.whileStaged(ctx, cfg, path, func() error { return m.awaitArchiver(ctx, cfg, command, name) })
	case command == "":
		return fmt.Errorf("archive %s: with archive_library only a running primary can archive", name)
	default:
		err = m.whileStaged(ctx, cfg, path, func() error { return m.runArchiveCommand(ctx, cfg, command, name) })
	}
	switch {
	case err == nil, m.needsNoCommand(ctx, cfg, command, path):
		return nil
	case !copyCounts || !mayMeanDuplicate(cfg, command, name, err):
	case m.archivedAlready(ctx, cfg, path):
		m.Log.Info("archive_command failed for a file that is already in the archive; it counts as archived", "file", name, "err", err)
		return nil
	case OwnRestoreCommand(cfg) == "" && !endsAtTestedPath(command):
		err = fmt.Errorf("%w; if the archive has this file already, set a restore_command, so that the agent can compare the two", err)
	}
	return fmt.Errorf("archive %s: %w", name, err)
}

func (m *Manager) runsAsPrimary() bool { return m.ForeignPostmaster() != 0 && !m.IsStandbyDir() }

func (m *Manager) hasArchiver() bool {
	mode := Deref(m.archive.seen.Load()).mode
	return mode != "off" && m.ForeignPostmaster() != 0 && (mode == "always" || !m.IsStandbyDir())
}

var errNoCommand = errors.New("archive_command is empty")

// archiveCommand returns archive_command, or "" if there is an archive_library.
func (m *Manager) archiveCommand(ctx context.Context, cfg Config) (string, error) {
	if cfg.Held {
		return "", errors.New("nothing is archived during a hold")
	}
	if cfg.DataVersion() >= 15 {
		if library, err := m.archiveSetting(ctx, cfg, "archive_library"); err != nil || library != "" {
			return "", err
		}
	}
	command, err := m.archiveSetting(ctx, cfg, "archive_command")
	if err == nil && command == "" {
		err = errNoCommand
	}
	return command, err
}

// runArchiveCommand archives a file of pg_wal.
func (m *Manager) runArchiveCommand(ctx context.Context, cfg Config, command, name string) error {
	lock, err := m.enterDataDir(cfg)
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }()
	alone := m.archive.finishing.Load()
	return walCommand{line: command, name: name, path: "pg_wal/" + name, dir: cfg.DataDir, lock: lock, alone: alone}.run(ctx)
}

// whileStaged calls archive while the file is in pg_wal and marked as ready, which is where tools look for it.
func (m *Manager) whileStaged(ctx context.Context, cfg Config, path string, archive func() error) error {
	name := filepath.Base(path)
	if path == cfg.WALPath(name) {
		return archive()
	}
	lock, err := m.enterDataDir(cfg)
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }()
	// The order matters. A checkpoint removes an old segment that is marked as done, and the archiver removes a .ready
	// mark that has no file.
	if err := os.RemoveAll(statusPath(cfg, name, statusDone)); err != nil {
		return err
	}
	temporary, err := m.placeWAL(ctx, cfg, path)
	if err != nil {
		return err
	}
	if err = os.WriteFile(statusPath(cfg, name, statusReady), nil, 0o600); err == nil {
		err = archive()
	}
	if temporary || !disk.Exists(cfg.WALPath(name)) {
		err = errors.Join(err, os.RemoveAll(statusPath(cfg, name, statusReady)), os.RemoveAll(statusPath(cfg, name, statusDone)))
		if temporary {
			err = errors.Join(err, os.RemoveAll(cfg.WALPath(name)))
		}
		return err
	}
	return errors.Join(err, markDone(cfg, name))
}

// placeWAL makes sure that pg_wal has a queued file. temporary is true if the server has no use for it.
//
// A standby that was restored from a backup may still be behind that segment. It may then be writing a file of that
// name, or be about to, or it may wait for this very segment.
func (m *Manager) placeWAL(ctx context.Context, cfg Config, path string) (temporary bool, err error) {
	name := filepath.Base(path)
	if there := cfg.WALPath(name); disk.Exists(there) {
		if disk.SameFile(path, there) || sameWALFile(path, there) {
			return false, nil
		}
		return false, errStillReceived
	}
	temporary = true
	if pgdata.SegmentName.MatchString(name) && !m.runsAsPrimary() {
		c, err := m.Control(ctx)
		if err != nil {
			return false, err
		}
		start, _ := c.SegmentStart(name) // the name has been matched
		temporary = start+events.LSN(c.WALSegmentSize) <= c.RedoLSN
	}
	switch {
	case !temporary && m.ForeignPostmaster() != 0 && Deref(m.archive.seen.Load()).streaming:
		return false, errStillReceived
	case path == linkPath(cfg, name):
		return temporary, os.Link(path, cfg.WALPath(name))
	}
	return temporary, copyWALFile(ctx, cfg, path, cfg.WALPath(name))
}

var errStillReceived = errors.New("it waits until this standby has received that segment")

// archiverPoll is how often a wait for PostgreSQL's archiver asks whether it has failed.
const archiverPoll = 500 * time.Millisecond

// awaitArchiver lets PostgreSQL's archiver take a staged file. It would do so in any case, and only it can call an
// archive_library.
func (m *Manager) awaitArchiver(ctx context.Context, cfg Config, command, name string) error {
	SignalProcess(cfg, pgproc.KindArchiver, syscall.SIGUSR1)
	began := time.Now()
	for asked := began; m.hasArchiver() && routines.Pause(ctx, 20*time.Millisecond); {
		if ready := disk.Exists(statusPath(cfg, name, statusReady)); !ready && isDone(cfg, name) {
			return nil
		} else if !ready {
			break // a checkpoint removed the mark, so it is unknown whether the file was archived
		}
		if time.Since(asked) >= archiverPoll {
			asked = time.Now()
			if m.archiverFailed(ctx, cfg, time.Since(began)) != "" {
				return m.afterArchiver(ctx, cfg, command, name)
			}
		}
	}
	return errors.Join(errors.New("PostgreSQL's archiver has not archived it"), context.Cause(ctx))
}

// archiverFailed returns the file at which the archiver's latest attempt failed, if that was within the given time.
// This is not part of the monitoring query, because before PostgreSQL 15 it waits for the statistics collector.
func (m *Manager) archiverFailed(ctx context.Context, cfg Config, within time.Duration) string {
	failed, err := m.AskIn(ctx, cfg.AgentDatabase(), fmt.Sprintf(`SELECT last_failed_wal FROM pg_catalog.pg_stat_archiver
		WHERE last_failed_time > greatest(last_archived_time, pg_catalog.now() - interval '%d ms')`, within.Milliseconds()))
	if err != nil || len(failed) == 0 {
		return ""
	}
	return failed[0]
}

// afterArchiver tries a file itself while the archiver fails, because the tool's error is only in PostgreSQL's log,
// wherever that goes. It returns nil if the file could be archived after all.
func (m *Manager) afterArchiver(ctx context.Context, cfg Config, command, name string) error {
	archivers := pgproc.OfKind(pgproc.OfServer(cfg.DataDir), pgproc.KindArchiver)
	if command == "" || len(archivers) > 0 && archivers[0].HasChildren() {
		return errArchiverFails
	}
	return m.runArchiveCommand(ctx, cfg, command, name)
}

var errArchiverFails = errors.New("PostgreSQL's archiver is failing")
