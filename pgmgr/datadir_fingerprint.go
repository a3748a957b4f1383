package pgmgr

import (
	"context"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// Fingerprint tells the files in a data directory from others of the same names, even from copies of them.
type Fingerprint struct {
	// Dir, Entries and Control identify the directory, what is directly in it, and the control file. A missing one is "".
	Dir     string            `json:"dir,omitempty"`
	Entries map[string]string `json:"entries,omitempty"`
	Control string            `json:"control,omitempty"`
	// Sum is of the control file's content. Modified is its mtime; see stamped.
	Sum      uint32 `json:"sum,omitempty"`
	Modified int64  `json:"modified,omitempty"`
	// Final is true if the operation had ended. Otherwise it may have written more.
	Final bool `json:"final,omitempty"`
}

func fingerprintOf(dir string) Fingerprint {
	f := Fingerprint{Entries: map[string]string{}}
	f.Dir, _ = identifyFile(dir + "/.")
	entries, _ := os.ReadDir(dir) // a directory that can't be read matches nothing
	for _, e := range entries {
		f.Entries[e.Name()], _ = identifyFile(filepath.Join(dir, e.Name()))
	}
	control := filepath.Join(dir, LiveControl)
	f.Control, f.Modified = identifyFile(control)
	content, _ := os.ReadFile(control)
	f.Sum = crc32.ChecksumIEEE(content)
	return f
}

// stampedFingerprint is fingerprintOf, after it has given the control file an mtime that no backup has, unless that is still the last one.
// So a restore over these files shows, even of the same backup with its times. A chown or chmod does not.
func stampedFingerprint(dir string, last Fingerprint) Fingerprint {
	f, control := fingerprintOf(dir), filepath.Join(dir, LiveControl)
	if f.Modified != last.Modified {
		f.Modified = 0
		if os.Chtimes(control, time.Time{}, time.Now()) == nil {
			_, f.Modified = identifyFile(control) // the file system may have rounded it
		}
	}
	return f
}

// identifyFile adds the time of birth to the inode's number, because file systems give a freed number to the next file.
func identifyFile(path string) (id string, modified int64) {
	var st unix.Stat_t
	if unix.Lstat(path, &st) != nil {
		return "", 0
	}
	var more unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, path, unix.AT_SYMLINK_NOFOLLOW, unix.STATX_BTIME, &more) != nil || more.Mask&unix.STATX_BTIME == 0 {
		more = unix.Statx_t{}
	}
	return fmt.Sprintf("%d@%d.%09d", st.Ino, more.Btime.Sec, more.Btime.Nsec), st.Mtim.Nano()
}

// shared counts the entries that are the same files in both.
func (f Fingerprint) shared(other Fingerprint) (n int) {
	for name, id := range f.Entries {
		if id != "" && other.Entries[name] == id {
			n++
		}
	}
	return n
}

// fingerprintPoll is how much of a method's work the marker may lack if the agent is killed.
const fingerprintPoll = 200 * time.Millisecond

// TrackMethod records in the marker what a custom method writes, until done is called. Unlike initdb and pg_basebackup, a
// method leaves no sign by which its files could be told from those that an operator restores later.
func (m *Manager) TrackMethod(ctx context.Context) (done func()) {
	dir := m.Config().DataDir
	record := func(f Fingerprint) {
		if k, ok := m.Marked(); ok && k.Unread == "" {
			k.Left = &f
			m.WriteMarker(k)
		}
	}
	m.tracking.Store(true)
	first, device := stampedFingerprint(dir, Fingerprint{}), DeviceOf(dir)
	last := first
	record(first)
	polling, stop := context.WithCancel(ctx)
	var poller sync.WaitGroup
	poller.Go(func() {
		for routines.Pause(polling, fingerprintPoll) {
			last = stampedFingerprint(dir, last)
			record(last)
		}
	})
	return sync.OnceFunc(func() {
		stop()
		poller.Wait()
		last = stampedFingerprint(dir, last)
		last.Final = true
		// Some methods replace the directory themselves. So does a late mount, or an operator who has given up on the method.
		if first.Dir != "" && last.Dir != first.Dir && (ctx.Err() != nil || DeviceOf(dir) != device) {
			last.Modified = 0
		}
		record(last)
		m.tracking.Store(false)
	})
}

// anyDataFile reports whether a file or directory of the cluster's data matches, or can't be read. The WAL doesn't count, nor
// what is directly in the data directory.
func anyDataFile(dir string, matches func(fs.FileInfo) bool) bool {
	roots := TablespacesOf(dir)
	for _, name := range serverDirs {
		if path := filepath.Join(dir, name); name != "pg_wal" && disk.Exists(path) {
			roots = append(roots, path)
		}
	}
	return slices.ContainsFunc(roots, func(root string) bool {
		return filepath.Walk(root+"/", func(_ string, info fs.FileInfo, err error) error {
			if err == nil && matches(info) {
				return fs.ErrExist
			}
			return err
		}) != nil
	})
}

// writtenSince reports whether any of the cluster's data may have been modified after that time.
func writtenSince(dir string, since time.Time) bool {
	return anyDataFile(dir, func(info fs.FileInfo) bool { return info.ModTime().After(since) })
}
