package pgmgr

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

const fullAccess = unix.R_OK | unix.W_OK | unix.X_OK

// mayWipe fails if a removal of the data would stop halfway. What can't be deleted in the data directory itself is no
// obstacle if that directory can be renamed.
func (m *Manager) mayWipe(op string) error {
	c := m.Config()
	dirs := []string{ownWALDir(c)}
	for _, location := range m.OwnTablespaces() {
		versions, _ := filepath.Glob(location + "/PG_*") // a location that is no valid pattern goes unchecked
		dirs = append(dirs, versions...)
	}
	if !renamable(c.Home()) {
		dirs = append(dirs, c.Home())
	}
	for _, dir := range dirs {
		if err := mayEmpty(dir); err != nil {
			return Refused(op, fmt.Errorf("%w: move it away, or give it to the agent's user", err))
		}
	}
	return nil
}

// mayEmpty names the first thing in a directory that this user can't delete. The directory need not exist.
func mayEmpty(dir string) error {
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() {
			err = unix.Access(path, fullAccess)
		}
		switch {
		case path != dir && isImmutable(path):
			return fmt.Errorf("%s is a mount point or immutable", path)
		case err == nil, errors.Is(err, os.ErrNotExist):
			return nil
		case path != dir && unix.Rmdir(path) == nil: // nothing else shows that a closed directory is empty, as lost+found is
			return fs.SkipDir
		}
		return fmt.Errorf("%s can't be emptied (%w)", path, err)
	})
}

// isImmutable reports whether a file or directory can be neither deleted nor renamed, whoever owns it.
func isImmutable(path string) bool {
	var st unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, path, unix.AT_SYMLINK_NOFOLLOW, 0, &st)
	return err == nil && st.Attributes&(unix.STATX_ATTR_MOUNT_ROOT|unix.STATX_ATTR_IMMUTABLE|unix.STATX_ATTR_APPEND) != 0
}

// renamable also compares the devices, because Linux before 5.8 doesn't report mount points.
func renamable(dir string) bool {
	parent := filepath.Dir(dir)
	return !isImmutable(dir) && DeviceOf(dir) == DeviceOf(parent) && unix.Access(parent, fullAccess) == nil
}
