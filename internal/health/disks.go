package health

import (
	"fmt"
	"strings"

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
	// An assessment reports a disk with less than the fraction nearlyFull of its space free. For doctor, less than
	// criticalPercent of the space or the inodes is critical, and less than warningPercent of the space is a warning.
	nearlyFull      = 0.02
	criticalPercent = 5
	warningPercent  = 15

	makeRoom = "Make room, or enlarge it. Never delete files in pg_wal: `regent doctor` shows what keeps them."
)

// checkDisks comes before the other checks, since a full disk is the cause of whatever else fails on that member.
func (a *assessor) checkDisks(r Report) {
	for _, d := range r.Disks {
		if p, found := d.problem(r.Member, r.Member == a.Leader); found {
			a.record(p)
		}
	}
}

// problem returns what is wrong with a member's disk, if anything. primary says whether the primary writes to it.
func (d Disk) problem(member events.NodeName, primary bool) (Problem, bool) {
	severity := Warning
	if primary {
		severity = Critical
	}
	left := fmt.Sprintf("%s of %s are free", events.Size(d.Free), events.Size(d.Size))
	title := fmt.Sprintf("The disk of %s on %s", d.Dir, member)
	switch {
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

// HostDisk is a file system that doctor has measured on its own host.
type HostDisk struct {
	Disk
	// Holds names the directories on it. Postgres is set if PostgreSQL writes to one of them, and WAL if one is pg_wal.
	Holds         []string
	Postgres, WAL bool
	// Err is why it could not be measured.
	Err                error
	Inodes, FreeInodes uint64
	// Volatile is set if it is in memory.
	Volatile bool
}

// Diagnose says how the disk is, at the severity OK if nothing is wrong. s is the member's server, or zero if it did not
// answer.
func (d HostDisk) Diagnose(member events.NodeName, s Server) Diagnosis {
	const room = "make room, or enlarge it; never delete files in pg_wal: see the checks slots and archiving"
	say := func(severity Severity, state, advice string) Diagnosis {
		text := fmt.Sprintf("the disk of %s (%s) %s", d.Dir, strings.Join(d.Holds, ", "), state)
		return Diagnosis{Severity: severity, Text: text, Advice: advice}
	}
	left := fmt.Sprintf("%s of %s left", events.Size(d.Free), events.Size(d.Size))
	d.NoInodes = d.Inodes > 0 && d.FreeInodes == 0
	switch p, found := d.problem(member, true); {
	case d.Err != nil:
		return say(Warning, fmt.Sprintf("can't be looked at: %v", d.Err), "run this as root, or as PostgreSQL's user")
	case found && d.Size > 0:
		worst := p.Diagnosis()
		worst.Severity = Critical
		if !d.Postgres { // an assessment's problem would be about another disk
			worst.Fault = Fault{}
		}
		return worst
	case d.Free < d.Size*criticalPercent/100:
		return say(Critical, "has only "+left, room)
	case d.FreeInodes < d.Inodes/(100/criticalPercent):
		return say(Critical, fmt.Sprintf("has only %d of %d inodes left", d.FreeInodes, d.Inodes), "find the many small files: du --inodes -x")
	case d.Free < d.Size*warningPercent/100:
		return say(Warning, "has only "+left, room)
	case d.WAL && d.Size < s.maxWALSize():
		return say(Warning, "is smaller than max_wal_size, "+events.Size(s.maxWALSize()), "lower max_wal_size, or enlarge it")
	case d.Volatile:
		return say(Warning, "is in memory, and is empty after a reboot", "move that to a real disk")
	default:
		return say(OK, "has "+left, "")
	}
}
