package restore

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/pgmgr/pgdata"
)

// A listing costs pgBackRest seconds for 100,000 segments. But between two backups, all that usually happens is that the last
// period grows. Only that case has a shortcut.

const (
	// trustFor is how long a whole listing counts, and so how long a segment can be gone unnoticed. Each backup brings a new
	// listing, so this is a little more than the time between nightly ones.
	trustFor = 25 * time.Hour
	// mostNewDirectories is where a listing of each new directory by itself stops paying.
	mostNewDirectories = 64
	// markFormat has the last segment, the fingerprint, and the Unix time of the last whole listing.
	markFormat = "%s %s %d"
)

// fingerprint changes with everything but the archive that the periods depend on.
func fingerprint(all []backup, unusable []string) string {
	sum := sha256.New()
	for _, k := range all {
		_, _ = fmt.Fprintln(sum, k.Label, k.archives, k.Database.Repo, slices.Contains(unusable, k.set())) // a hash never fails
	}
	return fmt.Sprintf("%.8x", sum.Sum(nil))
}

// grown continues the last period of an earlier result, and takes the segments before its end on trust. It returns false
// unless the archive has only grown since, on the same timeline and without a gap.
func (c *Catalog) grown(ctx context.Context, s surveyor, before Reach) (Reach, bool) {
	var last, backups string
	var whole int64
	_, _ = fmt.Sscanf(before.Mark, markFormat, &last, &backups, &whole) // what it lacks fails the next checks
	h := pgdata.WALHistory{Timeline: c.own.Timeline, Size: s.size}
	from, ok := h.Start(last)
	if !ok || h.Segment(from) != last || backups != fingerprint(s.all, s.unusable) || len(before.Periods) == 0 ||
		time.Since(time.Unix(whole, 0)).Abs() > trustFor {
		return Reach{}, false
	}
	wal := archivedWAL{}
	if !c.line.listFrom(ctx, s.all, last, wal) {
		return Reach{}, false
	}
	runs := wal.runs(h)
	if len(runs) == 0 || runs[len(runs)-1].first > from || runs[len(runs)-1].last < from {
		return Reach{}, false
	}
	to := runs[len(runs)-1].last
	end, err := s.end(h, run{from, to})
	r := Reach{Periods: slices.Clone(before.Periods), Mark: fmt.Sprintf(markFormat, h.Segment(to), backups, whole)}
	if p := &r.Periods[len(r.Periods)-1]; end.After(p.To) {
		p.To = end.UTC()
	}
	return r, err == nil
}

// listFrom lists a segment's directory, and the later ones. It returns false on an error, or if there is a later timeline.
// pgBackRest names a directory by the first 16 digits of its segments.
func (b backRestLine) listFrom(ctx context.Context, all []backup, segment string, into archivedWAL) bool {
	for repo, dir := range b.archives(all) {
		out, err := repo.ask(ctx, "repo-ls", dir)
		names := slices.DeleteFunc(strings.Fields(string(out)), func(name string) bool { return name < segment[:16] })
		if err != nil || len(names) > mostNewDirectories {
			return false
		}
		for _, name := range names {
			if !strings.HasPrefix(name, segment[:8]) || repo.list(ctx, dir+"/"+name, into) != nil {
				return false
			}
		}
	}
	return true
}

// mark names the last segment of a course without a gap, if later ones would only prolong the last of its periods.
func (s surveyor) mark(c course, periods []Period) string {
	h, backups := s.history(c), s.backupsOn(c)
	if len(periods) == 0 || periods[len(periods)-1].To.Unix() <= backups[len(backups)-1].Timestamp.Stop {
		return ""
	}
	runs := s.wal.runs(h)
	return fmt.Sprintf(markFormat, h.Segment(runs[len(runs)-1].last), fingerprint(s.all, s.unusable), time.Now().Unix())
}
