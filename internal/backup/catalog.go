package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"

	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/health/backups"
	"github.com/pgregent/regent/pgmgr/restore"
)

const (
	// lookWithin limits a look into the repository, which may list the whole archive.
	lookWithin = 15 * time.Minute
	// mostPeriods bounds the record.
	mostPeriods = 4
)

// catalog returns nil if the tool is not pgBackRest.
func (j *job) catalog(ctx context.Context) (*restore.Catalog, error) {
	ctx, cancel := context.WithTimeout(ctx, lookWithin)
	defer cancel()
	return restore.ReadCatalog(ctx, LocalServer(ctx, j.config), j.app.Env.Log)
}

// known merges the store's record with this host's.
func (j *job) known(c session.Cluster) health.BackupRecord {
	return backups.Stored(c.Stored).Merge(backups.OnHost(j.config.Regent.RunDir), time.Now())
}

// chooseType returns the value of REGENT_BACKUP_TYPE.
func (j *job) chooseType(ctx context.Context, c session.Cluster) string {
	days := j.config.Regent.Backup.FullOn
	if j.Full || days.IsZero() {
		return "full"
	}
	why, known, due := "only pgBackRest can be asked for the last one", j.known(c), days.Last(time.Now())
	switch catalog, err := j.catalog(ctx); {
	case catalog != nil:
		why = whyFull(catalog.Backups, due, c.ClusterView, known.Verifications.Unrestorable())
	case err != nil:
		j.app.Errorf("Warning: the repository cannot be asked, so the record decides on the type: %s\n", shorten(j.scrubbed(err.Error())))
		why = whyFullByRecord(known.Restorable, j.lastGood(c), due, c.ClusterView)
	}
	if why == "" {
		j.app.Println("Making a differential backup.")
		return "diff"
	}
	j.app.Printf("Making a full backup, because %s.\n", why)
	return "full"
}

// whyFull returns "" if a differential backup can build on the last full one. due is when the latest day for those began.
//
// A failover needs no full backup: on another timeline, pgBackRest compares the files by their content.
func whyFull(all []restore.ListedBackup, due time.Time, view events.ClusterView, unrestorable []string) string {
	var last, before restore.ListedBackup
	for _, b := range all {
		if b.Type == "full" && (last.Label == "" || b.Repository <= last.Repository) { // backups go to the first repository
			last, before = b, last
		}
	}
	switch {
	case !last.Present:
		return "the present data has none"
	case last.Began.Before(due):
		return "none has been made since " + due.Format("Monday, January 2")
	case !(health.BackupRun{Ended: last.Ended, Timeline: last.Timeline, LSN: last.LSN}).Of(view):
		return "the cluster has been restored to before the last one"
	case last.Newer:
		return "the last one is from pgBackRest " + last.Release + ", and this host's is older"
	case slices.Contains(unrestorable, last.Label) && !slices.Contains(unrestorable, before.Label):
		// Not twice in a row, because a fault of the verifying host must not fill the repository.
		return "a verification could not restore the last one"
	}
	return ""
}

// whyFullByRecord stands in for whyFull. pgBackRest itself makes a full backup if it finds none to build on.
func whyFullByRecord(seen health.Restorable, last health.BackupRun, due time.Time, view events.ClusterView) string {
	switch {
	case !last.Of(view) || seen.System != last.System:
		return "none is recorded for the present data"
	case seen.LastFull.Before(due):
		return "none is recorded since " + due.Format("Monday, January 2")
	}
	return ""
}

// made returns the backup that has begun since a time, or zero. lines report its damaged files as the tool's warnings do,
// which a quiet tool doesn't print, and a differential backup doesn't repeat.
func (j *job) made(ctx context.Context, catalog *restore.Catalog, since time.Time) (b restore.ListedBackup, lines []string) {
	if catalog == nil || len(catalog.Backups) == 0 {
		return b, nil
	}
	switch b = catalog.Backups[len(catalog.Backups)-1]; {
	case b.Began.Before(since.Truncate(time.Second)):
		return restore.ListedBackup{}, nil
	case !b.Damaged:
		return b, nil
	}
	files, _ := catalog.DamagedFiles(ctx, b.Label) // the damage counts without their names too
	pages := backups.OnHost(j.config.Regent.RunDir).DamageOf(j.config.Name).Pages
	for _, file := range files[:min(len(files), mostLines)] {
		line := "invalid page checksum found in file " + file
		if i := slices.IndexFunc(pages, func(p health.DamagedPage) bool { return p.File == file }); i >= 0 {
			line += fmt.Sprint(" at page ", pages[i].Block)
		}
		lines = append(lines, line)
	}
	if len(lines) == 0 {
		lines = []string{"invalid page checksum found in the backup " + b.Label}
	}
	return b, lines
}

// restorable returns the catalog, and what follows from it. The catalog may be there despite an error. Only the run that makes
// backups may conclude that there are none, because any other host may lack the share. It reads the catalog if that is nil.
func (j *job) restorable(
	ctx context.Context, catalog *restore.Catalog, known health.BackupRecord,
) (_ *restore.Catalog, r health.Restorable, err error) {
	ctx, cancel := context.WithTimeout(ctx, lookWithin)
	defer cancel()
	r.Seen = time.Now().UTC()
	if catalog == nil {
		if catalog, err = j.catalog(ctx); catalog == nil {
			return nil, r, err
		}
	}
	reach, err := catalog.Reach(ctx, known.Verifications.Unrestorable(), j.trusted(known.Restorable))
	r.System, r.Gap, r.GapSince, r.Mark, r.Foreign = catalog.System, reach.Gap, reach.Passed, reach.Mark, reach.Foreign
	for _, p := range reach.Periods {
		r.Periods = append(r.Periods, health.Period(p))
	}
	for _, b := range catalog.Backups {
		switch {
		case b.Present && b.Type == "full":
			r.Full, r.LastFull = r.Full+1, b.Ended
		case b.Present:
			r.Partial++
		}
	}
	if j.reads() && r.Full == 0 && known.Good.System == r.System {
		err = errors.New("the cluster has made a backup, and this host's repository has none: check that its share is mounted")
	}
	if catalog.Partial != nil {
		j.app.Errorf("Warning: a further repository cannot be read, and is left out: %s\n", shorten(j.scrubbed(catalog.Partial.Error())))
	}
	return catalog, r, err
}

// trusted returns what a look may build on. --list builds on nothing.
func (j *job) trusted(last health.Restorable) (before restore.Reach) {
	if !j.reads() {
		before.Mark = last.Mark
		for _, p := range last.Periods {
			before.Periods = append(before.Periods, restore.Period(p))
		}
	}
	return before
}

func (j *job) recordRestorable(ctx context.Context, r health.Restorable) error {
	r.Periods = r.Periods[max(len(r.Periods)-mostPeriods, 0):]
	return j.record(ctx, health.BackupRecord{Restorable: r})
}

// lookIntoRepository records what can be restored. It only warns, because the backup doesn't depend on that.
func (j *job) lookIntoRepository(ctx context.Context, catalog *restore.Catalog) {
	j.looked = time.Now()
	c, _ := j.view(ctx) // then this host's record applies
	catalog, r, err := j.restorable(ctx, catalog, j.known(c))
	if catalog != nil && err == nil {
		err = j.recordRestorable(ctx, r)
	}
	if err != nil && ctx.Err() == nil {
		j.app.Errorf("Warning: it is not known to when the cluster can be restored: %s\n", shorten(j.scrubbed(err.Error())))
	}
}
