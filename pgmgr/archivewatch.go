package pgmgr

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// ArchivePeers is what the caller knows of the cluster.
type ArchivePeers struct {
	// Ready is true if the local server answered the last probe.
	Ready bool
	// Sound is true if this standby streams or leads a standby cluster, so that its WAL is part of the cluster's history.
	Sound bool
	// Known is what the other members know to be archived.
	Known []events.Archived
	// Untracked is true if the primary does not publish what it has archived, because it runs Patroni or an earlier
	// release.
	Untracked bool
}

// archiveWatch is what one survey remembers for the next.
type archiveWatch struct {
	// head is the first file that waits for PostgreSQL's archiver. ask is when to check why it is still waiting.
	head    string
	ask     time.Time
	failing string
	// gapAt is when to ask the archive for a gap again.
	gapAt time.Time
	// full is set once it was logged that this standby has no room to keep more segments.
	full bool
}

// gap is a range of WAL that a new primary could not supply to the archive.
type gap struct {
	From events.LSN `json:"from"`
	To   events.LSN `json:"to"`
	// Segments describes the range for the operator.
	Segments string `json:"segments"`
}

// survey is one check of a running server's WAL against what is known to be archived.
type survey struct {
	*Manager
	cfg     Config
	history walHistory
	ledger  ledger
	// at is how far WAL is on disk.
	at events.LSN
}

// ArchiveReport returns the last survey's result, which the next observation will include.
func (m *Manager) ArchiveReport() events.Archiving { return deref(m.archive.report.Load()) }

// archiveInput is what a survey needs from an observation. The survey does not use the monitor's connection, so it
// never delays the observer.
type archiveInput struct {
	mode       string
	pid        int
	recovering bool
	timeline   events.Timeline
	flushed    events.LSN
}

func archiveInputOf(st events.PostgresState, mode string) *archiveInput {
	return &archiveInput{mode: mode, pid: st.PID, recovering: st.InRecovery, timeline: st.Timeline, flushed: FlushedLSN(st)}
}

// SurveyArchive keeps track of what is archived (S43). A standby keeps the segments that are not known to be archived,
// and a new primary queues them. Call it about once a second. It may run concurrently with any operation, and Observe
// reports the result. queued is how many files wait for ArchiveQueued.
func (m *Manager) SurveyArchive(ctx context.Context, peers ArchivePeers) (queued int, err error) {
	cfg := m.config()
	mode := deref(m.archive.seen.Load()).mode
	if (mode == "" || mode == "off") && !exists(cfg.spool()) {
		m.archive.report.Store(nil)
		return 0, nil
	}
	// While an operation holds the lock to save the backlog, the files are still counted.
	stuck := m.ArchiveReport().Failing
	if m.archive.mu.TryLock() {
		if peers.Ready {
			err = m.surveyServer(ctx, cfg, peers)
		} else {
			m.archive.watch.failing = ""
		}
		stuck = m.archive.watch.failing
		m.archive.mu.Unlock()
	}
	var l ledger
	var g gap
	names, unlisted := archivableIn(cfg.spool(spoolQueue))
	ready, unready := cfg.readyFiles()
	err = errors.Join(err, unlisted, unready, cfg.readSpooled(spoolLedger, &l), cfg.readSpooled(spoolGap, &g))
	if mode == "off" {
		ready = nil
	}
	r := events.Archiving{Known: l.Known, Waiting: len(names) + len(ready), Gap: g.Segments}
	if r.Waiting == 0 {
		m.archive.failure.Store(nil)
	} else {
		r.Failing = orDefault(deref(m.archive.failure.Load()), stuck)
		r.Since = min(oldestOf(names, func(name string) string { return cfg.spool(spoolQueue, name) }),
			oldestOf(ready, func(name string) string { return cfg.statusPath(name, statusReady) }))
	}
	m.archive.report.Store(&r)
	return len(names), err
}

// oldestOf returns when the first history file or the first segment was written, in Unix seconds. If there is none, it
// returns the current time.
func oldestOf(names []string, path func(string) string) int64 {
	oldest := time.Now()
	for _, name := range names {
		if at := modified(path(name)); !at.IsZero() && at.Before(oldest) {
			oldest = at
		}
		if !pgdata.IsHistory(name) {
			break
		}
	}
	return oldest.Unix()
}

func (m *Manager) surveyServer(ctx context.Context, cfg Config, peers ArchivePeers) (err error) {
	seen, c := m.archive.seen.Load(), m.knownControl()
	if seen == nil || seen.pid == 0 || seen.pid != m.foreignPostmaster() || seen.recovering != m.isStandbyDir() || c.WALSegmentSize <= 0 {
		return nil // what runs now has not been observed yet
	}
	s := survey{Manager: m, cfg: cfg, at: seen.flushed}
	if s.history, err = cfg.walHistory(seen.timeline, c); err != nil {
		return err
	}
	for exists(cfg.statusPath(s.history.segment(s.at), statusDone)) { // segments that were completed since
		s.at = s.history.floor(s.at) + s.history.size
	}
	if s.ledger, err = m.openLedger(cfg, c); err != nil {
		return err
	}
	switch {
	case seen.mode == "off":
		s.ledger = ledger{Cluster: s.ledger.Cluster}
		err = s.dropReceived(^events.LSN(0))
	case seen.recovering:
		err = errors.Join(s.asStandby(ctx, peers, seen.mode == "always"), s.unblockStandby(ctx, seen.mode == "always"))
	default:
		err = s.asPrimary(ctx, peers, seen.mode == "always")
	}
	return errors.Join(err, s.checkGap(ctx), cfg.writeSpooled(spoolLedger, s.ledger))
}

func (s *survey) asStandby(ctx context.Context, peers ArchivePeers, always bool) error {
	l := &s.ledger
	if peers.Sound {
		if err := s.queueLeftovers(ctx, always); err != nil {
			return err
		}
	}
	if s.cfg.Standby != nil || peers.Untracked { // the upstream does not publish what it archives
		l.Known = events.Archived{}
		return s.dropReceived(^events.LSN(0))
	}
	if fork, ended := s.history.lineage.ForkOf(l.Led); ended && l.Saved {
		if err := s.advance(s.history.floor(fork), l.Led); err != nil {
			return err
		}
	}
	if err := s.learn(peers.Known); err != nil {
		return err
	}
	known := s.history.within(l.Known)
	switch {
	case always:
		return s.dropReceived(^events.LSN(0))
	case known.Timeline == 0:
		return nil // after a start the standby may not have reached that timeline yet
	}
	return errors.Join(s.dropReceived(known.To), s.keepReceived(ctx, known.To))
}

// queueLeftovers queues the unarchived WAL of a former primary that was started without an upstream.
func (s *survey) queueLeftovers(ctx context.Context, always bool) error {
	ready, err := s.cfg.readyFiles()
	if err == nil && !always {
		err = s.queue(ctx, s.cfg, ready)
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
	if err := os.Rename(s.cfg.spool(spoolReceived, l.Last),
		s.cfg.spool(spoolQueue, l.Last)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	l.Last = ""
	return atomicfile.SyncDir(s.cfg.spool(spoolQueue))
}

// learn adds what other members know to be archived, and removes those files from the queue.
func (s *survey) learn(others []events.Archived) error {
	queued, err := archivableIn(s.cfg.spool(spoolQueue))
	if err != nil {
		return err
	}
	for _, other := range others {
		own, other := s.history.within(s.ledger.Known), s.history.within(other)
		switch {
		case other.Timeline == 0:
			continue
		case own.Timeline != 0 && other.From <= own.To && own.From <= other.To:
			s.ledger.Known = events.Archived{
				Timeline: max(own.Timeline, other.Timeline), From: min(own.From, other.From), To: max(own.To, other.To),
			}
		case other.To > own.To && len(queued) == 0 && s.ledger.Led != s.history.timeline:
			s.ledger.Known = other // only with an empty queue, since queued files may still close the gap
		}
		for _, name := range queued {
			if s.history.covers(other, name) {
				err = errors.Join(err, os.RemoveAll(s.cfg.spool(spoolQueue, name)))
			}
		}
	}
	return err
}

// advance moves the end of the range that is known to be archived forward, at most to limit. It covers only WAL that
// this member is responsible for. Everything that the member had to supply has been queued. Everything that it wrote on
// the timeline is queued, waits for the archiver, or is archived.
func (s *survey) advance(limit events.LSN, led events.Timeline) error {
	known := s.history.within(s.ledger.Known)
	queued, err := archivableIn(s.cfg.spool(spoolQueue))
	if err != nil || known.Timeline == 0 || known.Timeline > led {
		return err
	}
	if slices.ContainsFunc(queued, pgdata.IsHistory) || exists(s.cfg.statusPath(pgdata.HistoryFile(led), statusReady)) {
		return nil
	}
	var lacks gap
	if err := s.cfg.readSpooled(spoolGap, &lacks); err != nil {
		return err
	}
	for ; known.To < limit; known.To += s.history.size {
		if lacks.From <= known.To && known.To < lacks.To { // not this member's responsibility: the range restarts after the gap
			known.From = known.To + s.history.size
			continue
		}
		name := s.history.segment(known.To)
		waits := exists(s.cfg.walPath(name)) && !exists(s.cfg.statusPath(name, statusDone))
		if waits && !s.ledger.Saved || slices.Contains(queued, name) {
			break
		}
	}
	known.Timeline = led
	s.ledger.Known = known
	return nil
}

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
	params, _ := s.cfg.serverParameters(130000)
	mb, _ := pgconf.ParseMB(params["wal_keep_size"])
	safe := events.LSN(mb) << 20 / 2
	if s.at <= from+safe {
		s.archive.watch.full = false
		return nil
	}
	kept, err := archivableIn(s.cfg.spool(spoolReceived))
	if err != nil {
		return err
	}
	complete, err := listWAL(s.cfg.dataPath("pg_wal/archive_status"), statusDone)
	room := s.cfg.ArchiveKeep/int64(s.history.size) - int64(len(kept))
	for _, name := range complete {
		at, ok := s.history.start(name)
		if !ok || at < from || at+s.history.size > s.at-safe || name != s.history.segment(at) || slices.Contains(kept, name) {
			continue
		}
		if room--; room < 0 {
			if !s.archive.watch.full && s.cfg.ArchiveKeep > 0 {
				s.log.Warn("the primary's archiving lags by more than regent.archive_keep_size; if the primary is lost now, the archive may get a gap")
			}
			s.archive.watch.full = true
			break
		}
		if err := s.cfg.copyWALFile(ctx, s.cfg.walPath(name),
			s.cfg.spool(spoolReceived, name)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("keep %s until it is archived: %w", name, err)
		}
	}
	return err
}

func (s *survey) asPrimary(ctx context.Context, peers ArchivePeers, always bool) error {
	if err := s.learn(peers.Known); err != nil {
		return err
	}
	ready, err := s.cfg.readyFiles()
	if err != nil {
		return err
	}
	l, h := &s.ledger, s.history
	l.Last = ""
	switch known := h.within(l.Known); {
	case known.Timeline == 0:
		l.Known = s.firstKnown(ready)
	case l.Led != h.timeline && !always:
		if err := s.inherit(ctx, known); err != nil {
			return fmt.Errorf("queue the WAL that the former primary may not have archived: %w", err)
		}
	}
	l.Led, l.Saved = h.timeline, false
	return errors.Join(s.dropReceived(^events.LSN(0)), s.advance(h.floor(s.at), h.timeline), s.unblock(ctx, ready))
}

// firstKnown returns where a primary starts tracking when nothing is known about earlier WAL.
func (s *survey) firstKnown(ready []string) events.Archived {
	h := s.history
	first := events.Archived{Timeline: h.timeline, To: h.floor(s.at)}
	for _, name := range ready {
		if at, ok := h.start(name); ok && at >= h.begins() {
			first.To = min(first.To, at)
		}
	}
	if len(h.lineage) > 0 && slices.Contains(ready, pgdata.HistoryFile(h.timeline)) {
		first = events.Archived{Timeline: h.lineage[len(h.lineage)-1].Timeline, To: h.begins()}
	}
	first.From = first.To
	return first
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

// supply queues a file, and reports whether this member has it.
func (s *survey) supply(ctx context.Context, name string) (bool, error) {
	to := s.cfg.spool(spoolQueue, name)
	if exists(s.cfg.statusPath(name, statusReady)) || os.Rename(s.cfg.spool(spoolReceived, name), to) == nil {
		return true, atomicfile.SyncDir(s.cfg.spool(spoolQueue))
	}
	err := s.cfg.copyWALFile(ctx, s.cfg.walPath(name), to)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	if err == nil {
		err = s.cfg.markDone(name) // without a status a checkpoint would hand it to the archiver as well
	}
	return true, err
}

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
		w.head, w.ask, w.failing = "", time.Now().Add(stuckAfter), ""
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
	// This is not part of the monitoring query, because before PostgreSQL 15 it waits for the statistics collector.
	failed, err := s.askIn(ctx, s.cfg.database(),
		"SELECT last_failed_wal FROM pg_catalog.pg_stat_archiver WHERE last_failed_time > coalesce(last_archived_time, '-infinity')")
	if err != nil || len(failed) == 0 || !slices.Contains(ready, failed[0]) {
		return nil
	}
	w.failing = "archive " + failed[0] + ": PostgreSQL's archiver is failing; see PostgreSQL's log"
	if !s.archive.pushing.TryLock() {
		return nil
	}
	defer s.archive.pushing.Unlock()
	for _, name := range ready[slices.Index(ready, failed[0]):] {
		if !s.archivedAlready(ctx, s.cfg, s.cfg.walPath(name)) {
			break
		}
		s.log.Warn("archive_command refused a file that is already in the archive; it is marked as archived", "file", name)
		if err := s.cfg.markDone(name); err != nil {
			return err
		}
		w.failing = ""
		s.cfg.signalProcess(pgproc.KindArchiver, syscall.SIGUSR1) // after three failures it sleeps for a minute
	}
	return nil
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
