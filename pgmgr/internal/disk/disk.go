// Package disk has the operations on files that several packages share. It knows nothing of a server.
package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/base/atomicfile"
)

// WritePrivate replaces a file that only this user may read, unless it already has the content.
func WritePrivate(path string, content []byte) error {
	_, err := atomicfile.Update(path, content, 0o600)
	return err
}

// ReadIfThere reads a file. A missing one counts as empty.
func ReadIfThere(path string) ([]byte, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	return b, err
}

// ReadEnd returns at most the last limit bytes of a file, and none before the offset. It is "" if they can't be read.
func ReadEnd(path string, offset, limit int64) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer func() { _ = f.Close() }()
	b, _ := io.ReadAll(io.NewSectionReader(f, max(offset, Size(path)-limit), limit))
	return string(b)
}

// Exists reports whether path exists. Any error other than "not found" counts as true, which is the safe choice for
// signal files and the like.
func Exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, os.ErrNotExist)
}

// SameFile reports whether two paths name the same file, following links.
func SameFile(a, b string) bool {
	if filepath.Clean(a) == filepath.Clean(b) {
		return true
	}
	sa, errA := os.Stat(a)
	sb, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(sa, sb)
}

// IsEmpty reports whether a directory is absent or has no entry.
func IsEmpty(dir string) (bool, error) {
	f, err := os.Open(dir)
	if errors.Is(err, os.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	defer func() { _ = f.Close() }()
	names, err := f.Readdirnames(1)
	if len(names) == 0 && errors.Is(err, io.EOF) {
		return true, nil
	}
	return false, err
}

// Free returns how many bytes can still be written to the directory's volume.
func Free(dir string) (int64, error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return 0, fmt.Errorf("check the free space: %w", err)
	}
	return int64(fs.Bavail) * fs.Bsize, nil
}

// Room fails if a copy would take more than half of the free space, because the rejoin needs space too.
func Room(copyDir string, bytes int64) error {
	free, err := Free(copyDir)
	if err != nil {
		return err
	}
	if 2*bytes > free {
		return fmt.Errorf("only %d MB are free, and the copy would take %d MB", free>>20, bytes>>20)
	}
	return nil
}

// CopyFile copies to a new private file, and syncs it.
func CopyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }() // read only: nothing to lose
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Sync(), out.Close())
}

// SizeOf adds up the sizes of the files below root, until ctx ends.
func SizeOf(ctx context.Context, root string) int64 { return sizeWithout(ctx, root+"/", "") }

// TreeBytes adds up the sizes of the files below dir, except for WAL.
func TreeBytes(dir string) int64 { return sizeWithout(context.Background(), dir, "pg_wal") }

func sizeWithout(ctx context.Context, root, skippedDir string) (size int64) {
	_ = filepath.WalkDir(root, func(_ string, e fs.DirEntry, err error) error { // files come and go meanwhile
		if err == nil && e.IsDir() && e.Name() == skippedDir {
			return fs.SkipDir
		}
		if err == nil && e.Type().IsRegular() {
			if info, err := e.Info(); err == nil {
				size += info.Size()
			}
		}
		return ctx.Err()
	})
	return size
}

// MoveDir renames a directory. Unlike os.Rename, it replaces an empty directory at the destination.
func MoveDir(from, to string) error {
	if err := syscall.Rename(from, to); err != nil {
		return fmt.Errorf("rename %s to %s: %w", from, to, err)
	}
	return atomicfile.SyncDir(filepath.Dir(to))
}

// Remove deletes a file, if it is there.
func Remove(path string) error {
	if err := os.Remove(path); !errors.Is(err, os.ErrNotExist) && Exists(path) { // a read-only disk refuses even a missing file
		return err
	}
	return nil
}

// RemoveEach deletes the entries of a directory whose names pick accepts, until ctx ends. A missing directory has none.
func RemoveEach(ctx context.Context, dir string, pick func(name string) bool) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if pick(e.Name()) {
			err = cmp.Or(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	return err
}

// ReplaceFile replaces a file durably, but not atomically, with a copy of another.
func ReplaceFile(from, to string) error {
	if err := os.RemoveAll(to); err != nil {
		return err
	}
	return errors.Join(CopyFile(from, to), atomicfile.SyncDir(filepath.Dir(to)))
}

// RenameDurably renames a file within its directory, unless that was done before.
func RenameDurably(from, to string) error {
	if err := os.Rename(from, to); err != nil && (Exists(from) || !Exists(to)) {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(to))
}

// Modified is when a file was written last; zero if there is none.
func Modified(path string) time.Time {
	st, err := os.Stat(path)
	if err != nil {
		return time.Time{}
	}
	return st.ModTime()
}

// Size returns a file's size, or 0.
func Size(path string) int64 {
	st, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return st.Size()
}

// RealPath resolves the links in a path, if it can.
func RealPath(path string) string {
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	return path
}
