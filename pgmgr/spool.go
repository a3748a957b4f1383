package pgmgr

import (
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
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// The spool is a directory next to the data directory, so pg_rewind and a reinitialization do not touch it. It holds
// WAL that the archive may lack, and what this member knows about the archive. It shares no file with pg_wal.
const (
	spoolSuffix = ".unarchived"
	// spoolQueue holds files that the agent archives.
	spoolQueue = "pg_wal"
	// spoolReceived holds segments that a standby keeps in case it is promoted.
	spoolReceived = "received"
	spoolLedger   = "state.json"
	// spoolGap is removed by an operator who has dealt with the gap.
	spoolGap = "gap.json"

	statusReady = ".ready"
	statusDone  = ".done"
)

// archivable matches what PostgreSQL archives.
var archivable = regexp.MustCompile(`^([0-9A-F]{24}(\.partial|\.[0-9A-F]{8}\.backup)?|[0-9A-F]{8}\.history)$`)

// ledger is what a member remembers of the archive.
type ledger struct {
	// Cluster identifies whose WAL the spool holds: the system identifier, plus the generation after a restore or a major
	// upgrade.
	Cluster string          `json:"cluster"`
	Known   events.Archived `json:"known,omitzero"`
	// Led is the last timeline that this member wrote. Earlier WAL that was not known to be archived has been queued.
	Led events.Timeline `json:"led,omitempty"`
	// Saved is true once the WAL of that timeline that PostgreSQL had not archived has been queued too.
	Saved bool `json:"saved,omitempty"`
	// Linked is true while part of the queue is in the data directory, and would be lost with it.
	Linked bool `json:"linked,omitempty"`
	// Last is the segment with the shutdown checkpoint of a primary whose cluster became a standby cluster. End is where
	// its WAL ends. The segment is kept in spoolReceived.
	Last string     `json:"last,omitempty"`
	End  events.LSN `json:"end,omitempty"`
}

// archiving is the Manager's state for the archive.
type archiving struct {
	// mu is held while the ledger is changed, and while WAL is copied out of the data directory.
	mu    sync.Mutex
	watch archiveWatch
	// replacing is true during a rewind or a reinitialization.
	replacing atomic.Bool

	// seen is the last observation in which the server answered. report is the result of the last survey.
	seen   atomic.Pointer[archiveInput]
	report atomic.Pointer[events.Archiving]
	// failure is why the agent could not archive a file. resume is the file at which it stopped.
	failure, resume atomic.Pointer[string]
}

// spool returns a path in the spool. If the data directory's parent is not writable, the spool is in the run directory.
func (c Config) spool(parts ...string) string {
	root := filepath.Clean(c.DataDir) + spoolSuffix
	if other := filepath.Join(c.RunDir, "unarchived"); exists(other) || !exists(root) && !writable(filepath.Dir(root)) {
		root = other
	}
	return filepath.Join(append([]string{root}, parts...)...)
}

func (c Config) makeSpool() error {
	return errors.Join(os.MkdirAll(c.spool(spoolQueue), 0o700), os.MkdirAll(c.spool(spoolReceived), 0o700))
}

// readSpooled reads one of the spool's JSON files. If the file is missing, into is unchanged.
func (c Config) readSpooled(name string, into any) error {
	b, err := os.ReadFile(c.spool(name))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(b, into)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", c.spool(name), err)
	}
	return nil
}

func (c Config) writeSpooled(name string, content any) error {
	b, err := json.Marshal(content)
	if err != nil {
		return err
	}
	return writePrivate(c.spool(name), append(b, '\n'))
}

// spooledFor fails unless the spool's WAL belongs to that cluster, because another cluster's archive_command writes to
// another archive. The WAL must also belong to the current generation. A restore keeps the system identifier, but may
// have discarded that WAL.
func (c Config) spooledFor(cluster events.SystemID) error {
	var l ledger
	if err := c.readSpooled(spoolLedger, &l); err != nil {
		return err
	}
	generation, same := strings.CutPrefix(l.Cluster, string(cluster))
	if !cluster.Valid() || !same {
		return fmt.Errorf("the WAL in %s is not known to be of cluster %s", c.spool(), cluster)
	}
	replaced := exists(c.retainedDir(generation)) // the only evidence during a copy
	if exists(c.dataPath(liveControl)) {
		replaced = c.Stamp() != generation
	}
	if replaced {
		return fmt.Errorf("the WAL in %s belongs to data that a restore or --revert has replaced", c.spool())
	}
	return nil
}

// openLedger reads the ledger of the cluster in the data directory. Another cluster's spool is renamed if it holds WAL,
// which doesn't belong into this cluster's archive.
func (m *Manager) openLedger(cfg Config, c pgdata.Control) (l ledger, err error) {
	cluster := string(c.SystemID) + cfg.Stamp()
	if err := cfg.readSpooled(spoolLedger, &l); err != nil {
		m.log.Warn("cannot read this member's record of the WAL archive; starting a new one", "err", err)
		l = ledger{}
	}
	if l.Cluster != "" && l.Cluster != cluster {
		queued, err := archivableIn(cfg.spool(spoolQueue))
		if err == nil && len(queued) > 0 {
			to := cfg.spool() + "." + l.Cluster
			m.log.Warn("WAL of the former data was never archived; it is kept in this directory", "directory", to, "files", len(queued))
			err = os.Rename(cfg.spool(), to)
		} else if err == nil {
			err = os.RemoveAll(cfg.spool())
		}
		if l = (ledger{}); err != nil {
			return l, err
		}
	}
	if l.Linked && !exists(cfg.linkPath("")) {
		m.log.Warn("WAL that this member had yet to archive was deleted with its data directory")
		l.Led, l.Saved, l.Linked = 0, false, false // an empty queue no longer proves anything
	}
	l.Cluster = cluster
	return l, cfg.makeSpool()
}

// archivableIn lists the WAL files of a directory in the order in which PostgreSQL archives: history files first.
func archivableIn(dir string) ([]string, error) { return listWAL(dir, "") }

// readyFiles lists what waits for PostgreSQL's archiver.
func (c Config) readyFiles() ([]string, error) {
	names, err := listWAL(c.dataPath("pg_wal/archive_status"), statusReady)
	return slices.DeleteFunc(names, func(name string) bool { return !exists(c.walPath(name)) }), err
}

func listWAL(dir, suffix string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("list WAL: %w", err)
	}
	var histories []string
	for _, e := range entries {
		switch name, ok := strings.CutSuffix(e.Name(), suffix); {
		case !ok || !archivable.MatchString(name):
		case pgdata.IsHistory(name):
			histories = append(histories, name)
		default:
			names = append(names, name)
		}
	}
	return append(histories, names...), nil
}

func (c Config) walPath(name string) string { return c.dataPath("pg_wal/" + name) }

func (c Config) statusPath(name, status string) string {
	return c.dataPath("pg_wal/archive_status/" + name + status)
}

// markDone tells PostgreSQL's archiver to skip a file, because it is in the archive or in the spool.
func (c Config) markDone(name string) error {
	err := os.Rename(c.statusPath(name, statusReady), c.statusPath(name, statusDone))
	if errors.Is(err, os.ErrNotExist) {
		return os.WriteFile(c.statusPath(name, statusDone), nil, 0o600)
	}
	return err
}

// tempWAL begins the names that PostgreSQL removes from pg_wal after a crash.
const tempWAL = "xlogtemp."

func tempWALName() string { return tempWAL + rand.Text() }

// copyToSpool copies a file into a directory of the spool that has so many files already. All of them together take at
// most half of the space that was free.
func (c Config) copyToSpool(ctx context.Context, from, dir string, has int) error {
	to := c.spool(dir, filepath.Base(from))
	if err := room(c.spool(dir), int64(has+2)*fileSize(from)/2); err != nil && !exists(to) {
		return err
	}
	return c.copyWALFile(ctx, from, to)
}

// copyWALFile copies a file atomically and durably. It returns os.ErrNotExist if the file is missing, or if PostgreSQL
// recycled it meanwhile.
func (c Config) copyWALFile(ctx context.Context, from, to string) error {
	if exists(to) {
		return nil
	}
	before, err := os.Stat(from)
	if err != nil {
		return err
	}
	tmp := filepath.Join(filepath.Dir(to), tempWAL+"0")
	if err := errors.Join(context.Cause(ctx), os.RemoveAll(tmp), room(filepath.Dir(to), before.Size())); err != nil {
		return err
	}
	err = copyFile(from, tmp)
	if after, gone := os.Stat(from); err == nil && (gone != nil || !os.SameFile(before, after)) {
		err = os.ErrNotExist
	}
	if err == nil {
		err = errors.Join(os.Chmod(tmp, c.modeFor(to)), os.Chtimes(tmp, before.ModTime(), before.ModTime()), os.Rename(tmp, to))
	}
	if err != nil {
		_ = os.Remove(tmp) // the next copy removes it too
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(to))
}

// walHistory is a timeline with its ancestors, and the size of its segments.
type walHistory struct {
	timeline events.Timeline
	lineage  pgdata.Lineage
	size     events.LSN
}

func (c Config) walHistory(tl events.Timeline, control pgdata.Control) (walHistory, error) {
	l, ok, err := pgdata.ReadLineage(c.DataDir, tl)
	if err == nil && (!ok || control.WALSegmentSize <= 0) {
		err = fmt.Errorf("the history of timeline %d or the size of its segments is unknown", tl)
	}
	return walHistory{timeline: tl, lineage: l, size: events.LSN(control.WALSegmentSize)}, err
}

// floor is where the segment with that position begins.
func (h walHistory) floor(at events.LSN) events.LSN { return at - at%h.size }

// begins is where the timeline's first segment begins.
func (h walHistory) begins() events.LSN {
	if len(h.lineage) == 0 {
		return 0
	}
	return h.floor(h.lineage[len(h.lineage)-1].LSN)
}

// segment returns the file from which a recovery reads that position. A segment with a fork belongs to the newer
// timeline.
func (h walHistory) segment(at events.LSN) string {
	tl := h.timeline
	if i := slices.IndexFunc(h.lineage, func(l events.HistoryLine) bool { return at < h.floor(l.LSN) }); i >= 0 {
		tl = h.lineage[i].Timeline
	}
	return pgdata.Control{WALSegmentSize: int(h.size)}.WALFile(tl, at)
}

// start is where a segment begins; ok is false for other files.
func (h walHistory) start(name string) (at events.LSN, ok bool) {
	if !pgdata.SegmentName.MatchString(name) {
		return 0, false
	}
	begins, err := pgdata.SegmentStart(name, uint64(h.size))
	return events.LSN(begins), err == nil
}

// within returns the part of an archived range that belongs to this history.
func (h walHistory) within(a events.Archived) events.Archived {
	if a.Timeline == h.timeline {
		return a
	}
	fork, ancestor := h.lineage.ForkOf(a.Timeline)
	if !ancestor {
		return events.Archived{}
	}
	a.To = min(a.To, h.floor(fork))
	a.From = min(a.From, a.To)
	return a
}

// covers reports whether a file of this history is among what is known to be archived.
func (h walHistory) covers(a events.Archived, name string) bool {
	if pgdata.IsHistory(name) {
		tl := pgdata.ParseTimelineHex(name[:8])
		_, ancestor := h.lineage.ForkOf(tl)
		return tl <= a.Timeline && (ancestor || tl == h.timeline)
	}
	at, ok := h.start(name)
	return ok && at >= a.From && at < a.To && name == h.segment(at)
}
