package testbed

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/sandbox"
)

// diskBytes holds the sizes of the small disks. A disk fits a cluster and a minute or two of writes. The agent's disks
// fit all that it ever stores. A disk uses only as much memory as is written to it.
var diskBytes = map[sandbox.Disk]int64{
	sandbox.DataDisk: 512 << 20, sandbox.WALDisk: 64 << 20, sandbox.JournalDisk: 96 << 20, sandbox.RaftDisk: 64 << 20,
}

type diskOf struct {
	node string
	disk sandbox.Disk
}

// disk is a small file system.
type disk struct {
	dir  string
	size int64

	mu sync.Mutex // guards what follows
	// covers are the read-only mounts on top, the oldest first.
	covers []string
}

const diskFlags = unix.MS_NOSUID | unix.MS_NODEV

func mountPoint(cluster, node string, d sandbox.Disk) string {
	return filepath.Join(cluster, node, "disks", string(d))
}

func (s *Testbed) mount(node string, which sandbox.Disk, room int64) error {
	d := &disk{dir: mountPoint(s.Cluster.Dir(), node, which), size: diskBytes[which] + room}
	if err := os.MkdirAll(d.dir, 0o700); err != nil {
		return fmt.Errorf("make the disk %s of %s: %w", which, node, err)
	}
	options := fmt.Sprintf("size=%d,mode=0700,uid=%d,gid=%d", d.size, os.Getuid(), os.Getgid())
	if err := unix.Mount("regent", d.dir, "tmpfs", diskFlags, options); err != nil {
		return fmt.Errorf("make the disk %s of %s: %w", which, node, err)
	}
	s.disks[diskOf{node, which}] = d
	return nil
}

// onDisk does something to a node's small disk. what is for the error.
func (s *Testbed) onDisk(node string, which sandbox.Disk, what string, do func(*disk) error) error {
	d := s.disks[diskOf{node, which}]
	if d == nil {
		return fmt.Errorf("%s has no small disk %s: name it in the testbed's options", node, which)
	}
	if err := do(d); err != nil {
		return fmt.Errorf("%s the disk %s of %s: %w", what, which, node, err)
	}
	return nil
}

// Fill takes all the space that is left on a node's disk, at once. Free gives it back.
func (s *Testbed) Fill(node string, which sandbox.Disk) error {
	return s.onDisk(node, which, "fill", (*disk).fill)
}

// Free undoes Fill.
func (s *Testbed) Free(node string, which sandbox.Disk) error {
	return s.onDisk(node, which, "free", func(d *disk) error { return d.resize(d.size) })
}

// fill shrinks the disk to the size of its contents. Processes may write to it meanwhile.
func (d *disk) fill() error {
	for tries := 0; ; tries++ {
		var st unix.Statfs_t
		if err := unix.Statfs(d.dir, &st); err != nil {
			return err
		}
		err := d.resize(max(int64(st.Blocks-st.Bfree), 1) * st.Bsize)
		if err == nil || !errors.Is(err, unix.EINVAL) || tries == 100 {
			return err
		}
	}
}

func (d *disk) resize(bytes int64) error {
	return unix.Mount("", d.dir, "", unix.MS_REMOUNT|diskFlags, fmt.Sprintf("size=%d", bytes))
}

// ReadOnly makes a node's disk refuse to open files for writing, and to create, rename or remove files. Files that are
// already open stay writable, because the kernel makes a file system with such files read-only only when the device
// fails. So PostgreSQL notices when it opens its next file, at the latest at its next start. Writable undoes it.
func (s *Testbed) ReadOnly(node string, which sandbox.Disk) error {
	return s.onDisk(node, which, "write-protect", (*disk).cover)
}

// Writable undoes ReadOnly.
func (s *Testbed) Writable(node string, which sandbox.Disk) error {
	return s.onDisk(node, which, "unprotect", (*disk).uncover)
}

// cover puts read-only bind mounts over the disk's directories. It covers the subdirectories first, because PostgreSQL
// works in the top directory and opens files by relative paths.
func (d *disk) cover() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	folder := filepath.Join(d.dir, "d")
	entries, err := os.ReadDir(folder)
	if err != nil {
		return err
	}
	var folders []string
	for _, e := range entries {
		if e.IsDir() {
			folders = append(folders, filepath.Join(folder, e.Name()))
		}
	}
	for _, f := range append(folders, folder) {
		if err := unix.Mount(f, f, "", unix.MS_BIND, ""); err != nil {
			return err
		}
		d.covers = append(d.covers, f)
		if err := unix.Mount("", f, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|diskFlags, ""); err != nil {
			return err
		}
	}
	return nil
}

func (d *disk) uncover() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	var errs []error
	for len(d.covers) > 0 {
		last := len(d.covers) - 1
		if err := unix.Unmount(d.covers[last], unix.MNT_DETACH); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", d.covers[last], err))
		}
		d.covers = d.covers[:last]
	}
	return errors.Join(errs...)
}

func (d *disk) unmount() error {
	err := d.uncover()
	if gone := unix.Unmount(d.dir, unix.MNT_DETACH); gone != nil {
		err = errors.Join(err, fmt.Errorf("unmount %s: %w", d.dir, gone))
	}
	return err
}
