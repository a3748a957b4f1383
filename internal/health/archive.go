package health

import (
	"fmt"
	"time"

	"github.com/pgregent/regent/events"
)

const (
	// archiveLate is how long a WAL file may wait for the archive before an assessment reports it.
	archiveLate = 5 * time.Minute
	// Doctor reports more than usualBacklog files, which a primary has waiting under ordinary writes. It warns once they have
	// waited for longer than a burst of writes explains.
	usualBacklog = 3
	burst        = 10 * time.Second
)

func (a *assessor) checkArchive(r Report) {
	name, archive := r.Member, r.Key.Archive
	if archive.Gap != "" {
		a.add(ArchiveGap, Critical, name, "The WAL archive may have a gap, at which a restore would stop.",
			fmt.Sprintf("the segments %s are not known to be archived, and %s doesn't have them", archive.Gap, name),
			"Start any member that is down: a former primary archives the WAL that it has. If the gap remains, take a new base backup, "+
				fmt.Sprintf("and then remove DATA_DIR.unarchived/gap.json on %s.", name))
	}
	if archive.Failing != "" || r.ArchiveWait > archiveLate {
		a.record(backlogProblem(name, archive, r.ArchiveWait))
	}
}

// backlogProblem is about WAL files that wait for the archive. oldest is the age of the first.
func backlogProblem(member events.NodeName, archive events.Archiving, oldest time.Duration) Problem {
	const keep = " Keep this member until its WAL is archived."
	if archive.Failing != "" {
		return Problem{
			Code: ArchiveFailing, Severity: Critical, Member: member, Title: fmt.Sprintf("Archiving fails on %s.", member), Cause: archive.Failing,
			Remedy: "Fix archive_command or its destination. If it refuses a file that its only destination has already, " +
				"append `|| cmp -s %p ARCHIVE/%f` to it." + keep,
		}
	}
	return Problem{
		Code: ArchiveBacklog, Severity: Warning, Member: member, Title: fmt.Sprintf("Archiving is late on %s.", member),
		Cause:  fmt.Sprintf("%d files wait, the oldest for %s", archive.Waiting, oldest.Round(time.Second)),
		Remedy: "See whether archive_command hangs or is too slow." + keep,
	}
}

// DiagnoseBacklog reports a member's unarchived WAL. s is nil if its PostgreSQL did not answer. The member's key counts
// too, because a former primary's PostgreSQL doesn't know its backlog, and may be down.
func DiagnoseBacklog(m events.Member, s *Server, now time.Time) (Diagnosis, bool) {
	var r Report
	if s != nil {
		s.Complete(&r)
	}
	archive, oldest := r.Key.Archive, r.ArchiveWait
	if archive.Waiting < m.Archive.Waiting {
		archive.Waiting, oldest = m.Archive.Waiting, now.Sub(time.Unix(m.Archive.Since, 0))
	}
	d := backlogProblem(m.Name, archive, oldest).Diagnosis()
	if archive.Failing != "" {
		return d, true
	}
	if oldest < burst {
		d.Severity = Note
	}
	d.Fault = FaultOf(m.Name, ArchiveFailing, ArchiveBacklog)
	return d, archive.Waiting > usualBacklog || archive.Waiting > 0 && (s == nil || !s.archives())
}
