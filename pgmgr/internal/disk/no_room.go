package disk

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// Temporary writes a private file for a child process, and returns the path at which the child finds it. If the disk
// refuses the file, it is kept in this process's memory.
func Temporary(path string, content []byte) (at string, remove func(), err error) {
	remove = func() { _ = os.Remove(path) } // there may be none
	remove()
	if err = os.WriteFile(path, content, 0o600); err == nil {
		return path, remove, nil
	}
	remove()
	fd, noMemory := unix.MemfdCreate(filepath.Base(path), unix.MFD_CLOEXEC)
	if noMemory != nil {
		return "", nil, err
	}
	f := os.NewFile(uintptr(fd), path)
	_, err = f.Write(content)
	if err = errors.Join(err, f.Chmod(0o600)); err != nil {
		return "", nil, errors.Join(err, f.Close())
	}
	return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), fd), func() { _ = f.Close() }, nil
}

// IsFull reports whether an error is for lack of space or inodes.
func IsFull(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

// CannotReplace reports whether a file that could not be replaced may still be writable: the disk is full, the directory is
// not writable, or the file is a mount point.
func CannotReplace(err error) bool {
	return IsFull(err) || errors.Is(err, os.ErrPermission) || errors.Is(err, unix.EROFS) || errors.Is(err, unix.EBUSY)
}

// OverwriteLines changes an existing text file within its own blocks, for a disk that has no room for a second copy. The file
// is never cut short: it first grows by empty lines, and then changes in one write. If it can't grow, it stays as it was.
func OverwriteLines(path string, content []byte) (err error) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	emptyLines := func(n int) []byte { return bytes.Repeat([]byte("\n"), max(n, 0)) }
	if _, err := f.Write(emptyLines(len(content) - int(size))); err != nil {
		return errors.Join(err, f.Truncate(size))
	}
	if _, err := f.WriteAt(slices.Concat(content, emptyLines(int(size)-len(content))), 0); err != nil {
		return err
	}
	return errors.Join(f.Truncate(int64(len(content))), f.Sync())
}
