package retained

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// A retained directory holds a generation of data that is not in use. Exported names call it a shelf. It is next to the
// data directory, and each external directory (WAL, tablespaces) has a sibling with the same suffix. Its links point to
// those siblings, so a server can be started on it. Data is moved only by renames. After an interruption any of the
// calls may follow: see move.go.

// ExternalDir is a directory outside a data directory that holds its WAL or a tablespace.
type ExternalDir struct {
	Link, Place string
	// Prefix starts the names of this data's entries there. Different versions share a tablespace location.
	Prefix string
}

// TablespacePrefix begins the name of a version's directory in a tablespace.
func TablespacePrefix(major int) string { return fmt.Sprintf("PG_%d_", major) }

// ExternalDirs lists the directories that the data directory links to.
func ExternalDirs(c pgmgr.Config) []ExternalDir {
	all := []ExternalDir{{Link: c.DataPath("pg_wal")}}
	entries, _ := os.ReadDir(c.DataPath("pg_tblspc"))        // incomplete data has none
	assumed, _ := os.ReadFile(c.DataPath(pgmgr.VersionName)) // most data has none
	prefix := TablespacePrefix(cmp.Or(c.DataVersion(), pgmgr.Atoi(string(assumed))))
	for _, e := range entries {
		all = append(all, ExternalDir{Link: c.DataPath("pg_tblspc/" + e.Name()), Prefix: prefix})
	}
	var found []ExternalDir
	for _, o := range all {
		if _, err := os.Readlink(o.Link); err != nil {
			continue
		}
		if o.Place = disk.RealPath(o.Link); o.Place != o.Link && !pgmgr.PathWithin(o.Place, disk.RealPath(c.DataDir)) {
			found = append(found, o)
		}
	}
	return found
}

// Each calls f for each entry that belongs to the data directory.
func (o ExternalDir) Each(f func(path string) error) error {
	entries, err := os.ReadDir(o.Place)
	for _, e := range entries {
		if err == nil && strings.HasPrefix(e.Name(), o.Prefix) {
			err = f(filepath.Join(o.Place, e.Name()))
		}
	}
	return err
}

// Shelve moves the data to the retained directory of that generation, and leaves the data directory empty. A marker
// moves with the data.
func (m *Store) Shelve(ctx context.Context, generation string) error {
	const op = "move the data to its retained directory"
	cfg := m.Config()
	if err := m.MustBeDown(ctx, op); err != nil {
		return err
	}
	if err := m.shelve(ctx, cfg, generation); err != nil {
		return pgmgr.Unavailable(op, err)
	}
	m.Files.step()
	if err := os.MkdirAll(cfg.Home(), 0o700); err != nil {
		return pgmgr.Unavailable(op, err)
	}
	m.ForgetControl()
	m.Files.step()
	return m.Unmark()
}

func (m *Store) shelve(ctx context.Context, cfg pgmgr.Config, generation string) error {
	end, retainedDir := pgmgr.RetainedSuffix(generation), cfg.RetainedDir(generation)
	if err := m.EndMoves(); err != nil {
		return err
	}
	if empty, err := disk.IsEmpty(cfg.DataDir); err != nil || empty {
		return err
	}
	if k, _ := m.Marked(); k.Restore && k.Foreign { // as the result of a failed restore, it would be deleted
		return m.MoveAside("keep the data that was put in place of an interrupted restore")
	}
	if empty, err := disk.IsEmpty(retainedDir); err != nil || !empty {
		if err != nil || pgmgr.LooksLikeCluster(cfg.DataDir) {
			return errors.Join(fmt.Errorf("%s is in the way: move it elsewhere", retainedDir), err)
		}
		return m.clearHome(cfg) // the data is already retained, and something was written here since
	}
	if err := m.labelData(ctx, cfg); err != nil {
		return err
	}
	others, err := pgmgr.FindOthersTablespaces(cfg)
	if err != nil {
		return err
	}
	move := moveNote{End: end}
	for _, o := range ExternalDirs(cfg) {
		if strings.HasSuffix(o.Place, end) || slices.Contains(others, o.Place) {
			continue
		}
		if o.Prefix == "" { // a new copy should have its WAL there too
			if err := m.Files.write(pgmgr.WALLinkPath(cfg), []byte(o.Place)); err != nil {
				return err
			}
		}
		if err := m.vacate(o, end); err != nil {
			return err
		}
		move.add(cfg, o, o.Place)
	}
	m.Log.Info("moving the data to its retained directory", "folder", retainedDir)
	return m.Files.move(cfg.Home(), retainedDir, move, true)
}

// labelData writes the version and the marker into the data directory, so that they move with it.
func (m *Store) labelData(ctx context.Context, cfg pgmgr.Config) error {
	if cfg.DataVersion() == 0 && !disk.Exists(cfg.DataPath(pgmgr.VersionName)) {
		version, err := m.ServerVersion(ctx)
		if err == nil {
			err = m.Files.write(cfg.DataPath(pgmgr.VersionName), []byte(strconv.Itoa(version/10000)))
		}
		if err != nil {
			return err
		}
	}
	return m.Files.mirror(m.MarkerPath(), cfg.DataPath(pgmgr.MarkerName))
}

// vacate renames what an earlier retained directory of the same name left next to an external directory. It never
// deletes that, because the operator may have moved the retained directory away to keep it.
func (m *Store) vacate(o ExternalDir, end string) error {
	if empty, err := disk.IsEmpty(o.Place + end); err != nil || empty || len(o.Entries()) == 0 {
		return err
	}
	to := unusedName(o.Place + end + ".earlier")
	m.Log.Warn("files of an earlier retained data directory were in the way, and are renamed", "from", o.Place+end, "to", to)
	return m.Files.Rename(o.Place+end, to)
}

// Unshelve moves a retained generation into the empty data directory. The data directory stays empty if there is no
// such generation, or if an upgrade with links has taken its files. What a failed restore left in the generation's
// external directories is moved to a retained directory for leftovers.
func (m *Store) Unshelve(generation string) error {
	const op = "move the retained data into place"
	cfg := m.Config()
	m.ForgetControl()
	if err := m.unshelve(cfg, generation); err != nil {
		return pgmgr.Unavailable(op, err)
	}
	return pgmgr.Unavailable(op, errors.Join(m.Files.Remove(cfg.DataPath(pgmgr.MarkerName)), m.Files.Remove(cfg.DataPath(pgmgr.VersionName))))
}

func (m *Store) unshelve(cfg pgmgr.Config, generation string) error {
	kept := pgmgr.Config{DataDir: cfg.RetainedDir(generation)}
	if err := m.EndMoves(); err != nil || !disk.Exists(kept.DataDir) {
		return err
	}
	if !disk.Exists(kept.DataPath(pgmgr.LiveControl)) && disk.Exists(kept.DataPath(pgmgr.DisabledControl)) {
		return m.Files.RemoveRetained(kept, false)
	}
	if pgmgr.LooksLikeCluster(cfg.DataDir) {
		return fmt.Errorf("%s holds other data, which has to be moved away first", cfg.DataDir)
	}
	if err := m.clearHome(cfg); err != nil {
		return err
	}
	move := moveNote{End: pgmgr.RetainedSuffix(generation)}
	for _, o := range ExternalDirs(kept) {
		if place, moved := strings.CutSuffix(o.Place, move.End); moved {
			if err := m.evict(cfg, ExternalDir{Place: place, Prefix: o.Prefix}, Leftovers); err != nil {
				return err
			}
			move.add(kept, o, place)
		}
	}
	// Another generation's marker would make this data look disposable.
	if err := m.Files.mirror(kept.DataPath(pgmgr.MarkerName), m.MarkerPath()); err != nil {
		return err
	}
	return m.Files.move(kept.DataDir, cfg.Home(), move, false)
}

// Shelf returns the retained directory of a generation, and whether it holds data that can be started.
func (m *Store) Shelf(generation string) (dir string, usable bool) {
	kept := pgmgr.Config{DataDir: m.Config().RetainedDir(generation)}
	return kept.DataDir, kept.DataVersion() != 0 && disk.Exists(kept.DataPath(pgmgr.LiveControl)) && disk.Exists(kept.DataPath("base"))
}

// Shelves lists the retained directories.
func (m *Store) Shelves() ([]string, error) {
	parent, name := filepath.Split(m.Config().Home())
	entries, err := os.ReadDir(parent)
	var found []string
	for _, e := range entries {
		if e.IsDir() && strings.HasPrefix(e.Name(), name+pgmgr.RetainedInfix) {
			found = append(found, filepath.Join(parent, e.Name()))
		}
	}
	return found, pgmgr.Unavailable("list the retained data directories", err)
}

// ClearShelves deletes all retained directories, except one in which a process runs.
func (m *Store) ClearShelves() error {
	const op = "delete the retained data"
	if err := m.EndMoves(); err != nil {
		return pgmgr.OrUnavailable(op, err)
	}
	retainedDirs, err := m.Shelves()
	for _, dir := range retainedDirs {
		m.Log.Info("deleting a retained data directory", "folder", dir)
		err = errors.Join(err, m.Files.RemoveRetained(pgmgr.Config{DataDir: dir}, false))
	}
	return pgmgr.OrUnavailable(op, err)
}

// RemoveRetained deletes a retained directory, and what an interrupted call left of it. draft is true for the
// unfinished result of an upgrade, which alone has files in external directories that are not its own.
func (f fileOps) RemoveRetained(c pgmgr.Config, draft bool) error {
	if err := pgmgr.NoServerIn(c.DataDir); err != nil {
		return err
	}
	name := strings.TrimSuffix(c.DataDir, pgmgr.RemovedEnd)
	gone, at := pgmgr.Config{DataDir: name + pgmgr.RemovedEnd}, strings.LastIndex(name, pgmgr.RetainedInfix)
	if err := f.removeRenamed(gone, pgmgr.Config{DataDir: name[:at]}, name[at:], draft); err != nil || !disk.Exists(c.DataDir) {
		return err
	}
	if err := f.Rename(c.DataDir, gone.DataDir); err != nil {
		return err
	}
	return f.removeRenamed(gone, pgmgr.Config{DataDir: name[:at]}, name[at:], draft)
}

// removeRenamed never deletes files that the live data directory links to.
func (f fileOps) removeRenamed(gone, live pgmgr.Config, end string, draft bool) error {
	used := ExternalDirs(live)
	for _, o := range ExternalDirs(gone) {
		var err error
		switch {
		case slices.ContainsFunc(used, func(u ExternalDir) bool {
			return u.Place == o.Place && (u.Prefix == o.Prefix || strings.HasSuffix(o.Place, end))
		}):
		case strings.HasSuffix(o.Place, end):
			err = f.Remove(o.Place)
		case draft && o.Prefix != "":
			err = o.Each(f.Remove)
		}
		if err != nil {
			return err
		}
	}
	return f.Remove(gone.DataDir)
}

// CheckRetention finds what prevents retaining the data, and returns the disks that lack space for a second copy.
func CheckRetention(c pgmgr.Config, f *events.Findings) (tight []string) {
	need, where := map[uint64]int64{}, map[uint64]string{}
	for place, size := range sizesOf(c) {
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

// sizesOf returns the size of the data in each of its directories, without WAL.
func sizesOf(c pgmgr.Config) map[string]int64 {
	sizes := map[string]int64{c.Home(): disk.TreeBytes(c.Home())}
	for _, o := range ExternalDirs(c) {
		sizes[o.Place] = 0
		if o.Prefix != "" {
			_ = o.Each(func(path string) error { sizes[o.Place] += disk.TreeBytes(path); return nil }) // an estimate
		}
	}
	return sizes
}

// DataBytes estimates the size of the data, without WAL.
func DataBytes(c pgmgr.Config) (sum int64) {
	for _, n := range sizesOf(c) {
		sum += n
	}
	return sum
}

// Made describes new data that is shut down and has not served clients yet.
type Made struct {
	System   events.SystemID
	Timeline events.Timeline
	Bytes    int64
	// Result is for the operator; it may be empty.
	Result string
	// Gap explains why a restore to the end of the archive is missing WAL. It is empty if there is no sign of that.
	Gap string
}

// Describe writes the generation into the data directory, and describes the data.
func Describe(ctx context.Context, m *pgmgr.Manager, generation string) (Made, error) {
	cfg := m.Config()
	control, err := m.ReadControl(ctx)
	if err == nil {
		err = disk.WritePrivate(cfg.DataPath(pgmgr.StampName), []byte(generation))
	}
	return Made{System: control.SystemID, Timeline: control.Timeline(), Bytes: DataBytes(cfg)}, err
}
