package pgmgr

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// volumesOf are the directories that a server writes to: that of the WAL first, then data and tablespaces.
func volumesOf(dataDir string) []string {
	return append([]string{dataDir + "/pg_wal", dataDir}, TablespacesOf(dataDir)...)
}

// DeviceOf returns the device of the file system that holds a directory, or 0 if it is unknown.
func DeviceOf(dir string) uint64 {
	var st unix.Stat_t
	if unix.Stat(dir, &st) != nil {
		return 0
	}
	return st.Dev
}

// completedWrites returns a block device's count of completed writes. It is empty for file systems that have no single
// device, such as NFS, btrfs and ZFS.
func completedWrites(device uint64) string {
	const column = 4
	b, _ := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(device), unix.Minor(device)))
	if counts := strings.Fields(string(b)); len(counts) > column {
		return counts[column]
	}
	return ""
}

// Volume is a file system that the server writes to.
type Volume struct {
	// Dir is one of the server's directories on it.
	Dir string
	// HoldsWAL is true for the WAL's volume. An advancing WAL position proves that this volume works.
	HoldsWAL bool
	device   uint64
}

// Volumes returns the distinct volumes of the WAL, the data directory and the tablespaces. It blocks if reads on one of
// them hang.
func (m *Manager) Volumes() (volumes []Volume) {
	dataDir := m.Config().DataDir
	seen := map[uint64]bool{0: true}
	for i, dir := range volumesOf(dataDir) {
		if device := DeviceOf(dir); !seen[device] {
			seen[device] = true
			volumes = append(volumes, Volume{Dir: dir, HoldsWAL: i == 0, device: device})
		}
	}
	return volumes
}

// syncVolumes makes all files of the data directory, its WAL and its tablespaces durable.
func (m *Manager) syncVolumes() error {
	for _, v := range m.Volumes() {
		dir, err := os.Open(v.Dir)
		if err == nil {
			err = errors.Join(unix.Syncfs(int(dir.Fd())), dir.Close())
		}
		if err != nil {
			return fmt.Errorf("sync %s: %w", v.Dir, err)
		}
	}
	return nil
}

// CompletedWrites returns a value that changes whenever the volume's device completes a write of any process. It never
// blocks. It is empty if the kernel does not count the writes.
func (v Volume) CompletedWrites() string { return completedWrites(v.device) }

// Probe writes one page to the volume and flushes it. On a volume that hangs it doesn't return, and can't be
// cancelled. The file has no name, so no backup sees it and nothing stays behind.
func (v Volume) Probe() error {
	f, err := os.OpenFile(v.Dir, os.O_WRONLY|unix.O_TMPFILE, 0o600)
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EISDIR) {
		// NFS has no unnamed files. pg_basebackup and pg_rewind skip names with this prefix.
		path := filepath.Join(v.Dir, "pgsql_tmp.regent_probe")
		if f, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600); err == nil {
			defer func() { _ = os.Remove(path) }() // otherwise the next probe removes it
		}
	}
	if err != nil {
		return fmt.Errorf("probe %s: %w", v.Dir, err)
	}
	_, err = f.Write(make([]byte, leastWork))
	if err = errors.Join(err, unix.Fdatasync(int(f.Fd())), f.Close()); err != nil {
		return fmt.Errorf("probe %s: %w", v.Dir, err)
	}
	return nil
}
