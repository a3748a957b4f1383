package backup

import (
	"io/fs"
	"path/filepath"
	"time"

	"github.com/pgregent/regent/pgmgr/pgproc"
)

const (
	// A verification has stalled if it takes stalledAfter for less than leastProgress bytes. An idle server reads a few bytes too.
	stalledAfter  = time.Hour
	leastProgress = 1 << 20
	// measureEvery is long, because a copy may have millions of files.
	measureEvery = 5 * time.Minute
)

// progress tells a verification that hangs from one that takes long.
type progress struct {
	counters map[int]int64
	// bytes are those that were moved since that time.
	bytes int64
	since time.Time
}

// stalled takes the result of measure. Without any counter of a process, it concludes nothing.
func (p *progress) stalled(counters map[int]int64, now time.Time) bool {
	blind := len(counters) > 1
	for id, n := range counters {
		p.bytes += max(n-p.counters[id], 0)
		blind = blind && (id == theCopy || n == 0)
	}
	p.counters = counters
	if p.bytes >= leastProgress || blind || p.since.IsZero() {
		p.bytes, p.since = 0, now
	}
	return now.Sub(p.since) >= stalledAfter
}

// theCopy stands for the copy among the IDs of processes.
const theCopy = 0

// measure returns how many bytes each descendant of a process has read and written, and the size of the copy. The latter shows
// the work of a tool that runs on another host.
func measure(pid int, dir string) map[int]int64 {
	counters := map[int]int64{theCopy: 0}
	for left := pgproc.Children(pid); len(left) > 0; left = append(left[1:], pgproc.Children(left[0])...) {
		read, written := pgproc.Process{PID: left[0]}.Transferred()
		counters[left[0]] = read + written
	}
	_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error { // files come and go
		if err == nil {
			if info, err := e.Info(); err == nil {
				counters[theCopy] += info.Size()
			}
		}
		return nil
	})
	return counters
}
