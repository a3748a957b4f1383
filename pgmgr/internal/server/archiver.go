package server

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// archiverProgress tells a slow archive_command from one that hangs. Killing a slow one leaves half a segment in the archive,
// which many commands refuse to replace.
type archiverProgress struct{ furthest int64 }

// advanced reports whether the command has come further in its segment than ever. So neither retries nor further files prolong a stop.
func (a *archiverProgress) advanced(archivers []pgproc.Process) bool {
	before := a.furthest
	for _, p := range archivers {
		a.furthest = max(a.furthest, segmentOffset(p.PID))
	}
	return a.furthest > before
}

// segmentOffset returns the highest offset in the WAL segments that a process and its descendants have open.
func segmentOffset(pid int) (offset int64) {
	open, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // none if it has ended
	for _, fd := range open {
		if path, err := os.Readlink(fd); err == nil && pgdata.SegmentName.MatchString(filepath.Base(path)) {
			at, _ := strconv.ParseInt(pgproc.Field(pgproc.Process{PID: pid}.Read("fdinfo/"+filepath.Base(fd)), "pos"), 10, 64)
			offset = max(offset, at)
		}
	}
	for _, child := range pgproc.Children(pid) {
		offset = max(offset, segmentOffset(child))
	}
	return offset
}
