package plan

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/pgregent/regent/internal/provision/nolink"
)

// directory is a cluster's directory, with the changes that commit will write.
type directory struct {
	path string
	// exists is set if it describes a cluster already. It is locked then.
	exists  bool
	lock    *os.File
	changes []change
	// seen has the files as they were read.
	seen map[string][]byte
}

// change replaces a file. Without a text, it removes the file.
type change struct {
	name string
	text []byte
}

func openDirectory(path string) (*directory, error) {
	d := &directory{path: path, seen: map[string][]byte{}}
	if _, err := nolink.Stat(path); errors.Is(err, nolink.ErrForeign) {
		return nil, err
	}
	entries, err := os.ReadDir(path)
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return e.Name() == ".git" || e.Name() == ignoreFile })
	switch {
	case errors.Is(err, fs.ErrNotExist) || err == nil && len(entries) == 0:
		return d, nil
	case err != nil:
		return nil, fmt.Errorf("read the cluster's directory: %w", err)
	}
	if _, err := os.Stat(d.file(clusterFile)); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s has other files, and no %s: give another --dir", path, clusterFile)
	}
	if d.lock, err = nolink.Open(path); err != nil {
		return nil, fmt.Errorf("lock the cluster's directory: %w", err)
	}
	if errors.Is(syscall.Flock(int(d.lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK) { // a share may have no locks
		d.close()
		return nil, fmt.Errorf("another `regent init` or `regent apply` is working in %s", path)
	}
	d.exists = true
	return d, nil
}

func (d *directory) close() {
	if d.lock != nil {
		_ = syscall.Flock(int(d.lock.Fd()), syscall.LOCK_UN) // a child that is just being started has the file open too
		_ = d.lock.Close()                                   // it was only locked
	}
}

func (d *directory) file(name string) string { return filepath.Join(d.path, name) }

// read returns nil for a file that doesn't exist.
func (d *directory) read(name string) ([]byte, error) {
	for _, c := range slices.Backward(d.changes) {
		if c.name == name {
			return c.text, nil
		}
	}
	text, err := nolink.Read(d.file(name))
	if errors.Is(err, fs.ErrNotExist) {
		text, err = nil, nil
	}
	if _, before := d.seen[name]; err == nil && !before {
		d.seen[name] = text
	}
	return text, err
}

// need is read for a file that can't be made again, because the hosts depend on it.
func (d *directory) need(name string) ([]byte, error) {
	text, err := d.read(name)
	if err == nil && text == nil {
		err = fmt.Errorf("%s is missing, and a new one would not fit the hosts: restore it from your copy of the directory. "+
			"Git has no secrets, so a clone needs these from a colleague's directory: %s", d.file(name), secretFiles)
	}
	return text, err
}

func (d *directory) write(name string, text []byte) {
	if old, _ := d.read(name); !bytes.Equal(old, text) { // commit reports a file that can't be used
		d.changes = append(d.changes, change{name, text})
	}
}

func (d *directory) remove(names ...string) {
	for _, name := range names {
		d.changes = append(d.changes, change{name: name})
	}
}

// commit writes the changes in their order, so a bundle never has a secret that the directory lacks. A new directory
// appears at once and whole.
func (d *directory) commit() error {
	if d.exists {
		return d.writeInto(d.path)
	}
	path, err := filepath.Abs(d.path)
	if err != nil {
		return fmt.Errorf("create the cluster's directory: %w", err)
	}
	if empty, err := nolink.Open(path); err == nil { // an empty directory may be a mount point, or a shell's own
		return errors.Join(empty.Chmod(0o700), empty.Close(), d.writeInto(path))
	}
	draft := filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+"."+rand.Text())
	if err := makeDir(draft); err != nil {
		return fmt.Errorf("create the cluster's directory: %w", err)
	}
	if err = d.writeInto(draft); err == nil {
		err = nolink.Rename(draft, filepath.Base(path))
	}
	if err != nil {
		return errors.Join(err, nolink.RemoveAll(draft))
	}
	return nil
}

func makeDir(path string) error {
	if _, err := nolink.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makeDir(filepath.Dir(path)); err != nil {
		return err
	}
	return nolink.Mkdir(path, nolink.Owner{UID: -1, GID: -1, Mode: 0o700})
}

func (d *directory) writeInto(dir string) error {
	description, _ := d.read(clusterFile) // it has been read or made
	_ = keepFromGit(dir, description)     // Protect reports a failure
	err := makeDir(filepath.Join(dir, certificatesDir))
	for _, c := range d.changes {
		path := filepath.Join(dir, c.name)
		switch {
		case err != nil:
		case c.text == nil:
			err = nolink.Remove(path)
		default:
			err = nolink.Write(path, c.text, nolink.Owner{UID: -1, GID: -1, Mode: 0o600})
		}
	}
	return err
}
