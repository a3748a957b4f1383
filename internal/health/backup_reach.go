package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
)

// Restorable is what a look into the backups' repository has shown of the data with that system identifier.
type Restorable struct {
	// Seen is when the look began.
	Seen   time.Time       `json:"seen"`
	System events.SystemID `json:"system_id"`
	// Full and Partial count the full backups, and the differential and incremental ones. LastFull is when the latest full one ended.
	Full     int       `json:"full"`
	Partial  int       `json:"partial"`
	LastFull time.Time `json:"last_full,omitzero"`
	// Periods are in order. A record has only the latest ones.
	Periods []Period `json:"periods,omitempty"`
	// Gap is a missing segment that no backup follows. GapSince is when a later one was archived.
	Gap      string    `json:"gap,omitempty"`
	GapSince time.Time `json:"gap_since,omitzero"`
	// Foreign is an earlier timeline than the cluster's that another server still writes to the archive.
	Foreign events.Timeline `json:"foreign_timeline,omitempty"`
	// Mark tells the next look where to go on.
	Mark string `json:"mark,omitempty"`
}

// Period is a range of whole seconds, including both ends. Each of them works as the target of a restore.
type Period struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
}

// String has both times as `regent restore --to-time` takes them.
func (p Period) String() string {
	const layout = "2006-01-02 15:04:05-07"
	return fmt.Sprintf("from %s to %s", p.From.UTC().Format(layout), p.To.UTC().Format(layout))
}

// Latest is zero if there is no period.
func (r Restorable) Latest() Period {
	if len(r.Periods) == 0 {
		return Period{}
	}
	return r.Periods[len(r.Periods)-1]
}

// Sentences say to when the cluster can be restored.
func (r Restorable) Sentences() string {
	var periods []string
	for _, p := range r.Periods {
		periods = append(periods, p.String())
	}
	text := "A restore can go to any time " + strings.Join(periods, ", and ") + "."
	switch {
	case r.Full == 0:
		return "The repository has no backup of the present data."
	case len(periods) == 0:
		text = "No time can be the target of a restore now: that needs a usable backup, and an archived commit after it."
	}
	if r.Gap != "" {
		text += fmt.Sprintf(" The archive lacks the segment %s, so nothing after it can be restored.", r.Gap)
	}
	if r.Foreign != 0 {
		text += fmt.Sprintf(" Another server has written its timeline %d to the archive.", r.Foreign)
	}
	return text
}

// gapSettles is how long a segment may be late. Segments are archived in parallel, and a former primary brings its last ones later.
const gapSettles = 10 * time.Minute

func (a *assessor) checkRestorable(b BackupReport) {
	r := b.Restorable
	if r.Seen.IsZero() || !(BackupRun{System: r.System}).sameSystem(a.View) {
		return
	}
	a.Backups.Restorable = &r
	a.Backups.Restore = fmt.Sprintf("%s Backups: %d full, %d differential or incremental. This was checked %s ago.",
		r.Sentences(), r.Full, r.Partial, backupSpan(b.Now.Sub(r.Seen)))
	if r.Gap != "" && a.Backups.MaxAge > 0 && r.Seen.Sub(r.GapSince) > gapSettles && r.Seen.After(b.Good.Ended) {
		a.add(BackupMissing, Warning, "", "No backup has been made since a gap in the archive, so the latest commits cannot be restored.",
			"the archive lacks the segment "+r.Gap+", and has later ones", makeBackup)
	}
	if r.Foreign != 0 {
		a.add(ArchiveShared, Warning, "", "Another server has written to this cluster's archive, so a restore on new hosts needs --timeline.",
			fmt.Sprintf("the archive's timeline %d is not the cluster's, but that of a copy or a former primary", r.Foreign),
			"Stop that server, or give it an archive of its own.")
	}
}
