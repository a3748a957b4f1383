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
	// A disk with less than lowPercent of its space free is nearly full. Doctor warns of that, and takes less than
	// criticalPercent for critical. An assessment reports it only below lastPercent.
	lowPercent      = 15
	criticalPercent = 5
	lastPercent     = 2
)

// checkDisks comes before the other checks, since a full disk is the cause of whatever else fails on that member.
func (a *assessor) checkDisks(r Report) {
	for _, d := range r.Disks {
		if p := d.problem(r.Member, r.Member == a.Leader); p.Severity > OK {
			a.record(p)
		}
	}
}

func (d Disk) below(percent int64) bool { return d.Free*100 < d.Size*percent }

// problem returns what is wrong with a member's disk. primary says whether the primary writes to it. The severity is OK if
// only doctor reports the problem, and the code is empty if there is none.
func (d Disk) problem(member events.NodeName, primary bool) Problem {
	p := Problem{
		Code: DiskFull, Severity: Warning, Member: member, Cause: fmt.Sprintf("%s of %s are free", events.Size(d.Free), events.Size(d.Size)),
		Remedy: "Make room, or enlarge it. Never delete files in pg_wal: `regent doctor` shows what keeps them.",
	}
	if primary {
		p.Severity = Critical
	}
	state := "full"
	switch {
	case d.ReadOnly:
		state, p.Code, p.Cause, p.Remedy = "read-only", DiskReadOnly, "", "Look for its errors in `dmesg`, repair it, and mount it for writing."
	case d.NoInodes:
		p.Cause, p.Remedy = "it has no free inode", findSmallFiles
	case d.Free < noRoom:
	case d.below(lastPercent):
		state, p.Severity = "nearly full", Warning
	case d.below(lowPercent):
		state, p.Severity = "nearly full", OK
	default:
		return Problem{}
	}
	p.Title = fmt.Sprintf("The disk of %s on %s is %s.", d.Dir, member, state)
	return p
}

const findSmallFiles = "Find the many small files with `du --inodes -x`, and remove what you can."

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
	say := func(severity Severity, state, advice string) Diagnosis {
		text := fmt.Sprintf("the disk of %s (%s) %s", d.Dir, strings.Join(d.Holds, ", "), state)
		return Diagnosis{Severity: severity, Text: text, Advice: advice}
	}
	d.NoInodes = d.Inodes > 0 && d.FreeInodes == 0
	p := d.problem(member, true)
	full := p.diagnosedAs(Warning)
	if !d.Postgres { // an assessment's problem would be about another disk
		full.Fault = Fault{}
	}
	switch {
	case d.Err != nil:
		return say(Warning, fmt.Sprintf("can't be looked at: %v", d.Err), "run this as root, or as PostgreSQL's user")
	case d.Size > 0 && (p.Severity > OK || d.below(criticalPercent)):
		full.Severity = Critical
		return full
	case d.FreeInodes < d.Inodes/(100/criticalPercent):
		return say(Critical, fmt.Sprintf("has only %d of %d inodes left", d.FreeInodes, d.Inodes), findSmallFiles)
	case d.below(lowPercent):
		return full
	case d.WAL && d.Size < s.maxWALSize():
		return say(Warning, "is smaller than max_wal_size, "+events.Size(s.maxWALSize()), "lower max_wal_size, or enlarge it")
	case d.Volatile:
		return say(Warning, "is in memory, and is empty after a reboot", "move that to a real disk")
	default:
		return say(OK, fmt.Sprintf("has %s of %s left", events.Size(d.Free), events.Size(d.Size)), "")
	}
}
