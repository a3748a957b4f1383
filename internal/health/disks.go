package health

import (
	"fmt"

	"github.com/pgregent/regent/events"
)

// Disk is a file system that a member's PostgreSQL writes to.
type Disk struct {
	// Dir is one of the server's directories on it.
	Dir string `json:"dir"`
	// Free and Size are in bytes.
	Free     int64 `json:"free"`
	Size     int64 `json:"size"`
	NoInodes bool  `json:"no_inodes,omitempty"`
	ReadOnly bool  `json:"read_only,omitempty"`
}

const (
	// noRoom is too little for one WAL file of the usual size.
	noRoom = 16 << 20
	// nearlyFull is the fraction of free space below which a disk is reported.
	nearlyFull = 0.02

	makeRoom = "Make room, or enlarge it. Never delete files in pg_wal: `regent doctor` shows what keeps them."
)

// checkDisks comes before the other checks, since a full disk is the cause of whatever else fails on that member.
func (a *assessor) checkDisks(r Report) {
	for _, d := range r.Disks {
		if p, found := d.Problem(r.Member, r.Member == a.Leader); found {
			a.record(p)
		}
	}
}

// Problem returns what is wrong with a member's disk, if anything. primary says whether the primary writes to it.
func (d Disk) Problem(member events.NodeName, primary bool) (Problem, bool) {
	severity := Warning
	if primary {
		severity = Critical
	}
	left := fmt.Sprintf("%s of %s are free", events.Size(d.Free), events.Size(d.Size))
	switch title := fmt.Sprintf("The disk of %s on %s", d.Dir, member); {
	case d.ReadOnly:
		return Problem{Code: DiskReadOnly, Severity: severity, Member: member, Title: title + " is read-only.", Cause: "",
			Remedy: "Look for its errors in `dmesg`, repair it, and mount it for writing."}, true
	case d.NoInodes:
		return Problem{Code: DiskFull, Severity: severity, Member: member, Title: title + " is full.", Cause: "it has no free inode",
			Remedy: "Find the many small files with `du --inodes -x`, and remove what you can."}, true
	case d.Free < noRoom:
		return Problem{Code: DiskFull, Severity: severity, Member: member, Title: title + " is full.", Cause: left,
			Remedy: makeRoom}, true
	case float64(d.Free) < float64(d.Size)*nearlyFull:
		return Problem{Code: DiskFull, Severity: Warning, Member: member, Title: title + " is nearly full.", Cause: left,
			Remedy: makeRoom}, true
	}
	return Problem{}, false
}
