package retained

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// Moving a data directory takes many renames if it has external tablespaces or WAL. So the destinations are cleared
// first, and then the directory gets a note that lists its external directories. While it has the note, it owns the
// files at both the source and the destination. The rename of the directory itself commits the move. After an
// interruption, EndMoves brings the files to the side where the directory is.

const (
	moveName = "regent.moving"
	// Leftovers is the generation of files that were in the way, and that no data directory links to.
	Leftovers = "leftovers"
)

// moveNote is the content of that note.
type moveNote struct {
	// End is the suffix of the retained external directories.
	End    string       `json:"end"`
	Places []movedPlace `json:"places"`
}

// movedPlace is an external directory. Link is relative to the data directory, and Place is where the files are when
// they are in use.
type movedPlace struct {
	Link   string `json:"link"`
	Place  string `json:"place"`
	Prefix string `json:"prefix"`
}

func (v *moveNote) add(c pgmgr.Config, o ExternalDir, place string) {
	link := strings.TrimPrefix(o.Link, filepath.Clean(c.DataDir)+"/")
	v.Places = append(v.Places, movedPlace{Link: link, Place: place, Prefix: o.Prefix})
}

// fileOps changes files, durably. The zero value is ready.
type fileOps struct {
	// Before is called before each change, so that a test can interrupt there.
	Before func()
}

func (f fileOps) step() {
	if f.Before != nil {
		f.Before()
	}
}

func (f fileOps) write(path string, content []byte) error {
	f.step()
	return disk.WritePrivate(path, content)
}

func (f fileOps) Rename(from, to string) error {
	f.step()
	if err := disk.MoveDir(from, to); err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(from))
}

// Remove deletes a file or a tree, if it is there.
func (f fileOps) Remove(path string) error {
	info, err := os.Lstat(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err == nil && info.IsDir() {
		err = ExternalDir{Place: path}.Each(func(entry string) error { f.step(); return os.RemoveAll(entry) })
	}
	if err != nil {
		return err
	}
	f.step()
	return errors.Join(os.Remove(path), atomicfile.SyncDir(filepath.Dir(path)))
}

// mirror makes one small file like another, which may be absent.
func (f fileOps) mirror(from, to string) error {
	b, err := os.ReadFile(from)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return f.Remove(to)
	case err != nil:
		return err
	}
	return f.write(to, b)
}

// link replaces a symbolic link of a directory in one step.
func (f fileOps) link(dir, name, target string) error {
	next := filepath.Join(dir, ".link.tmp")
	f.step()
	if err := errors.Join(os.RemoveAll(next), os.Symlink(target, next)); err != nil {
		return err
	}
	return f.Rename(next, filepath.Join(dir, name))
}

// move moves a data directory to its retained directory, or back. The caller has cleared the destinations.
func (f fileOps) move(from, to string, v moveNote, retained bool) error {
	note, err := json.Marshal(v)
	if err == nil {
		err = f.write(filepath.Join(from, moveName), note)
	}
	if err == nil {
		err = f.gather(from, v, retained)
	}
	if err == nil {
		err = f.Rename(from, to)
	}
	if err != nil {
		return err
	}
	return f.Remove(filepath.Join(to, moveName))
}

// gather moves a directory's external files to the retained or the live side, and then updates its links.
func (f fileOps) gather(dir string, v moveNote, retained bool) error {
	for _, p := range v.Places {
		from, to := p.Place+v.End, p.Place
		if retained {
			from, to = to, from
		}
		if err := f.moveEntries(ExternalDir{Place: from, Prefix: p.Prefix}, to); err != nil {
			return err
		}
		if err := f.link(dir, p.Link, to); err != nil {
			return err
		}
		if !retained {
			f.step()
			_ = os.Remove(from) // an empty directory does no harm
		}
	}
	return nil
}

// moveEntries never replaces a file.
func (f fileOps) moveEntries(from ExternalDir, to string) error {
	f.step()
	if err := errors.Join(os.MkdirAll(to, 0o700), atomicfile.SyncDir(filepath.Dir(to))); err != nil || !disk.Exists(from.Place) {
		return err
	}
	err := from.Each(func(path string) error {
		target := filepath.Join(to, filepath.Base(path))
		if disk.Exists(target) {
			return fmt.Errorf("%s was written while %s was being moved there: move it elsewhere", target, path)
		}
		f.step()
		return os.Rename(path, target)
	})
	return errors.Join(err, atomicfile.SyncDir(to), atomicfile.SyncDir(from.Place))
}

// EndMoves completes or undoes any interrupted move, so that the data directory and every retained directory are
// consistent.
func (m *Store) EndMoves() error {
	home := m.Config().Home()
	retainedDirs, err := m.Shelves()
	if err != nil && disk.Exists(filepath.Dir(home)) {
		return err
	}
	for _, dir := range append(retainedDirs, home) {
		path := filepath.Join(dir, moveName)
		note, err := os.ReadFile(path)
		if errors.Is(err, os.ErrNotExist) || strings.HasSuffix(dir, pgmgr.RemovedEnd) && dir != home {
			continue
		}
		var v moveNote
		if err == nil {
			err = json.Unmarshal(note, &v)
		}
		if err == nil {
			err = m.Files.gather(dir, v, dir != home)
		}
		if err == nil {
			err = m.Files.Remove(path)
		}
		if err != nil {
			return fmt.Errorf("clean up the interrupted move of %s: %w", dir, err)
		}
	}
	return nil
}

// Entries returns the paths of the entries that belong to the data directory, as far as they can be read.
func (o ExternalDir) Entries() (paths []string) {
	_ = o.Each(func(path string) error { paths = append(paths, path); return nil })
	return paths
}

func unusedName(path string) string {
	for n := 1; ; n++ {
		name := path + "-" + strconv.Itoa(n)
		if _, err := os.Lstat(name); err != nil { // any other error will surface when the name is used
			return name
		}
	}
}

// evict moves files out of an external directory that retained data came from. They were written there since, by a
// restore or a copy that left no link to them. They become part of a generation's retained directory, and are deleted
// with it.
func (m *Store) evict(cfg pgmgr.Config, o ExternalDir, generation string) error {
	found := false
	err := o.Each(func(string) error { found = true; return nil })
	others, unknown := pgmgr.FindOthersTablespaces(cfg)
	switch {
	case err != nil && !errors.Is(err, os.ErrNotExist):
		return err
	case !found:
		return nil
	case unknown != nil:
		return unknown
	case slices.Contains(others, o.Place):
		return fmt.Errorf("%s is used by another server on this host now", o.Place)
	}
	retainedDir, beside := cfg.RetainedDir(generation), o.Place+pgmgr.RetainedSuffix(generation)
	links := filepath.Join(retainedDir, "pg_tblspc")
	m.Files.step()
	if err := errors.Join(os.MkdirAll(links, 0o700), os.MkdirAll(beside, 0o700)); err != nil {
		return err
	}
	if !slices.Contains(pgmgr.TablespacesOf(retainedDir), beside) {
		if err := m.Files.link(retainedDir, "pg_tblspc/"+filepath.Base(unusedName(filepath.Join(links, "unlinked"))), beside); err != nil {
			return err
		}
	}
	to := unusedName(filepath.Join(beside, "files"))
	m.Log.Warn("files that belong to no data directory are moved out of the way", "from", o.Place, "to", to)
	return m.Files.moveEntries(o, to)
}

// EvictAll clears the external directories that any retained data came from. Of tablespaces it moves only the files of
// that major version.
func (m *Store) EvictAll(cfg pgmgr.Config, major int, generation string) error {
	for _, o := range m.Vacated() {
		if o.Prefix == "" || o.Prefix == TablespacePrefix(major) {
			if err := m.evict(cfg, o, generation); err != nil {
				return err
			}
		}
	}
	return nil
}

// Vacated returns the external directories that retained data has when it is in use. Those of the most recently used
// data come last.
func (m *Store) Vacated() (found []ExternalDir) {
	retainedDirs, _ := m.Shelves() // then none is known
	used := func(dir string) int64 { return disk.Modified(filepath.Join(dir, pgmgr.LiveControl)).Unix() }
	slices.SortStableFunc(retainedDirs, func(a, b string) int { return cmp.Compare(used(a), used(b)) })
	for _, dir := range retainedDirs {
		for _, o := range ExternalDirs(pgmgr.Config{DataDir: dir}) {
			place, moved := strings.CutSuffix(o.Place, dir[strings.LastIndex(dir, pgmgr.RetainedInfix):])
			if moved && o.Prefix != TablespacePrefix(0) {
				found = append(found, ExternalDir{Link: o.Link, Place: place, Prefix: o.Prefix})
			}
		}
	}
	return found
}

// clearHome moves a data directory that holds files, but no cluster, to the leftovers.
func (m *Store) clearHome(cfg pgmgr.Config) error {
	if empty, err := disk.IsEmpty(cfg.Home()); err != nil || empty {
		return err
	}
	m.Files.step()
	if err := os.MkdirAll(cfg.RetainedDir(Leftovers), 0o700); err != nil {
		return err
	}
	to := unusedName(filepath.Join(cfg.RetainedDir(Leftovers), "files"))
	m.Log.Warn("files that belong to no data directory are moved out of the way", "from", cfg.Home(), "to", to)
	return m.Files.Rename(cfg.Home(), to)
}
