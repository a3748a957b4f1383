package pgmgr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// The backlog is the WAL that a former primary has not archived. With archive_mode=on a standby archives nothing, and
// removes such files like any others. pg_rewind and a reinitialization remove them too. So the backlog is queued first
// (S40).

// ErrBacklog means that an operation was not started, because the backlog could be neither saved nor archived.
var ErrBacklog = errors.New("WAL that is not archived yet would be lost")

// SaveBacklog must be called before a former primary streams from an upstream. The caller has compared the histories,
// so all local WAL belongs to the cluster. On other members the call only reads two directories.
func (m *Manager) SaveBacklog(ctx context.Context) error { return m.SaveBacklogFor(ctx, nil) }

// SaveBacklogFor queues the backlog. If survivor is not nil, the data directory is about to be rewound or replaced, and
// only WAL that is part of that server's history is queued (S41).
func (m *Manager) SaveBacklogFor(ctx context.Context, survivor *events.Upstream) error {
	cfg := m.Config()
	var l archiveLedger
	_, ready, err := waitingFiles(cfg)
	// With no file marked as ready, two tasks may be left. A former primary may have lost marks in a power failure. And before a
	// rewind or a reinitialization, the segments that were kept as a standby must go, because they may have diverged.
	if err == nil && readSpooled(cfg, spoolLedger, &l) == nil && len(ready) == 0 &&
		(l.Led == 0 || l.Saved) && (survivor == nil || l.Cluster == "") {
		return nil
	}
	if !m.archive.mu.TryLock() {
		_ = m.withoutCommands(ctx, func() error { return nil }) // the survey may be waiting for the archive; else it just takes longer
		m.archive.mu.Lock()
	}
	defer m.archive.mu.Unlock()
	if err = m.queueBacklog(ctx, cfg, survivor); err == nil {
		return nil
	}
	if ready, unlisted := ReadyFiles(cfg); unlisted == nil && len(ready) == 0 && ctx.Err() == nil {
		m.Log.Warn("no local WAL is waiting to be archived, but that could not be recorded", "err", errors.Join(err, forgetUnsaved(cfg)))
		return nil
	}
	return m.backlogError(err)
}

// backlogError publishes and classifies a failure to save the backlog.
func (m *Manager) backlogError(err error) error {
	if err == nil {
		return nil
	}
	m.archive.failure.Store(new(err.Error()))
	return Unavailable("save the WAL backlog", fmt.Errorf("%w: %w", ErrBacklog, err))
}

// queueBacklog is SaveBacklogFor under the lock.
func (m *Manager) queueBacklog(ctx context.Context, cfg Config, survivor *events.Upstream) error {
	c, err := m.controlForBacklog(ctx, survivor)
	if err != nil {
		return err
	}
	k, marked := m.Marked()
	if c.WALSegmentSize <= 0 || marked && k.Verb != VerbRecover && !k.Foreign {
		return forgetUnsaved(cfg) // there is no WAL here, or it is another server's
	}
	mode, err := m.archiveSetting(ctx, cfg, "archive_mode")
	if on, known := pgconf.ParseBool(mode); err == nil && (known && !on || mode == "always" && survivor == nil) {
		return forgetUnsaved(cfg) // there is no archive, or the standby's own archiver continues
	}
	l, err := m.openLedger(cfg, c)
	if err != nil && !errors.Is(err, errNoSpool) {
		return err
	}
	if !l.Saved && (c.Timeline() != l.Led || disk.Exists(cfg.DataPath(BackupLabel))) {
		l.Led = 0 // this is not the data directory that wrote it
	}
	names, err := backlogOf(cfg, c, l)
	if err != nil {
		return err
	}
	if survivor != nil {
		var unchecked []string // a demoted primary queues its WAL also if the remote doesn't answer
		if survivor.Remote {
			if unchecked, err = QueuedFiles(cfg); err != nil {
				return err
			}
		}
		if names, err = m.survivingBacklog(ctx, cfg, c, *survivor, append(names, unchecked...), &l); err != nil {
			return err
		}
		for _, name := range unchecked {
			if !slices.Contains(names, name) {
				err = errors.Join(err, dequeue(cfg, name))
			}
		}
		if err != nil {
			return err
		}
	}
	_ = writeSpooled(cfg, spoolLedger, l) // records whose files they are; on a full disk they are archived anyway
	if err := m.queueWAL(ctx, cfg, names); err != nil {
		return err
	}
	l.Saved, l.Linked = l.Led != 0, holdsWAL(linkPath(cfg, ""))
	if err := writeSpooled(cfg, spoolLedger, l); err != nil {
		m.Log.Warn("the WAL backlog is queued or archived, but that could not be recorded", "err", err)
	}
	return nil
}

// controlForBacklog reads the control file. If it is unreadable and a reinitialization is about to replace it, the
// header of the first waiting segment supplies what is needed: the system identifier and the segment size.
func (m *Manager) controlForBacklog(ctx context.Context, survivor *events.Upstream) (pgdata.Control, error) {
	c, err := m.Control(ctx)
	switch {
	case !errors.Is(err, ErrBroken):
		return c, err
	case survivor == nil:
		return pgdata.Control{}, nil // no server starts on it
	}
	cfg := m.Config()
	ready, err := ReadyFiles(cfg)
	if i := slices.IndexFunc(ready, pgdata.SegmentName.MatchString); i >= 0 {
		return segmentHeader(cfg.WALPath(ready[i]))
	}
	return pgdata.Control{}, err
}

// forgetUnsaved makes the ledger forget the timeline that this member wrote, unless its backlog was saved. The local files no
// longer show which of its segments were archived, so this member must not publish them as archived.
func forgetUnsaved(c Config) error {
	var l archiveLedger
	if err := readSpooled(c, spoolLedger, &l); err != nil || l.Led == 0 || l.Saved {
		return err
	}
	l.Led = 0
	return writeSpooled(c, spoolLedger, l)
}

// backlogOf lists the files that wait for the archiver. It adds complete segments that have no status file, because a
// power failure can lose a .ready file.
func backlogOf(c Config, control pgdata.Control, l archiveLedger) ([]string, error) {
	_, names, err := waitingFiles(c)
	if err != nil || l.Led == 0 || l.Saved {
		return names, err
	}
	written, err := WALFrom(c, control, l.Known.To)
	for _, name := range written[:max(len(written)-1, 0)] {
		if pgdata.ParseTimelineHex(name[:8]) == l.Led && !isDone(c, name) &&
			!disk.Exists(statusPath(c, name, statusReady)) {
			names = append(names, name)
		}
	}
	return names, err
}

// survivingBacklog drops the files that are not part of the survivor's history. In the archive, a segment that extends beyond
// the fork could lead a recovery past the fork, and a history file could lead it onto an abandoned timeline.
func (m *Manager) survivingBacklog(
	ctx context.Context, cfg Config, c pgdata.Control, survivor events.Upstream, names []string, l *archiveLedger,
) ([]string, error) {
	l.Last = ""
	all := func(string) bool { return true }
	if err := disk.RemoveEach(ctx, SpoolPath(cfg, SpoolReceived), all); err != nil || len(names) == 0 && l.Led == 0 {
		return nil, err
	}
	up, err := m.upstreamPosition(ctx, survivor)
	if err != nil {
		return nil, err
	}
	theirs := pgdata.WALHistory{Size: events.LSN(c.WALSegmentSize)}
	shared := map[events.Timeline]bool{}
	for _, name := range append(slices.Clone(names), pgdata.HistoryFile(l.Led)) {
		tl := pgdata.ParseTimelineHex(name[:8])
		if _, asked := shared[tl]; !asked {
			if shared[tl], err = m.sharesTimeline(ctx, c, tl, up, survivor); err != nil {
				return nil, err
			}
		}
	}
	if l.Led != 0 && (!shared[l.Led] || l.Led == up.Timeline) {
		l.Led, l.Known = 0, events.Archived{} // the survivor may write other WAL under these names, which is not archived yet
	}
	return slices.DeleteFunc(names, func(name string) bool {
		tl := pgdata.ParseTimelineHex(name[:8])
		fork, ancestor := up.Lineage.ForkOf(tl)
		if pgdata.IsHistory(name) { // recovery stops searching for the newest timeline at the first missing number
			return up.SystemID != c.SystemID || tl >= up.Timeline || ancestor && !shared[tl]
		}
		at, _ := theirs.Start(name[:24])
		if tl == up.Timeline && up.Recovering && survivor.Remote { // the roles are being swapped, and the timeline has not ended yet
			fork, ancestor = up.LSN, true
		}
		return !ancestor || !shared[tl] || at >= theirs.Floor(fork)
	}), nil
}

// sharesTimeline reports whether a timeline here is the one that the upstream has under that number.
func (m *Manager) sharesTimeline(
	ctx context.Context, c pgdata.Control, tl events.Timeline, up upstreamPosition, upstream events.Upstream,
) (bool, error) {
	if _, ancestor := up.Lineage.ForkOf(tl); up.SystemID != c.SystemID || !ancestor && tl != up.Timeline {
		return false, nil
	}
	if own, ok, err := pgdata.ReadLineage(m.Config().DataDir, tl); err != nil || !ok || !pgdata.SameSwitches(own, up.Lineage.Before(tl)) {
		return false, nil
	}
	why, err := m.timelineCollision(ctx, c, tl, up, upstream)
	return why == "", err
}

// disownBacklog marks all waiting files as archived. It runs after pg_rewind, which copies the source's .ready files
// and links. The source archives those, and this member would archive them again.
func disownBacklog(c Config) error {
	names, err := ReadyFiles(c)
	for _, name := range names {
		err = errors.Join(err, markDone(c, name))
	}
	return errors.Join(err, os.RemoveAll(linkPath(c, "")))
}

// HoldLastSegment must be called before a start as a standby. It applies to a primary that was shut down because its
// cluster became a standby cluster. A cluster that follows it through the archive needs its shutdown checkpoint, or
// this cluster cannot follow that one later. The segment is incomplete, so it is queued only once the server is in
// recovery and can never add to it (S41).
func (m *Manager) HoldLastSegment(ctx context.Context) error {
	cfg := m.Config()
	if cfg.Standby == nil {
		return nil
	}
	c, err := m.Control(ctx)
	if err != nil || c.State != pgdata.StateShutDown {
		return nil // the start reports what is wrong
	}
	mode, err := m.archiveSetting(ctx, cfg, "archive_mode")
	if on, known := pgconf.ParseBool(mode); err != nil || known && !on {
		return err
	}
	end, _, err := m.ShutdownLSN(ctx)
	if err != nil {
		return err
	}
	m.archive.mu.Lock()
	defer m.archive.mu.Unlock()
	l, err := m.openLedger(cfg, c)
	if err != nil {
		return err
	}
	l.Last, l.End = c.WALFile(c.CheckpointTL, end-1), end
	held := SpoolPath(cfg, SpoolReceived, l.Last)
	if err := errors.Join(os.RemoveAll(held), copyWALFile(ctx, cfg, cfg.WALPath(l.Last), held)); err != nil {
		return err
	}
	return writeSpooled(cfg, spoolLedger, l)
}

// unarchivedLast returns the timeline of the segment that HoldLastSegment has kept, until that is archived.
func unarchivedLast(c Config) events.Timeline {
	var l archiveLedger
	if c.Standby == nil || readSpooled(c, spoolLedger, &l) != nil ||
		l.Last == "" && (l.LastQueued == "" || QueuedPath(c, l.LastQueued) == "") {
		return 0
	}
	return pgdata.ParseTimelineHex(cmp.Or(l.Last, l.LastQueued)[:8])
}

// finalArchiveTimeout is how long archiving one file may take when the agent shuts down.
const finalArchiveTimeout = 30 * time.Second

// FinishArchiving archives the queue when the agent shuts down. If led is true, the server was the cluster's primary
// until it stopped, so after a clean shutdown its backlog is archived too. It stops at the first failure and leaves the
// rest for the next start. It does nothing while a server runs, because that server needs its next agent at once.
func (m *Manager) FinishArchiving(ctx context.Context, led bool) error {
	cfg := m.Config()
	queued, ready, err := waitingFiles(cfg)
	if err != nil || len(queued)+len(ready) == 0 {
		return err
	}
	c, err := m.Control(ctx)
	if err != nil || m.mayRun() {
		return err
	}
	if len(ready) > 0 && (!led || c.State != pgdata.StateShutDown) {
		return nil // see ErrUnchecked
	}
	if spooledFor(cfg, c.SystemID) != nil {
		queued = nil
	}
	if len(queued)+len(ready) > 0 {
		m.Log.Info("archiving the WAL that is left", "files", len(queued)+len(ready))
	}
	for _, name := range queued {
		if err := m.pushQueued(ctx, cfg, name, finalArchiveTimeout); err != nil {
			return err
		}
	}
	m.archive.finishing.Store(true)
	defer m.archive.finishing.Store(false)
	for _, name := range ready {
		if err := m.pushWAL(ctx, cfg, cfg.WALPath(name), finalArchiveTimeout); err != nil {
			return err
		}
		if err := markDone(cfg, name); err != nil {
			return err
		}
	}
	return nil
}
