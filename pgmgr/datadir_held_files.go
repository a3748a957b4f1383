package pgmgr

import (
	"errors"
	"os"
	"path/filepath"
	"sync"

	"github.com/pgregent/regent/internal/base/atomicfile"
)

// heldFiles are a member's own files that wait in memory, by their paths. They end with the process.
type heldFiles struct {
	mu    sync.Mutex
	files map[string]heldFile
}

// heldFile is a link if it has a target.
type heldFile struct {
	target  string
	content []byte
	mode    os.FileMode
}

// hold is a transfer that needs no destination.
func (h *heldFiles) hold(path, _ string) (err error) {
	f := heldFile{mode: modeOfCopy(path)}
	if f.target, err = os.Readlink(path); err != nil {
		if f.content, err = os.ReadFile(path); err != nil {
			return err
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.files == nil {
		h.files = map[string]heldFile{}
	}
	h.files[path] = f
	return nil
}

// putBack writes the files to their paths, as copyOwn would.
func (h *heldFiles) putBack(forget bool) (err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for path, f := range h.files {
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700))
		if f.target == "" {
			err = errors.Join(err, atomicfile.Write(path, f.content, f.mode))
		} else if now, _ := os.Readlink(path); now != f.target {
			err = errors.Join(err, os.RemoveAll(path), os.Symlink(f.target, path))
		}
	}
	if forget {
		h.files = nil
	}
	return err
}
