package pgmgr

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// placeAside returns where the data directory's files can be moved under a name. It fails if they would have to be copied
// to a volume that lacks the room.
func placeAside(c Config, name string) (string, error) {
	c.DataDir = c.Home()
	to := c.Beside(name)
	if unix.Access(filepath.Dir(to), unix.W_OK) != nil { // an older one is there, and can't be replaced
		to = filepath.Join(c.RunDir, name)
	}
	if DeviceOf(filepath.Dir(to)) == DeviceOf(c.DataDir) {
		return to, nil
	}
	return to, disk.Room(filepath.Dir(to), disk.SizeOf(context.Background(), c.DataDir))
}

// moveData leaves the data directory empty. It moves the files one by one if the directory is a mount point, or if its
// parent can't be written.
func moveData(c Config, to string) error {
	home := c.Home()
	if os.Rename(home, to) == nil {
		return errors.Join(os.Mkdir(home, 0o700), atomicfile.SyncDir(filepath.Dir(home)))
	}
	linkOrCopy := func(from, to string) error {
		if os.Link(from, to) == nil {
			return nil
		}
		return copyOwn(from, to)
	}
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	err := filepath.WalkDir(home, func(path string, e fs.DirEntry, err error) error { // a cluster needs its empty directories too
		if err != nil || !e.IsDir() {
			return err
		}
		return os.MkdirAll(to+strings.TrimPrefix(path, home), 0o700)
	})
	if err = cmp.Or(err, transferTree(home, to, linkOrCopy)); err != nil { // nothing is removed before all is safe
		return errors.Join(err, os.RemoveAll(to))
	}
	return disk.RemoveEach(context.Background(), home, func(string) bool { return true })
}
