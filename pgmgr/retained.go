package pgmgr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// A retained directory holds a generation of data that is not in use. Exported names call it a shelf. It is next to the
// data directory, and each external directory (WAL, tablespaces) has a sibling with the same suffix. Its links point to
// those siblings, so a server can be started on it. Data is moved only by renames. After an interruption any of the
// calls may follow: see retained_move.go.

const (
	retainedInfix = ".kept-"
	// stampName is the file that records the generation of a data directory, and of each copy of it.
	stampName = "regent.generation"
	// disabledControl is the name that pg_upgrade gives the control file of data whose files it has linked.
	disabledControl = "global/pg_control.old"
	liveControl     = "global/pg_control"
	// versionName substitutes for PG_VERSION in retained data that lacks it. The names of its tablespace directories
	// depend on the version.
	versionName = "regent.version"
	// removedEnd is appended to the name of a retained directory that is being deleted, so that a partly deleted one is
	// not mistaken for usable.
	removedEnd = ".removed"
)

func retainedSuffix(generation string) string {
	return retainedInfix + cmp.Or(generation, "original")
}

func (c Config) retainedDir(generation string) string { return c.home() + retainedSuffix(generation) }

// Stamp returns the generation recorded in the data directory, or "" if there is none.
func (c Config) Stamp() string {
	b, _ := os.ReadFile(c.dataPath(stampName)) // an unreadable file means no generation
	return string(b)
}

// externalDir is a directory outside a data directory that holds its WAL or a tablespace.
type externalDir struct {
	link, place string
	// prefix starts the names of this data's entries there. Different versions share a tablespace location.
	prefix string
}

func tablespacePrefix(major int) string { return fmt.Sprintf("PG_%d_", major) }

func (c Config) externalDirs() []externalDir {
	all := []externalDir{{link: c.dataPath("pg_wal")}}
	entries, _ := os.ReadDir(c.dataPath("pg_tblspc"))  // incomplete data has none
	assumed, _ := os.ReadFile(c.dataPath(versionName)) // most data has none
	prefix := tablespacePrefix(cmp.Or(c.dataVersion(), atoi(string(assumed))))
	for _, e := range entries {
		all = append(all, externalDir{link: c.dataPath("pg_tblspc/" + e.Name()), prefix: prefix})
	}
	var found []externalDir
	for _, o := range all {
		if _, err := os.Readlink(o.link); err != nil {
			continue
		}
		if o.place = realPath(o.link); o.place != o.link && !within(o.place, realPath(c.DataDir)) {
			found = append(found, o)
		}
	}
	return found
}

// each calls f for each entry that belongs to the data directory.
func (o externalDir) each(f func(path string) error) error {
	entries, err := os.ReadDir(o.place)
	for _, e := range entries {
		if err == nil && strings.HasPrefix(e.Name(), o.prefix) {
			err = f(filepath.Join(o.place, e.Name()))
		}
	}
	return err
}

// moveDir renames a directory. Unlike os.Rename, it replaces an empty directory at the destination.
func moveDir(from, to string) error {
	if err := syscall.Rename(from, to); err != nil {
		return fmt.Errorf("rename %s to %s: %w", from, to, err)
	}
	return atomicfile.SyncDir(filepath.Dir(to))
}

// home returns the real path of the data directory, even while DataDir is a dangling link.
func (c Config) home() string {
	dir := filepath.Clean(realPath(c.DataDir))
	to, err := os.Readlink(dir)
	switch {
	case err != nil:
		return dir
	case filepath.IsAbs(to):
		return filepath.Clean(to)
	}
	return filepath.Join(filepath.Dir(dir), to)
}

// Shelve moves the data to the retained directory of that generation, and leaves the data directory empty. A marker
// moves with the data.
func (m *Manager) Shelve(ctx context.Context, generation string) error {
	const op = "move the data to its retained directory"
	cfg := m.config()
	if err := m.mustBeDown(ctx, op); err != nil {
		return err
	}
	if err := m.shelve(ctx, cfg, generation); err != nil {
		return asUnavailable(op, err)
	}
	m.files.step()
	if err := os.MkdirAll(cfg.home(), 0o700); err != nil {
		return asUnavailable(op, err)
	}
	m.forgetControl()
	m.files.step()
	return m.unmark()
}

func (m *Manager) shelve(ctx context.Context, cfg Config, generation string) error {
	end, retainedDir := retainedSuffix(generation), cfg.retainedDir(generation)
	if err := m.endMoves(); err != nil {
		return err
	}
	if empty, err := isEmpty(cfg.DataDir); err != nil || empty {
		return err
	}
	if empty, err := isEmpty(retainedDir); err != nil || !empty {
		if err != nil || looksLikeCluster(cfg.DataDir) {
			return errors.Join(fmt.Errorf("%s is in the way: move it elsewhere", retainedDir), err)
		}
		return m.clearHome(cfg) // the data is already retained, and something was written here since
	}
	if err := m.labelData(ctx, cfg); err != nil {
		return err
	}
	move := moveNote{End: end}
	for _, o := range cfg.externalDirs() {
		if strings.HasSuffix(o.place, end) || slices.Contains(cfg.othersTablespaces(), o.place) {
			continue
		}
		if o.prefix == "" { // a new copy should have its WAL there too
			if err := m.files.write(cfg.walLinkPath(), []byte(o.place)); err != nil {
				return err
			}
		}
		if err := m.vacate(o, end); err != nil {
			return err
		}
		move.add(cfg, o, o.place)
	}
	m.log.Info("moving the data to its retained directory", "folder", retainedDir)
	return m.files.move(cfg.home(), retainedDir, move, true)
}

// labelData writes the version and the marker into the data directory, so that they move with it.
func (m *Manager) labelData(ctx context.Context, cfg Config) error {
	if cfg.dataVersion() == 0 && !exists(cfg.dataPath(versionName)) {
		version, err := m.ServerVersion(ctx)
		if err == nil {
			err = m.files.write(cfg.dataPath(versionName), []byte(strconv.Itoa(version/10000)))
		}
		if err != nil {
			return err
		}
	}
	return m.files.mirror(m.markerPath(), cfg.dataPath(markerName))
}

// vacate renames what an earlier retained directory of the same name left next to an external directory. It never
// deletes that, because the operator may have moved the retained directory away to keep it.
func (m *Manager) vacate(o externalDir, end string) error {
	if empty, err := isEmpty(o.place + end); err != nil || empty || len(o.entries()) == 0 {
		return err
	}
	to := unusedName(o.place + end + ".earlier")
	m.log.Warn("files of an earlier retained data directory were in the way, and are renamed", "from", o.place+end, "to", to)
	return m.files.rename(o.place+end, to)
}

// Unshelve moves a retained generation into the empty data directory. The data directory stays empty if there is no
// such generation, or if an upgrade with links has taken its files. What a failed restore left in the generation's
// external directories is moved to a retained directory for leftovers.
func (m *Manager) Unshelve(generation string) error {
	const op = "move the retained data into place"
	cfg := m.config()
	m.forgetControl()
	if err := m.unshelve(cfg, generation); err != nil {
		return asUnavailable(op, err)
	}
	return asUnavailable(op, errors.Join(m.files.remove(cfg.dataPath(markerName)), m.files.remove(cfg.dataPath(versionName))))
}

func (m *Manager) unshelve(cfg Config, generation string) error {
	kept := Config{DataDir: cfg.retainedDir(generation)}
	if err := m.endMoves(); err != nil || !exists(kept.DataDir) {
		return err
	}
	if !exists(kept.dataPath(liveControl)) && exists(kept.dataPath(disabledControl)) {
		return m.files.removeRetained(kept, false)
	}
	if looksLikeCluster(cfg.DataDir) {
		return fmt.Errorf("%s holds other data, which has to be moved away first", cfg.DataDir)
	}
	if err := m.clearHome(cfg); err != nil {
		return err
	}
	move := moveNote{End: retainedSuffix(generation)}
	for _, o := range kept.externalDirs() {
		if place, moved := strings.CutSuffix(o.place, move.End); moved {
			if err := m.evict(cfg, externalDir{place: place, prefix: o.prefix}, leftovers); err != nil {
				return err
			}
			move.add(kept, o, place)
		}
	}
	// Another generation's marker would make this data look disposable.
	if err := m.files.mirror(kept.dataPath(markerName), m.markerPath()); err != nil {
		return err
	}
	return m.files.move(kept.DataDir, cfg.home(), move, false)
}

// Shelf returns the retained directory of a generation, and whether it holds data that can be started.
func (m *Manager) Shelf(generation string) (dir string, usable bool) {
	kept := Config{DataDir: m.config().retainedDir(generation)}
	return kept.DataDir, kept.dataVersion() != 0 && exists(kept.dataPath(liveControl)) && exists(kept.dataPath("base"))
}

// Shelves lists the retained directories.
func (m *Manager) Shelves() ([]string, error) {
	parent, name := filepath.Split(m.config().home())
	entries, err := os.ReadDir(parent)
	var found []string
	for _, e := range entries {
		if e.IsDir() && strings.HasPrefix(e.Name(), name+retainedInfix) {
			found = append(found, filepath.Join(parent, e.Name()))
		}
	}
	return found, asUnavailable("list the retained data directories", err)
}

// ClearShelves deletes all retained directories, except one in which a process runs.
func (m *Manager) ClearShelves() error {
	const op = "delete the retained data"
	if err := m.endMoves(); err != nil {
		return orUnavailable(op, err)
	}
	retainedDirs, err := m.Shelves()
	for _, dir := range retainedDirs {
		m.log.Info("deleting a retained data directory", "folder", dir)
		err = errors.Join(err, m.files.removeRetained(Config{DataDir: dir}, false))
	}
	return orUnavailable(op, err)
}

// removeRetained deletes a retained directory, and what an interrupted call left of it. draft is true for the
// unfinished result of an upgrade, which alone has files in external directories that are not its own.
func (f fileOps) removeRetained(c Config, draft bool) error {
	if pids := pgproc.WorkingIn(c.DataDir); len(pids) > 0 {
		return fmt.Errorf("processes are running in %s: %v", c.DataDir, pids)
	}
	name := strings.TrimSuffix(c.DataDir, removedEnd)
	gone, at := Config{DataDir: name + removedEnd}, strings.LastIndex(name, retainedInfix)
	if err := f.removeRenamed(gone, Config{DataDir: name[:at]}, name[at:], draft); err != nil || !exists(c.DataDir) {
		return err
	}
	if err := f.rename(c.DataDir, gone.DataDir); err != nil {
		return err
	}
	return f.removeRenamed(gone, Config{DataDir: name[:at]}, name[at:], draft)
}

// removeRenamed never deletes files that the live data directory links to.
func (f fileOps) removeRenamed(gone, live Config, end string, draft bool) error {
	used := live.externalDirs()
	for _, o := range gone.externalDirs() {
		var err error
		switch {
		case slices.ContainsFunc(used, func(u externalDir) bool {
			return u.place == o.place && (u.prefix == o.prefix || strings.HasSuffix(o.place, end))
		}):
		case strings.HasSuffix(o.place, end):
			err = f.remove(o.place)
		case draft && o.prefix != "":
			err = o.each(f.remove)
		}
		if err != nil {
			return err
		}
	}
	return f.remove(gone.DataDir)
}

// checkRetention finds what prevents retaining the data, and returns the disks that lack space for a second copy.
func (c Config) checkRetention(f *events.Findings) (tight []string) {
	need, where := map[uint64]int64{}, map[uint64]string{}
	for place, size := range c.sizes() {
		var it, parent unix.Stat_t
		if unix.Stat(place, &it) != nil {
			continue // nothing is there to be kept
		}
		if err := errors.Join(unix.Stat(filepath.Dir(place), &parent), unix.Access(filepath.Dir(place), unix.W_OK|unix.R_OK)); err != nil {
			f.Refuse("the old data will be kept next to %s: let the agent's user write to %s (%v)", place, filepath.Dir(place), err)
		} else if it.Dev != parent.Dev {
			f.Refuse("%s is a mount point, so the old data can't be kept next to it: move its files into a subdirectory", place)
		}
		need[it.Dev] += size
		where[it.Dev] = place
	}
	for disk, size := range need {
		var st unix.Statfs_t
		if err := unix.Statfs(where[disk], &st); err != nil {
			f.Refuse("cannot determine the free space in %s: %v", where[disk], err)
		} else if free, want := int64(st.Bavail)*st.Bsize, size+size/20; free < want {
			tight = append(tight, fmt.Sprintf("the disk of %s has %s free, and the new data needs %s in addition to the old",
				where[disk], events.Size(free), events.Size(want)))
		}
	}
	return tight
}

// sizes returns the size of the data in each of its directories, without WAL.
func (c Config) sizes() map[string]int64 {
	sizes := map[string]int64{c.home(): treeBytes(c.home())}
	for _, o := range c.externalDirs() {
		sizes[o.place] = 0
		if o.prefix != "" {
			_ = o.each(func(path string) error { sizes[o.place] += treeBytes(path); return nil }) // an estimate
		}
	}
	return sizes
}

// DataBytes estimates the size of the data, without WAL.
func (c Config) DataBytes() (sum int64) {
	for _, n := range c.sizes() {
		sum += n
	}
	return sum
}

func treeBytes(dir string) (sum int64) {
	_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error { // files come and go
		if err != nil {
			return nil
		}
		if e.IsDir() && e.Name() == "pg_wal" {
			return fs.SkipDir
		}
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() {
			sum += info.Size()
		}
		return nil
	})
	return sum
}

func replaceFile(from, to string) error {
	if err := os.RemoveAll(to); err != nil {
		return err
	}
	return errors.Join(copyFile(from, to), atomicfile.SyncDir(filepath.Dir(to)))
}
