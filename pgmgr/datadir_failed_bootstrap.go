package pgmgr

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// FailedEnd is the suffix of a data directory whose bootstrap failed.
const FailedEnd = ".failed"

// renameFailed renames what a failed bootstrap left, so that an operator can find the cause. It replaces an older such
// directory.
func (m *Manager) renameFailed(op string, k Marker) error {
	dir := m.Config().DataDir
	to, err := placeAside(m.Config(), strings.TrimPrefix(FailedEnd, "."))
	if err == nil {
		err = os.RemoveAll(to)
	}
	if err == nil {
		m.renameLinked(k)
		err = moveData(m.Config(), to)
	}
	if err != nil {
		return Refused(op, fmt.Errorf("cannot rename the directory that a failed bootstrap left; empty %s by hand: %w", dir, err))
	}
	m.ForgetControl()
	m.Log.Warn("renamed the directory that a failed bootstrap left", "folder", to, "outside", strings.Join(TablespacesOf(to), ", "))
	return m.Unmark()
}

// renameLinked renames the failed cluster's WAL and tablespaces outside the data directory, because the next attempt needs
// those places empty. The links follow.
func (m *Manager) renameLinked(k Marker) {
	if k.Restore { // its rollback deals with them
		return
	}
	c := m.Config()
	links, _ := fs.Glob(os.DirFS(c.DataDir), "pg_tblspc/*") // the pattern is valid
	for _, name := range append(links, "pg_wal") {
		link := c.DataPath(name)
		if !k.bootstrapFilled(c, link) {
			continue
		}
		outside := Config{DataDir: disk.RealPath(link), RunDir: c.RunDir}
		to, err := placeAside(outside, "failed-"+filepath.Base(name))
		if err == nil {
			err = os.RemoveAll(to)
		}
		if err == nil {
			err = moveData(outside, to)
		}
		if err == nil {
			err = errors.Join(os.Remove(link), os.Symlink(to, link))
		}
		if err != nil {
			m.Log.Warn("cannot rename a directory that a failed bootstrap has filled; empty it by hand", "directory", outside.DataDir, "err", err)
		}
	}
}

// bootstrapFilled reports whether a link leads to an outside directory that holds only this bootstrap's files. The link is no proof,
// because a method may have copied it from the original.
func (k Marker) bootstrapFilled(c Config, link string) bool {
	dir := disk.RealPath(link)
	entries, _ := os.ReadDir(dir) // an unreadable directory stays
	switch {
	case len(entries) == 0, PathWithin(dir, c.Home()), PathWithin(c.Home(), dir), PathWithin(disk.RealPath(c.RunDir), dir):
		return false
	case !k.Served && !allChangedSince(dir, k.Started):
		return false
	case filepath.Base(link) == "pg_wal":
		return mayEmptyWAL(c, dir) == nil
	default: // each major version has one directory there
		others, err := FindOthersTablespaces(c)
		return len(entries) == 1 && strings.HasPrefix(entries[0].Name(), "PG_") && err == nil && !slices.Contains(others, dir)
	}
}

// allChangedSince goes by ctime, because a restore sets each file's mtime to that in the backup.
func allChangedSince(dir string, since time.Time) bool {
	const tick = 10 * time.Millisecond // of the kernel's clock for files
	return filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && path != dir && time.Unix(info.Sys().(*syscall.Stat_t).Ctim.Unix()).Add(tick).Before(since) {
			return fs.ErrExist
		}
		return err
	}) == nil
}
