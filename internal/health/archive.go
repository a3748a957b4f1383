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
	const keep = " Keep this member until its WAL is archived."
	name, archive := r.Member, r.Key.Archive
	if archive.Gap != "" {
		a.add(ArchiveGap, Critical, name, "The WAL archive may have a gap, at which a restore would stop.",
			fmt.Sprintf("the segments %s are not known to be archived, and %s doesn't have them", archive.Gap, name),
			"Start any member that is down: a former primary archives the WAL that it has. If the gap remains, take a new base backup, "+
				fmt.Sprintf("and then remove DATA_DIR.unarchived/gap.json on %s.", name))
	}
	if archive.Failing != "" {
		a.add(ArchiveFailing, Critical, name, fmt.Sprintf("Archiving fails on %s.", name), archive.Failing,
			"Fix archive_command or its destination. If it refuses a file that its only destination has already, "+
				"append `|| cmp -s %p ARCHIVE/%f` to it."+keep)
	} else if r.ArchiveWait > archiveLate {
		a.add(ArchiveBacklog, Warning, name, fmt.Sprintf("Archiving is late on %s.", name),
			fmt.Sprintf("%d files wait, the oldest for %s", archive.Waiting, r.ArchiveWait.Round(time.Second)),
			"See whether archive_command hangs or is too slow."+keep)
	}
}

// DiagnoseBacklog reports a member's unarchived WAL. s is nil if its PostgreSQL did not answer. The member's key counts
// too, because a former primary's PostgreSQL doesn't know its backlog, and may be down.
func DiagnoseBacklog(m events.Member, s *Server, now time.Time) (Diagnosis, bool) {
	waiting, oldest := int64(m.Archive.Waiting), now.Sub(time.Unix(m.Archive.Since, 0))
	archives := s != nil && s.archives()
	if archives && s.Waiting >= waiting {
		waiting, oldest = s.Waiting, time.Duration(s.Oldest)*time.Second
	}
	severity := Note
	if oldest >= burst {
		severity = Warning
	}
	switch {
	case archives && s.Failing != "" && s.Waiting > 0:
		return Diagnosis{Critical, fmt.Sprintf("archiving fails on %s at %s; WAL files that wait: %d", m.Name, s.Failing, s.Waiting),
			"PostgreSQL's log there has the command's output; until it is fixed, backups fall behind and the disk fills",
			FaultOf(m.Name, ArchiveFailing)}, true
	case waiting == 0 || archives && waiting <= usualBacklog:
		return Diagnosis{}, false
	}
	return Diagnosis{severity, fmt.Sprintf("%d WAL files on %s wait for the archive", waiting, m.Name),
		"keep the member until they are archived; if the number doesn't fall, see whether archive_command hangs or is too slow",
		FaultOf(m.Name, ArchiveFailing, ArchiveBacklog)}, true
}
