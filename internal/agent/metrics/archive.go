package metrics

import (
	"time"

	"github.com/pgregent/regent/events"
)

// writeArchive writes the metrics about this member's unarchived WAL, in any role.
func writeArchive(p *Page, a events.Archiving, now time.Time) {
	var age time.Duration
	if a.Waiting > 0 {
		age = max(now.Sub(time.Unix(a.Since, 0)), 0).Truncate(time.Second)
	}
	p.Add(Gauge, "regent_archive_backlog_files",
		"WAL files that this member still has to archive, including those from when it was the primary.",
		Whole(uint64(max(a.Waiting, 0))))
	p.Add(Gauge, "regent_archive_backlog_seconds", "How long the oldest of these files has waited.", Seconds(age))
	p.Add(Gauge, "regent_archive_failing", "Value is 1 if this member can't archive a WAL file, 0 otherwise.", Flag(a.Failing != ""))
	p.Add(Gauge, "regent_archive_gap",
		"Value is 1 if this member lacks WAL that it has to archive, so that the archive may have a gap, 0 otherwise.",
		Flag(a.Gap != ""))
}
