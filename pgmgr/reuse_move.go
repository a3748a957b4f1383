package pgmgr

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/pgregent/regent/internal/base/atomicfile"
)

// moveTo moves the files of staged data to another directory, and then updates the link.
func (o externalDir) moveTo(place, dataDir string) error {
	if err := os.MkdirAll(place, 0o700); err != nil {
		return err
	}
	err := o.each(func(path string) error { return os.Rename(path, filepath.Join(place, filepath.Base(path))) })
	if err := errors.Join(err, atomicfile.SyncDir(place), atomicfile.SyncDir(o.place),
		atomicfile.SyncDir(filepath.Dir(place))); err != nil {
		return err
	}
	next := filepath.Join(dataDir, ".link.tmp")
	if err := errors.Join(os.RemoveAll(next), os.Symlink(place, next)); err != nil {
		return err
	}
	return errors.Join(os.Rename(next, o.link), atomicfile.SyncDir(filepath.Dir(o.link)))
}
