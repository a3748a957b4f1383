// Package nolink reads and writes files in directories that another user may control. As root it follows no link of such
// a user, neither on the way nor at the end. Each step works on an open descriptor, so a name that is swapped meanwhile
// leads nowhere else.
package nolink

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// ErrForeign is the refusal of a link.
var ErrForeign = errors.New("is a link that another user may have made, so root does not follow it: remove it, or use its target")

const (
	maxLinks = 40
	maxSize  = 8 << 20
)

// Owner is the user, group and mode of a file. -1 stands for the user or group of the process.
type Owner struct {
	UID, GID int
	Mode     fs.FileMode
}

// held names the very file that is open, whatever has become of its path.
func held(f *os.File) string { return fmt.Sprint("/proc/self/fd/", f.Fd()) }

func openAt(dir *os.File, name string, flags int) (*os.File, error) {
	path := filepath.Join(dir.Name(), name)
	fd, err := unix.Openat(int(dir.Fd()), name, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(fd), path), nil
}

// find returns a descriptor that only stands for the file.
func find(path string) (*os.File, error) {
	if os.Geteuid() != 0 {
		return os.OpenFile(path, unix.O_PATH, 0)
	}
	here, err := os.OpenFile(".", unix.O_PATH, 0)
	if err != nil {
		return nil, err
	}
	defer here.Close()
	return walk(here, path, new(int))
}

func walk(from *os.File, path string, links *int) (at *os.File, err error) {
	if filepath.IsAbs(path) {
		at, err = os.OpenFile("/", unix.O_PATH, 0)
	} else {
		at, err = openAt(from, ".", unix.O_PATH)
	}
	for name := range strings.SplitSeq(path, "/") {
		dir := at
		if err == nil && name != "" {
			at, err = step(dir, name, links)
			_ = dir.Close() // nothing was written
		}
	}
	return at, err
}

func step(dir *os.File, name string, links *int) (*os.File, error) {
	f, err := openAt(dir, name, unix.O_PATH)
	if err != nil {
		return nil, err
	}
	var parent, own unix.Stat_t
	var volume unix.Statfs_t
	err = errors.Join(unix.Fstat(int(dir.Fd()), &parent), unix.Fstat(int(f.Fd()), &own), unix.Fstatfs(int(dir.Fd()), &volume))
	symbolic, hard := own.Mode&unix.S_IFMT == unix.S_IFLNK, own.Mode&unix.S_IFMT != unix.S_IFDIR && own.Nlink > 1
	othersCanLink := parent.Mode&0o022 != 0 || parent.Uid != 0 && parent.Uid != own.Uid
	if err == nil && (symbolic && own.Uid != 0 || hard && othersCanLink) {
		err = fmt.Errorf("%s %w", f.Name(), ErrForeign)
	}
	if err == nil && !symbolic {
		return f, nil
	}
	defer f.Close()
	switch *links++; {
	case err != nil:
		return nil, err
	case *links > maxLinks:
		return nil, &fs.PathError{Op: "open", Path: f.Name(), Err: unix.ELOOP}
	case volume.Type == unix.PROC_SUPER_MAGIC: // the kernel's link behind /dev/stdin has no path as its target
		return os.OpenFile(held(dir)+"/"+name, unix.O_PATH, 0)
	}
	target := make([]byte, unix.PathMax)
	n, err := unix.Readlinkat(int(f.Fd()), "", target)
	if err != nil {
		return nil, &fs.PathError{Op: "readlink", Path: f.Name(), Err: err}
	}
	return walk(dir, string(target[:n]), links)
}

// Open opens a file or directory for reading.
func Open(path string) (*os.File, error) {
	f, err := find(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	fd, err := unix.Open(held(f), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(fd), path), nil
}

// Read returns the content of a small file.
func Read(path string) ([]byte, error) {
	f, err := Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxSize+1))
	if len(text) > maxSize {
		return nil, fmt.Errorf("%s is too large", path)
	}
	return text, err
}

// Stat is like os.Stat.
func Stat(path string) (fs.FileInfo, error) {
	f, err := find(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Stat()
}

// inParent changes an entry of a directory durably.
func inParent(path string, change func(dir *os.File, name string) error) error {
	dir, err := Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := change(dir, filepath.Base(path)); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return dir.Sync()
}

// Write replaces a file at once, with a new one. Calls for one path must not overlap.
func Write(path string, text []byte, o Owner) error {
	return create(path, o, func(dir *os.File, draft string) (*os.File, error) {
		f, err := openAt(dir, draft, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL)
		if err != nil {
			return nil, err
		}
		if _, err := f.Write(text); err != nil {
			return nil, errors.Join(err, f.Close())
		}
		return f, nil
	})
}

// Mkdir creates a directory, whatever the umask.
func Mkdir(path string, o Owner) error {
	return create(path, o, func(dir *os.File, draft string) (*os.File, error) {
		if err := unix.Mkdirat(int(dir.Fd()), draft, 0o700); err != nil {
			return nil, err
		}
		f, err := openAt(dir, draft, unix.O_RDONLY|unix.O_DIRECTORY)
		if err != nil {
			return nil, err
		}
		if _, err := f.Readdirnames(1); !errors.Is(err, io.EOF) {
			return nil, errors.Join(errors.New("somebody has replaced the new directory"), f.Close())
		}
		return f, nil
	})
}

// create gives a file or directory its name only when it has its owner and mode. The draft always has the same name, so
// that the next run removes what a killed one has left.
func create(path string, o Owner, fill func(dir *os.File, draft string) (*os.File, error)) error {
	return inParent(path, func(dir *os.File, name string) error {
		draft := "." + name + ".join.tmp"
		_ = os.Remove(held(dir) + "/" + draft) // fill reports what is still in the way
		f, err := fill(dir, draft)
		if err != nil {
			return err
		}
		if err := errors.Join(f.Chown(o.UID, o.GID), f.Chmod(o.Mode), f.Sync(), f.Close()); err != nil {
			return err
		}
		return unix.Renameat(int(dir.Fd()), draft, int(dir.Fd()), name)
	})
}

// Rename gives a file or directory another name in its directory.
func Rename(path, to string) error {
	return inParent(path, func(dir *os.File, name string) error { return unix.Renameat(int(dir.Fd()), name, int(dir.Fd()), to) })
}

// RemoveAll is like os.RemoveAll, but the parent must exist.
func RemoveAll(path string) error {
	return inParent(path, func(dir *os.File, name string) error { return os.RemoveAll(held(dir) + "/" + name) })
}

// Remove removes a file, if it exists.
func Remove(path string) error {
	err := inParent(path, func(dir *os.File, name string) error { return unix.Unlinkat(int(dir.Fd()), name, 0) })
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
