package pgmgr

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// The queue is the WAL that the agent has to archive. It lies in two directories:
//
//   - pg_wal/unarchived has hard links to the backlog of a former primary. They take no time and no space, and are always
//     on the right volume. PostgreSQL must not recycle their files, which it would then overwrite.
//   - The spool has files that PostgreSQL can't reach. The links move there before a rewind or a reinitialization.

const (
	linkDir = "unarchived"
	// spoolConf is included by postgresql.conf. It is a file of its own, because it changes between operations.
	spoolConf  = "postgresql.conf"
	gucRecycle = "wal_recycle"
)

func linkPath(c Config, name string) string { return filepath.Join(c.WALPath(linkDir), name) }

// QueuedFiles lists the queue in the order in which it is archived.
func QueuedFiles(c Config) ([]string, error) {
	names, err := ArchivableIn(linkPath(c, "")) // first, because files move from here to the spool
	spooled, unlisted := ArchivableIn(SpoolPath(c, SpoolQueue))
	if len(names) == 0 || len(spooled) == 0 {
		return append(names, spooled...), errors.Join(err, unlisted)
	}
	names = append(names, spooled...)
	slices.SortFunc(names, func(a, b string) int {
		if pgdata.IsHistory(a) != pgdata.IsHistory(b) {
			return len(a) - len(b)
		}
		return strings.Compare(a, b)
	})
	return slices.Compact(names), errors.Join(err, unlisted)
}

// QueuedPath returns where a queued file is, or "" if it is not queued.
func QueuedPath(c Config, name string) string {
	for _, path := range []string{linkPath(c, name), SpoolPath(c, SpoolQueue, name)} {
		if disk.Exists(path) {
			return path
		}
	}
	return ""
}

func dequeue(c Config, name string) error {
	return errors.Join(os.RemoveAll(linkPath(c, name)), disk.Remove(SpoolPath(c, SpoolQueue, name)))
}

// waitingFiles returns the queue, and the other files that are marked as ready. A queued file has that mark only while it is
// being archived.
func waitingFiles(c Config) (queued, ready []string, err error) {
	queued, err = QueuedFiles(c)
	ready, unlisted := ReadyFiles(c)
	return queued, withoutNames(ready, queued), errors.Join(err, unlisted)
}

// withoutNames deletes some names from all. Both lists may be long.
func withoutNames(all, some []string) []string {
	sorted := slices.Sorted(slices.Values(some))
	return slices.DeleteFunc(all, func(name string) bool { _, found := slices.BinarySearch(sorted, name); return found })
}

// queueWAL takes files of pg_wal over from PostgreSQL's archiver. No restartpoint may be running.
func (m *Manager) queueWAL(ctx context.Context, cfg Config, names []string) error {
	if len(names) == 0 {
		return nil
	}
	m.Log.Info("keeping unarchived WAL until the agent has archived it", "files", len(names), "directory", linkPath(cfg, ""))
	readable := modeFor(cfg, linkPath(cfg, ""))
	unlinkable := errors.Join(m.stopRecycling(ctx, cfg, true), os.MkdirAll(linkPath(cfg, ""), readable|readable&0o440>>2))
	auto, _ := os.ReadFile(cfg.DataPath(AutoConf)) // there may be none
	if value, set := pgconf.LastSetting(string(auto), gucRecycle); set {
		if on, _ := pgconf.ParseBool(value); on {
			unlinkable = errors.New("ALTER SYSTEM has turned " + gucRecycle + " on")
		}
	}
	var rest []string
	for _, name := range names {
		if QueuedPath(cfg, name) == "" && (unlinkable != nil || os.Link(cfg.WALPath(name), linkPath(cfg, name)) != nil) {
			rest = append(rest, name)
		}
	}
	if len(rest) < len(names) && unlinkable == nil {
		if err := errors.Join(atomicfile.SyncDir(linkPath(cfg, "")), atomicfile.SyncDir(cfg.WALPath(""))); err != nil {
			return err
		}
	}
	err := m.saveEach(ctx, cfg, rest, cfg.WALPath, func(name string, saved int) error {
		return copyToSpool(ctx, cfg, cfg.WALPath(name), SpoolQueue, saved)
	})
	for _, name := range names {
		if err == nil {
			err = markDone(cfg, name)
		}
	}
	return err
}

// saveEach calls save for each file, with the number of files that the spool has queued. A file that cannot be saved is
// archived at once.
func (m *Manager) saveEach(
	ctx context.Context, cfg Config, names []string, path func(string) string, save func(name string, saved int) error,
) error {
	if len(names) == 0 {
		return nil
	}
	defer m.Gauge.Begin("saving unarchived WAL")()
	spooled, _ := ArchivableIn(SpoolPath(cfg, SpoolQueue)) // save fails too, then
	saved, size := len(spooled), disk.Size(path(names[len(names)-1]))
	var hidden []string
	defer func() {
		for _, name := range hidden {
			_ = os.WriteFile(statusPath(cfg, name, statusReady), nil, 0o600) // a checkpoint marks it too
		}
	}()
	hide := sync.OnceFunc(func() { hidden = unmarkOthers(cfg, names) })
	for i, name := range names {
		if unsaved := save(name, saved); unsaved == nil {
			saved++
		} else {
			hide()
			if err := m.pushWAL(ctx, cfg, path(name), archiveTimeout); err != nil {
				return fmt.Errorf("%s can't be saved in %s (%w), nor archived: %w", name, SpoolPath(cfg), unsaved, err)
			}
			if err := errors.Join(markDone(cfg, name), os.RemoveAll(linkPath(cfg, name))); err != nil {
				return err
			}
		}
		m.Gauge.Set(int64(i+1)*size, int64(len(names))*size)
	}
	return nil
}

// unmarkOthers removes the .ready marks of all other files, which may have diverged, and returns their names. See
// ErrUnchecked.
func unmarkOthers(c Config, names []string) []string {
	ready, _ := ReadyFiles(c) // a tool can't list them either, then
	return slices.DeleteFunc(withoutNames(ready, names), func(name string) bool { return os.Remove(statusPath(c, name, statusReady)) != nil })
}

// moveQueueOut moves the links to the spool, before the data directory is rewound or replaced. pg_wal loses the segments
// before keep. The others are copied, because pg_rewind or a crash recovery reads them, and may write into them.
func (m *Manager) moveQueueOut(ctx context.Context, keep events.LSN) error {
	cfg := m.Config()
	names, err := ArchivableIn(linkPath(cfg, ""))
	if err != nil || !disk.Exists(linkPath(cfg, "")) {
		return m.backlogError(err)
	}
	m.archive.mu.Lock()
	defer m.archive.mu.Unlock()
	link := func(name string) string { return linkPath(cfg, name) }
	err = errors.Join(MakeSpool(cfg), m.saveEach(ctx, cfg, names, link, func(name string, saved int) error {
		return m.withoutCommands(ctx, func() error { return moveOut(ctx, cfg, name, keep, saved) })
	}))
	var l archiveLedger
	if err == nil && readSpooled(cfg, spoolLedger, &l) == nil && l.Linked {
		l.Linked = false
		_ = writeSpooled(cfg, spoolLedger, l) // else this member merely publishes less
	}
	return m.backlogError(err)
}

func moveOut(ctx context.Context, c Config, name string, keep events.LSN, saved int) error {
	from, to := linkPath(c, name), SpoolPath(c, SpoolQueue, name)
	header, start, err := segmentPlace(from)
	if !disk.Exists(from) {
		return nil // it has been archived meanwhile
	}
	unneeded := pgdata.SegmentName.MatchString(name) && err == nil && start+events.LSN(header.WALSegmentSize) <= keep
	if unneeded && os.Link(from, to) == nil {
		err = atomicfile.SyncDir(filepath.Dir(to))
	} else {
		err = copyToSpool(ctx, c, from, SpoolQueue, saved)
	}
	if err == nil && (unneeded || disk.SameFile(to, c.WALPath(name))) {
		err = os.RemoveAll(c.WALPath(name))
	}
	if err != nil {
		return err
	}
	return os.Remove(from)
}

// segmentPlace reads a segment's header, and the position at which the header says that the segment starts.
func segmentPlace(path string) (header pgdata.Control, start events.LSN, err error) {
	var address [8]byte
	header, err = segmentHeader(path)
	err = errors.Join(err, pgdata.ReadAt(path, address[:], 8))
	return header, events.LSN(binary.NativeEndian.Uint64(address[:])), err
}

var errRecycled = errors.New("PostgreSQL ran with wal_recycle on, and overwrote it")

// segmentRecycled reports whether PostgreSQL has reused a linked segment. It writes the first page first.
func segmentRecycled(path string) bool {
	name := filepath.Base(path)
	header, start, err := segmentPlace(path)
	if err != nil || !pgdata.SegmentName.MatchString(name) || header.WALSegmentSize <= 0 {
		return false
	}
	named, ok := header.SegmentStart(name)
	return ok && named != start
}

// recyclingConf returns the content of spoolConf.
func recyclingConf(stop bool) string {
	const header = "# Written by Regent. It turns wal_recycle off while this member has WAL to archive.\n"
	if stop {
		return header + gucRecycle + " = off\n"
	}
	return header
}

// stopRecycling turns wal_recycle off, or leaves it to the configuration again. PostgreSQL then deletes old segments
// instead of reusing their files, so neither a link nor a file that a command is reading can change.
func (m *Manager) stopRecycling(ctx context.Context, cfg Config, stop bool) error {
	content := recyclingConf(stop)
	was, _ := os.ReadFile(SpoolPath(cfg, spoolConf)) // a missing file sets nothing
	if string(was) == content {
		return nil
	}
	if err := disk.WritePrivate(SpoolPath(cfg, spoolConf), []byte(content)); err != nil || len(was) == 0 && !stop ||
		!m.mayRun() {
		return err
	}
	return m.SignalReload(ctx)
}

// protectLinks covers data that comes back without its spool, as after a reverted restore. It also replaces a damaged
// spoolConf, with which PostgreSQL would neither start nor reload.
func (m *Manager) protectLinks(ctx context.Context, cfg Config) error {
	was, _ := os.ReadFile(SpoolPath(cfg, spoolConf)) // PostgreSQL skips a file that it can't read
	if !slices.Contains([]string{"", recyclingConf(true), recyclingConf(false)}, string(was)) {
		m.Log.Warn("replacing a damaged file", "file", SpoolPath(cfg, spoolConf), "err", m.stopRecycling(ctx, cfg, true))
	}
	if !disk.Exists(linkPath(cfg, "")) || m.ForeignPostmaster() != 0 || !holdsWAL(linkPath(cfg, "")) {
		return nil
	}
	return errors.Join(MakeSpool(cfg), m.stopRecycling(ctx, cfg, true))
}

// includeSpool returns the line of postgresql.conf that reads spoolConf. The first survey creates that file.
func includeSpool(c Config) string {
	if mode := c.Parameters["archive_mode"]; (mode == "" || mode == "off") && !disk.Exists(SpoolPath(c)) {
		return ""
	}
	return "include_if_exists " + pgconf.Quote(SpoolPath(c, spoolConf)) + "\n"
}
