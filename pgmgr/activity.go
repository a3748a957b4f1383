package pgmgr

import (
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/pgmgr/pgproc"
)

const (
	// activityPoll is the interval between two readings of the I/O of a server's processes.
	activityPoll = 100 * time.Millisecond
	// leastWork is the least I/O that counts as progress: one page. Even an idle process reads a few bytes when it wakes
	// up.
	leastWork = 8192
)

// activity distinguishes slow work from stalled work. A process makes progress while it reads or writes files. During a
// long fsync it does neither. It then counts as making progress while the kernel keeps waking it, or while the volume
// completes writes.
type activity struct {
	dataDir string
	last    map[int]ioCounters
	// moved is when progress was last seen. Initially it is when the watch began.
	moved time.Time
	// written is what the processes have written since they were first seen.
	written int64
}

// ioCounters are the counters of a process when it last made progress.
type ioCounters struct {
	read, written int64
	// inKernel holds the process's wake-ups and the volumes' completed writes. It is empty unless the process is waiting
	// for a disk.
	inKernel string
}

func newActivity(dataDir string) *activity {
	return &activity{dataDir: dataDir, last: map[int]ioCounters{}, moved: time.Now()}
}

// note takes a reading of the processes, and reports whether any has advanced since the last one.
func (a *activity) note(workers []pgproc.Process) (advanced bool) {
	for _, p := range workers {
		var now ioCounters
		now.read, now.written = p.Transferred()
		if status := p.Read("status"); pgproc.Field(status, "State") == "D" {
			now.inKernel = pgproc.Field(status, "voluntary_ctxt_switches")
			for _, dir := range volumesOf(a.dataDir) {
				now.inKernel += " " + completedWrites(deviceOf(dir))
			}
		}
		was, known := a.last[p.PID]
		worked := now.read+now.written-was.read-was.written >= leastWork
		if known && !worked && (now.inKernel == "" || now.inKernel == was.inKernel) {
			continue
		}
		if a.last[p.PID] = now; known {
			a.written += now.written - was.written
			advanced = true
		}
	}
	if advanced {
		a.moved = time.Now()
	}
	return advanced
}

// stalledFor returns how long there has been no progress.
func (a *activity) stalledFor() time.Duration { return time.Since(a.moved) }

// volumesOf are the directories that a server writes to: that of the WAL first, then data and tablespaces.
func volumesOf(dataDir string) []string {
	return append([]string{dataDir + "/pg_wal", dataDir}, tablespacesOf(dataDir)...)
}

// deviceOf returns the device of the file system that holds a directory, or 0 if it is unknown.
func deviceOf(dir string) uint64 {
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
