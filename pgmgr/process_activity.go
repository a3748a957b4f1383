package pgmgr

import (
	"time"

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
	// Moved is when progress was last seen. Initially it is when the watch began.
	Moved time.Time
	// Written is what the processes have written since they were first seen.
	Written int64
}

// ioCounters are the counters of a process when it last made progress.
type ioCounters struct {
	read, written int64
	// inKernel holds the process's wake-ups and the volumes' completed writes. It is empty unless the process is waiting
	// for a disk.
	inKernel string
}

// newActivity starts to watch the server of a data directory.
func newActivity(dataDir string) *activity {
	return &activity{dataDir: dataDir, last: map[int]ioCounters{}, Moved: time.Now()}
}

// Note takes a reading of the processes, and reports whether any has advanced since the last one.
func (a *activity) Note(workers []pgproc.Process) (advanced bool) {
	for _, p := range workers {
		var now ioCounters
		now.read, now.written = p.Transferred()
		if status := p.Read("status"); pgproc.Field(status, "State") == "D" {
			now.inKernel = pgproc.Field(status, "voluntary_ctxt_switches")
			for _, dir := range volumesOf(a.dataDir) {
				now.inKernel += " " + completedWrites(DeviceOf(dir))
			}
		}
		was, known := a.last[p.PID]
		worked := now.read+now.written-was.read-was.written >= leastWork
		if known && !worked && (now.inKernel == "" || now.inKernel == was.inKernel) {
			continue
		}
		a.last[p.PID] = now
		if known {
			a.Written += now.written - was.written
			advanced = true
		}
	}
	if advanced {
		a.Moved = time.Now()
	}
	return advanced
}

// stalledFor returns how long there has been no progress.
func (a *activity) stalledFor() time.Duration { return time.Since(a.Moved) }
