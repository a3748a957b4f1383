package pgmgr

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// The spool is a directory next to the data directory, so pg_rewind and a reinitialization do not touch it. It holds
// WAL that the archive may lack, and what this member knows about the archive. It shares no file with pg_wal.
const (
	spoolName = "unarchived"
	// SpoolQueue holds files that the agent archives.
	SpoolQueue = "pg_wal"
	// SpoolReceived holds segments that a standby keeps in case it is promoted.
	SpoolReceived = "received"
	spoolLedger   = "state.json"
	// spoolGap is removed by an operator who has dealt with the gap.
	spoolGap = "gap.json"

	statusReady = ".ready"
	statusDone  = ".done"
)

// archivable matches what PostgreSQL archives.
var archivable = regexp.MustCompile(`^([0-9A-F]{24}(\.partial|\.[0-9A-F]{8}\.backup)?|[0-9A-F]{8}\.history)$`)

// archiveLedger is what a member remembers of the archive.
type archiveLedger struct {
	// Cluster identifies whose WAL the spool holds: the system identifier, plus the generation after a restore or a major
	// upgrade.
	Cluster string          `json:"cluster"`
	Known   events.Archived `json:"known,omitzero"`
	// Untracked is true if, since this member last led, it has received WAL of a primary that doesn't publish what it archives.
	Untracked bool `json:"untracked,omitempty"`
	// Led is the last timeline that this member wrote. Earlier WAL that was not known to be archived has been queued.
	Led events.Timeline `json:"led,omitempty"`
	// Saved is true once the WAL of that timeline that PostgreSQL had not archived has been queued too.
	Saved bool `json:"saved,omitempty"`
	// Linked is true while part of the queue is in the data directory, and would be lost with it.
	Linked bool `json:"linked,omitempty"`
	// Last is the segment with the shutdown checkpoint of a primary whose cluster became a standby cluster. End is where
	// its WAL ends. The segment is kept in SpoolReceived.
	Last string     `json:"last,omitempty"`
	End  events.LSN `json:"end,omitempty"`
	// LastQueued is that segment's name once it has moved to the queue.
	LastQueued string `json:"last_queued,omitempty"`
}

// archiving is the Manager's state for the archive.
type archiving struct {
	// mu is held while the ledger is changed, and while WAL is copied out of the data directory.
	mu    sync.Mutex
	watch archiveWatch
	// replacing is true during a rewind or a reinitialization.
	replacing atomic.Bool
	// finishing is set while the backlog of a stopped primary is archived. A tool may then take many files in parallel.
	finishing atomic.Bool
	// trusted is false while a failure of archive_command may mean that one of its destinations is down. See archive_duplicate.go.
	trusted atomic.Bool
	// firstWaiting is the file that the archiver was at in the agent's first survey.
	firstWaiting atomic.Pointer[string]

	// seen is the last observation in which the server answered. report is the result of the last survey.
	seen   atomic.Pointer[archiveInput]
	report atomic.Pointer[events.Archiving]
	// failure is why the agent could not archive a file. resume is the file at which it stopped.
	failure, resume atomic.Pointer[string]
}

// SpoolPath returns a path in the spool. If the data directory's parent is not writable, the spool is in the run directory.
func SpoolPath(c Config, parts ...string) string {
	return filepath.Join(append([]string{c.Beside(spoolName)}, parts...)...)
}

// errNoSpool need not stop the saving of a backlog, because a file that can't be saved is archived at once.
var errNoSpool = errors.New("create the directory for unarchived WAL")

// MakeSpool creates the spool's directories.
func MakeSpool(c Config) error {
	if err := cmp.Or(os.MkdirAll(SpoolPath(c, SpoolQueue), 0o700), os.MkdirAll(SpoolPath(c, SpoolReceived), 0o700)); err != nil {
		return fmt.Errorf("%w: %w", errNoSpool, err)
	}
	return nil
}

// readSpooled reads one of the spool's JSON files. If the file is missing, into is unchanged.
func readSpooled(c Config, name string, into any) error {
	b, err := os.ReadFile(SpoolPath(c, name))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(b, into)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", SpoolPath(c, name), err)
	}
	return nil
}

func writeSpooled(c Config, name string, content any) error {
	b, err := json.Marshal(content)
	if err != nil {
		return err
	}
	return disk.WritePrivate(SpoolPath(c, name), append(b, '\n'))
}

// spooledFor fails unless the spool's WAL belongs to that cluster, because another cluster's archive_command writes to
// another archive. The WAL must also belong to the current generation. A restore keeps the system identifier, but may
// have discarded that WAL.
func spooledFor(c Config, cluster events.SystemID) error {
	var l archiveLedger
	if err := readSpooled(c, spoolLedger, &l); err != nil {
		return err
	}
	generation, same := strings.CutPrefix(l.Cluster, string(cluster))
	if !cluster.Valid() || !same {
		return fmt.Errorf("the WAL in %s is not known to be of cluster %s", SpoolPath(c), cluster)
	}
	replaced := disk.Exists(c.RetainedDir(generation)) // the only evidence during a copy
	if disk.Exists(c.DataPath(LiveControl)) {
		replaced = c.Stamp() != generation
	}
	if replaced {
		return fmt.Errorf("the WAL in %s belongs to data that a restore or --revert has replaced", SpoolPath(c))
	}
	return nil
}

// openLedger reads the ledger of the cluster in the data directory. Another cluster's spool is renamed if it holds WAL,
// which doesn't belong into this cluster's archive.
func (m *Manager) openLedger(cfg Config, c pgdata.Control) (l archiveLedger, err error) {
	cluster := string(c.SystemID) + cfg.Stamp()
	if err := readSpooled(cfg, spoolLedger, &l); err != nil {
		m.Log.Warn("cannot read this member's record of the WAL archive; starting a new one", "err", err)
		l = archiveLedger{}
	}
	if l.Cluster != "" && l.Cluster != cluster {
		queued, err := ArchivableIn(SpoolPath(cfg, SpoolQueue))
		if err == nil && len(queued) > 0 {
			to := SpoolPath(cfg) + "." + l.Cluster
			m.Log.Warn("WAL of the former data was never archived; it is kept in this directory", "directory", to, "files", len(queued))
			err = os.Rename(SpoolPath(cfg), to)
		} else if err == nil {
			err = os.RemoveAll(SpoolPath(cfg))
		}
		l = (archiveLedger{})
		if err != nil {
			return l, err
		}
	}
	if l.Linked && !disk.Exists(linkPath(cfg, "")) {
		m.Log.Warn("WAL that this member had yet to archive was deleted with its data directory")
		l.Led, l.Saved, l.Linked = 0, false, false // an empty queue no longer proves anything
	}
	l.Cluster = cluster
	return l, MakeSpool(cfg)
}

// ArchivableIn lists the WAL files of a directory in the order in which PostgreSQL archives: history files first.
func ArchivableIn(dir string) ([]string, error) { return listWAL(dir, "") }

// ReadyFiles lists what waits for PostgreSQL's archiver.
func ReadyFiles(c Config) ([]string, error) {
	names, err := listWAL(c.DataPath("pg_wal/archive_status"), statusReady)
	present := make(map[string]bool, len(names))
	if len(names) > manyFiles {
		all, _ := namesIn(c.WALPath("")) // else each is looked up
		for _, name := range all {
			present[name] = true
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return !present[name] && !disk.Exists(c.WALPath(name)) }), err
}

// manyFiles is from how many files on it is cheaper to list their directory than to look each one up.
const manyFiles = 100

// namesIn lists a directory in no order.
func namesIn(dir string) ([]string, error) {
	f, err := os.Open(dir + "/") // anything else must fail, and not block
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	return f.Readdirnames(-1)
}

func listWAL(dir, suffix string) (names []string, err error) {
	entries, err := namesIn(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("list WAL: %w", err)
	}
	var histories []string
	for _, entry := range entries {
		name, ok := strings.CutSuffix(entry, suffix)
		segment := ok && len(name) == 24 && strings.Trim(name, "0123456789ABCDEF") == "" // much faster than the pattern
		switch {
		case !ok || !segment && !archivable.MatchString(name):
		case pgdata.IsHistory(name):
			histories = append(histories, name)
		default:
			names = append(names, name)
		}
	}
	slices.Sort(histories)
	slices.Sort(names)
	return append(histories, names...), nil
}

func statusPath(c Config, name, status string) string {
	return c.DataPath("pg_wal/archive_status/" + name + status)
}

// isDone reports whether a file is marked as done. A mark that can't be read proves nothing.
func isDone(c Config, name string) bool {
	return !disk.Modified(statusPath(c, name, statusDone)).IsZero()
}

// markDone tells PostgreSQL's archiver to skip a file, because it is in the archive or in the spool.
func markDone(c Config, name string) error {
	err := os.Rename(statusPath(c, name, statusReady), statusPath(c, name, statusDone))
	if errors.Is(err, os.ErrNotExist) {
		return os.WriteFile(statusPath(c, name, statusDone), nil, 0o600)
	}
	return err
}

// tempWAL begins the names that PostgreSQL removes from pg_wal after a crash.
const tempWAL = "xlogtemp."

func tempWALName() string { return tempWAL + rand.Text() }

// copyToSpool copies a file into a directory of the spool that has so many files already. All of them together take at
// most half of the space that was free.
func copyToSpool(ctx context.Context, c Config, from, dir string, has int) error {
	to := SpoolPath(c, dir, filepath.Base(from))
	if err := disk.Room(SpoolPath(c, dir), int64(has+2)*disk.Size(from)/2); err != nil && !disk.Exists(to) {
		return err
	}
	return copyWALFile(ctx, c, from, to)
}

// copyWALFile copies a file atomically and durably. It returns os.ErrNotExist if the file is missing, or if PostgreSQL
// recycled it meanwhile.
func copyWALFile(ctx context.Context, c Config, from, to string) error {
	if disk.Exists(to) {
		return nil
	}
	before, err := os.Stat(from)
	if err != nil {
		return err
	}
	tmp := filepath.Join(filepath.Dir(to), tempWAL+"0")
	if err := errors.Join(context.Cause(ctx), os.RemoveAll(tmp), disk.Room(filepath.Dir(to), before.Size())); err != nil {
		return err
	}
	err = disk.CopyFile(from, tmp)
	if after, gone := os.Stat(from); err == nil && (gone != nil || !os.SameFile(before, after)) {
		err = os.ErrNotExist
	}
	if err == nil {
		err = errors.Join(os.Chmod(tmp, modeFor(c, to)), os.Chtimes(tmp, before.ModTime(), before.ModTime()), os.Rename(tmp, to))
	}
	if err != nil {
		_ = os.Remove(tmp) // the next copy removes it too
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(to))
}

// HistoryOf reads a timeline's history from the data directory.
func HistoryOf(c Config, tl events.Timeline, control pgdata.Control) (pgdata.WALHistory, error) {
	l, ok, err := pgdata.ReadLineage(c.DataDir, tl)
	if err == nil && (!ok || control.WALSegmentSize <= 0) {
		err = fmt.Errorf("the history of timeline %d or the size of its segments is unknown", tl)
	}
	return pgdata.WALHistory{Timeline: tl, Lineage: l, Size: events.LSN(control.WALSegmentSize)}, err
}
