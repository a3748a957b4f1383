package pgmgr

import (
	"errors"
	"os"

	"github.com/pgregent/regent/internal/base/atomicfile"
)

// writePrivate replaces a file that only this user may read, unless it already has the content.
func writePrivate(path string, content []byte) error {
	_, err := atomicfile.Update(path, content, 0o600)
	return err
}

// exists reports whether path exists. Any error other than "not found" counts as true, which is the safe choice for
// signal files and the like.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, os.ErrNotExist)
}
