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
	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// ArchivePeers is what the caller knows of the cluster.
type ArchivePeers struct {
	// Ready is true if the local server answered the last probe.
	Ready bool
	// Sound is true if this standby streams, or leads a standby cluster and is not known to have diverged. Its WAL is then
	// part of the cluster's history.
	Sound bool
	// Known is what the other members know to be archived.
	Known []events.Archived
	// Untracked is true if this member's leader does not publish what is archived, because it runs Patroni or an earlier
	// release, or if this member is the standby leader. It then asks the archive itself.
	Untracked bool
	// LeaderBehind is true while another member that leads fails at archiving, or has yet to archive up to its own timeline. A file
	// at which the command fails here is then left to that member, because a destination may be down for this host alone.
	LeaderBehind bool
}

// archiveWatch is what one survey remembers for the next.
type archiveWatch struct {
	// head is the first file that waits for PostgreSQL's archiver. ask is when to check why it is still waiting.
	head    string
	ask     time.Time
	failing string
	// explained is when the agent last ran archive_command on it.
	explained time.Time
	// gapAt is when to ask the archive for a gap again.
	gapAt time.Time
	// askAt is when a standby asks the archive again, askPause after an answer that brought nothing new.
	askAt    time.Time
	askPause time.Duration
	// full is set once it was logged that this standby has no room to keep more segments.
	full bool
}

// archiveGap is a range of WAL that a new primary could not supply to the archive.
type archiveGap struct {
	From events.LSN `json:"from"`
	To   events.LSN `json:"to"`
	// Segments describes the range for the operator.
	Segments string `json:"segments"`
}

// archiveSurvey is one check of a running server's WAL against what is known to be archived.
type archiveSurvey struct {
	*Manager
	cfg     Config
	history pgdata.WALHistory
	ledger  archiveLedger
	// at is how far WAL is on disk.
	at events.LSN
	// supplied counts the files that this survey has copied to the queue.
	supplied int
	waiting  *waitingList
}

// waitingList is a result of waitingFiles that serves a whole survey, because archive_status has an entry for each file of pg_wal.
type waitingList struct {
	made  bool
	ready []string
}

// files is waitingFiles. It lists archive_status again only if there is a queue, or if the first file waits no longer.
func (l *waitingList) files(c Config) (queued, ready []string, err error) {
	if l.made && (len(l.ready) == 0 || disk.Exists(statusPath(c, l.ready[0], statusReady))) {
		if queued, err = QueuedFiles(c); len(queued) == 0 {
			return nil, l.ready, err
		}
	}
	queued, l.ready, err = waitingFiles(c)
	l.made = err == nil
	return queued, l.ready, err
}

// ArchiveReport returns the last survey's result, which the next observation will include.
func (m *Manager) ArchiveReport() events.Archiving {
	r := Deref(m.archive.report.Load())
	r.Last = unarchivedLast(m.Config()) // not from a survey, which may come after the first observation of the standby
	return r
}

// archiveInput is what a survey needs from an observation. The survey does not use the monitor's connection, so it
// never delays the observer.
type archiveInput struct {
	mode       string
	pid        int
	recovering bool
	streaming  bool
	timeline   events.Timeline
	flushed    events.LSN
}

// noteObservation gives the next survey an observation in which the server answered.
func (m *Manager) noteObservation(st events.PostgresState, mode string) {
	m.archive.seen.Store(&archiveInput{
		mode: mode, pid: st.PID, recovering: st.InRecovery, streaming: st.Streaming, timeline: st.Timeline, flushed: FlushedLSN(st),
	})
}

// SurveyArchive keeps track of what is archived (S43). A standby keeps the segments that are not known to be archived,
// and a new primary queues them. Call it about once a second. It may run concurrently with any operation, and Observe
// reports the result. queued is how many files wait for ArchiveQueued.
func (m *Manager) SurveyArchive(ctx context.Context, peers ArchivePeers) (queued int, err error) {
	cfg := m.Config()
	mode := Deref(m.archive.seen.Load()).mode
	if (mode == "" || mode == "off") && !disk.Exists(SpoolPath(cfg)) {
		m.archive.report.Store(nil)
		return 0, nil
	}
	var waiting waitingList
	// While an operation holds the lock to save the backlog, the files are still counted.
	stuck := m.ArchiveReport().Failing
	if m.archive.mu.TryLock() {
		if peers.Ready && m.Hidden() == nil {
			err = m.surveyServer(ctx, cfg, peers, &waiting)
		} else {
			m.archive.watch.failing, m.archive.watch.explained = "", time.Time{}
		}
		stuck = m.archive.watch.failing
		m.archive.mu.Unlock()
	}
	var l archiveLedger
	var g archiveGap
	names, ready, unlisted := waiting.files(cfg)
	err = errors.Join(err, unlisted, readSpooled(cfg, spoolLedger, &l), readSpooled(cfg, spoolGap, &g))
	if mode == "off" {
		ready = nil
	}
	// After a promotion the history file is archived first. While it waits, the command has not succeeded on this primary yet.
	works := m.archive.archiverMoved(ready) && peers.Ready && stuck == "" && !slices.ContainsFunc(ready, pgdata.IsHistory)
	ownArchive := mode == "always" // restore_command may read another member's
	m.archive.trusted.Store(!ownArchive && !peers.LeaderBehind && (works || !m.runsAsPrimary()))
	r := events.Archiving{Known: l.Known, Of: l.Cluster, Waiting: len(names) + len(ready), Gap: g.Segments}
	if r.Waiting == 0 {
		m.archive.failure.Store(nil)
	} else {
		r.Failing = cmp.Or(Deref(m.archive.failure.Load()), stuck)
		r.Since = min(oldestOf(names, func(name string) string { return QueuedPath(cfg, name) }),
			oldestOf(ready, func(name string) string { return statusPath(cfg, name, statusReady) }))
	}
	m.archive.report.Store(&r)
	return len(names), err
}

// oldestOf returns when the first history file or the first segment was written, in Unix seconds. If there is none, it
// returns the current time.
func oldestOf(names []string, path func(string) string) int64 {
	oldest := time.Now()
	for _, name := range names {
		if at := disk.Modified(path(name)); !at.IsZero() && at.Before(oldest) {
			oldest = at
		}
		if !pgdata.IsHistory(name) {
			break
		}
	}
	return oldest.Unix()
}

func (m *Manager) surveyServer(ctx context.Context, cfg Config, peers ArchivePeers, waiting *waitingList) (err error) {
	seen, c := m.archive.seen.Load(), m.KnownControl()
	if seen == nil || seen.pid == 0 || seen.pid != m.ForeignPostmaster() || seen.recovering != m.IsStandbyDir() || c.WALSegmentSize <= 0 {
		return nil // what runs now has not been observed yet
	}
	s := archiveSurvey{Manager: m, cfg: cfg, at: seen.flushed, waiting: waiting}
	if s.history, err = HistoryOf(cfg, seen.timeline, c); err != nil {
		return err
	}
	s.history.Lineage = Straightened(s.history.Lineage)
	for isDone(cfg, s.history.Segment(s.at)) { // segments that were completed since
		s.at = s.history.Floor(s.at) + s.history.Size
	}
	if s.ledger, err = m.openLedger(cfg, c); err != nil {
		return err
	}
	switch {
	case seen.mode == "off":
		s.ledger = archiveLedger{Cluster: s.ledger.Cluster}
		err = s.dropReceived(^events.LSN(0))
	case seen.recovering:
		err = errors.Join(s.asStandby(ctx, peers, seen.mode == "always"), s.unblockStandby(ctx, seen.mode == "always"))
	default:
		err = s.asPrimary(ctx, peers, seen.mode == "always")
	}
	// Recycling would overwrite a linked segment, or one that the agent has put into pg_wal for archive_command. The latter is
	// safe if the server runs an archiver, because it then respects the .ready mark.
	s.ledger.Linked = holdsWAL(linkPath(cfg, ""))
	shared := s.ledger.Linked || !m.hasArchiver() && holdsWAL(SpoolPath(cfg, SpoolQueue))
	return errors.Join(err, m.stopRecycling(ctx, cfg, shared), s.checkGap(ctx), writeSpooled(cfg, spoolLedger, s.ledger))
}

// holdsWAL is true for a directory that cannot be listed, too.
func holdsWAL(dir string) bool {
	names, err := ArchivableIn(dir)
	return err != nil || len(names) > 0
}

func (s *archiveSurvey) asStandby(ctx context.Context, peers ArchivePeers, always bool) error {
	l := &s.ledger
	if peers.Sound {
		if err := s.queueLeftovers(ctx, always); err != nil {
			return err
		}
	}
	fork, ended := s.history.Lineage.ForkOf(l.Led)
	if ended && !always && s.cfg.Standby == nil { // a standby cluster may have diverged as a whole
		if err := s.queueBeforeFork(ctx); err != nil {
			return err
		}
	}
	if ended && l.Saved {
		if err := s.advance(s.history.Floor(fork), l.Led); err != nil {
			return err
		}
	}
	// The new range may begin after the old one ended. The WAL between them is not archived, and must be queued before it is dropped.
	before := l.Known
	if err := s.learn(peers.Known, always); err != nil {
		return err
	}
	known := s.history.Within(l.Known)
	if was := s.history.Within(before); was.Timeline != 0 && was.To < known.From && !always && s.cfg.Standby == nil {
		if err := s.queueSkipped(ctx, was.To, known.From); err != nil {
			l.Known = before // the segments are kept until they are queued
			return err
		}
	}
	switch untracked := s.cfg.Standby != nil || peers.Untracked; {
	case always:
		if untracked {
			l.Known = events.Archived{} // nothing would extend it
		}
		return s.dropReceived(^events.LSN(0))
	case untracked:
		return s.keepUntracked(ctx, peers.Untracked)
	case known.Timeline == 0:
		return nil // after a start the standby may not have reached that timeline yet
	}
	return errors.Join(s.dropReceived(known.To), s.keepReceived(ctx, known.To))
}

// queueBeforeFork is for a former primary that restore_command has taken onto a later timeline, without a comparison. Its next
// restartpoint removes the backlog. The new history tells which of those files have survived (S41).
func (s *archiveSurvey) queueBeforeFork(ctx context.Context) error {
	_, ready, err := s.waiting.files(s.cfg)
	if err != nil {
		return err
	}
	return s.queueWAL(ctx, s.cfg, slices.DeleteFunc(slices.Clone(ready), func(name string) bool {
		_, ancestor := s.history.Lineage.ForkOf(pgdata.ParseTimelineHex(name[:8]))
		at, isSegment := s.history.Start(name)
		return !ancestor || isSegment && name != s.history.Segment(at)
	}))
}

// queueLeftovers queues the unarchived WAL of a former primary that was started without an upstream.
func (s *archiveSurvey) queueLeftovers(ctx context.Context, always bool) error {
	_, ready, err := s.waiting.files(s.cfg)
	if err == nil && !always {
		err = s.queueWAL(ctx, s.cfg, ready)
	}
	l := &s.ledger
	if err != nil || l.Last == "" {
		return err
	}
	tl := pgdata.ParseTimelineHex(l.Last[:8])
	newer, err := pgdata.NewerHistories(s.cfg.DataDir, tl)
	if err != nil {
		return err
	}
	for _, other := range newer {
		if fork, ok := other.ForkOf(tl); ok && fork < l.End {
			l.Last = "" // another cluster forked from this timeline before the segment's end
			return nil
		}
	}
	if err := os.Rename(SpoolPath(s.cfg, SpoolReceived, l.Last),
		SpoolPath(s.cfg, SpoolQueue, l.Last)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	l.Last, l.LastQueued = "", l.Last
	return atomicfile.SyncDir(SpoolPath(s.cfg, SpoolQueue))
}

// learn adds what other members know to be archived, and removes those files from the queue. It removes none if the range
// may be that of another archive: the remote's in a standby cluster, or a member's own with archive_mode=always.
func (s *archiveSurvey) learn(others []events.Archived, always bool) error {
	sameArchive := s.cfg.Standby == nil && !always
	queued, err := QueuedFiles(s.cfg)
	if err != nil {
		return err
	}
	for _, other := range others {
		own, other := s.history.Within(s.ledger.Known), s.history.Within(other)
		switch {
		case other.Timeline == 0:
			continue
		case own.Timeline != 0 && other.From <= own.To && own.From <= other.To: // the ranges touch, so their union has no gap
			s.ledger.Known = events.Archived{
				Timeline: max(own.Timeline, other.Timeline), From: min(own.From, other.From), To: max(own.To, other.To),
			}
		case other.To > own.To && len(queued) == 0 && s.ledger.Led != s.history.Timeline:
			s.ledger.Known = other // only with an empty queue, since queued files may still close the gap
		}
		for _, name := range queued {
			if sameArchive && s.history.Covers(other, name) {
				err = errors.Join(err, dequeue(s.cfg, name))
			}
		}
	}
	return err
}

// advance moves the end of the range that is known to be archived forward, at most to limit. It covers only WAL that
// this member is responsible for. Everything that the member had to supply has been queued. Everything that it wrote on
// the timeline is queued, waits for the archiver, or is archived.
func (s *archiveSurvey) advance(limit events.LSN, led events.Timeline) error {
	known := s.history.Within(s.ledger.Known)
	queued, err := QueuedFiles(s.cfg)
	if err != nil || known.Timeline == 0 {
		return err
	}
	if slices.ContainsFunc(queued, pgdata.IsHistory) || disk.Exists(statusPath(s.cfg, pgdata.HistoryFile(led), statusReady)) {
		return nil
	}
	var lacks archiveGap
	if err := readSpooled(s.cfg, spoolGap, &lacks); err != nil {
		return err
	}
	for ; known.To < limit; known.To += s.history.Size {
		if lacks.From <= known.To && known.To < lacks.To { // not this member's responsibility: the range restarts after the gap
			known.From = known.To + s.history.Size
			continue
		}
		name := s.history.Segment(known.To)
		waits := disk.Exists(s.cfg.WALPath(name)) && !isDone(s.cfg, name)
		if waits && !s.ledger.Saved || slices.Contains(queued, name) {
			break
		}
	}
	known.Timeline = max(known.Timeline, led)
	s.ledger.Known = known
	return nil
}

func (s *archiveSurvey) asPrimary(ctx context.Context, peers ArchivePeers, always bool) error {
	if err := s.learn(peers.Known, always); err != nil {
		return err
	}
	_, ready, err := s.waiting.files(s.cfg)
	if err != nil {
		return err
	}
	l, h := &s.ledger, s.history
	l.Last, l.LastQueued = "", ""
	switch known := s.owed(); {
	case known.Timeline == 0, always && l.Led != h.Timeline: // a standby's archiver never sees the WAL from before its copy or rewind
		l.Known = s.firstKnown(ready)
	case l.Led != h.Timeline:
		if h.Within(l.Known).Timeline == 0 {
			s.Log.Warn("the archive is not known to have any earlier WAL; this member archives what it has, but take a new base backup",
				"from", h.Segment(known.To))
			l.Known = known
		}
		if err := s.inherit(ctx, known); err != nil {
			return fmt.Errorf("queue the WAL that the former primary may not have archived: %w", err)
		}
	}
	l.Led, l.Saved, l.Untracked = h.Timeline, false, false
	return errors.Join(s.dropReceived(^events.LSN(0)), s.advance(h.Floor(s.at), h.Timeline), s.unblock(ctx, ready))
}

// firstKnown returns where a primary starts tracking when nothing is known about earlier WAL.
func (s *archiveSurvey) firstKnown(ready []string) events.Archived {
	h := s.history
	first := events.Archived{Timeline: h.Timeline, To: h.Floor(s.at)}
	for _, name := range ready {
		if at, ok := h.Start(name); ok && at >= h.Begins() {
			first.To = min(first.To, at)
		}
	}
	if len(h.Lineage) > 0 && slices.Contains(ready, pgdata.HistoryFile(h.Timeline)) {
		first = events.Archived{Timeline: h.Lineage[len(h.Lineage)-1].Timeline, To: h.Begins()}
	}
	first.From = first.To
	return first
}

// Deref is the value behind p, zero for nil.
func Deref[T any](p *T) T {
	var zero T
	if p == nil {
		return zero
	}
	return *p
}
