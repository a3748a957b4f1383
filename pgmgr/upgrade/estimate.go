package upgrade

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
)

// trialTimes are how long the steps of a check took. An upgrade repeats each in a heavier form, so they carry the speed
// and the load of this host.
type trialTimes struct{ draft, check, schema time.Duration }

// The factors are fitted to BenchmarkUpgradeEstimate in chaos/e2e/cutover.
const (
	// coordination is what the members need to stop and start together.
	coordination = 2 * time.Second
	// schemaFactor is how much longer pg_upgrade takes for a schema than the trial, which keeps no OIDs and no row ages.
	schemaFactor = 2.0
	// perLargeObject is the time to dump and restore one. The trial has none.
	perLargeObject = 300 * time.Microsecond
	// A sample of the disk has sampleFiles small files, and one of up to sampleBytes.
	sampleFiles, sampleBytes = 100, 64 << 20
)

const objectsSQL = `SELECT count(*) FILTER (WHERE oid >= 16384) || ' ' || count(*) FILTER (WHERE relkind IN ('r', 'i', 'S', 't', 'm')) || ' ' ||
	(SELECT count(*) FROM pg_catalog.pg_largeobject_metadata) FROM pg_catalog.pg_class`

// estimate predicts the primary's outage. It writes a sample into the draft, to measure the disk.
func (m *Upgrader) estimate(
	ctx context.Context, draft pgmgr.Config, o events.UpgradeOptions, took trialTimes, bytes int64,
) (events.UpgradeEstimate, error) {
	databases, err := m.AskIn(ctx, m.Config().AgentDatabase(), openDatabases)
	if err != nil {
		return events.UpgradeEstimate{}, err
	}
	e := events.UpgradeEstimate{Databases: len(databases), Base: coordination + took.draft + took.check}
	var files, mostRelations, mostObjects int
	for _, database := range databases {
		var relations, stored, objects int
		row, err := m.AskIn(ctx, database, objectsSQL)
		if err == nil {
			_, err = fmt.Sscan(strings.Join(row, ""), &relations, &stored, &objects)
		}
		if err != nil {
			return events.UpgradeEstimate{}, fmt.Errorf("count the objects of database %s: %w", database, err)
		}
		e.Relations, e.LargeObjects, files = e.Relations+relations, e.LargeObjects+objects, files+stored
		mostRelations, mostObjects = max(mostRelations, relations), max(mostObjects, objects)
	}
	// pg_upgrade gives each database one job, so the largest can't be shared out.
	share := func(most, all int) float64 {
		return max(float64(most)/float64(max(all, 1)), 1/float64(min(jobsOf(o), len(databases))))
	}
	e.Schema = time.Duration(float64(took.schema)*schemaFactor*share(mostRelations, e.Relations) +
		float64(perLargeObject)*float64(e.LargeObjects)*share(mostObjects, e.LargeObjects))

	perFile, err := timeWrites(ctx, draft, sampleFiles, 8<<10)
	sample := max(min(bytes, sampleBytes), 1)
	perSample, errLarge := timeWrites(ctx, draft, 1, sample)
	if err := errors.Join(err, errLarge); err != nil {
		return events.UpgradeEstimate{}, fmt.Errorf("measure the disk: %w", err)
	}
	e.Copy = time.Duration(float64(perSample) * float64(bytes) / float64(sample))
	e.Files = perFile * time.Duration(files)
	if o.Transfer == events.TransferCopy {
		e.Files += e.Copy
	}
	return e, nil
}

// timeWrites returns the time for one file of that size. Like pg_upgrade, it writes all files first, and then syncs them.
func timeWrites(ctx context.Context, draft pgmgr.Config, n int, size int64) (_ time.Duration, err error) {
	dir, err := os.MkdirTemp(draft.DataDir, "sample")
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	block := make([]byte, min(size, 1<<20))
	_, _ = rand.Read(block) // it never fails; a file system may compress zeros
	files, began := make([]*os.File, n), time.Now()
	for i := range files {
		if files[i], err = os.CreateTemp(dir, ""); err != nil {
			return 0, err
		}
		defer func() { _ = files[i].Close() }()
		for left := size; left > 0; left -= int64(len(block)) {
			if _, err := files[i].Write(block); errors.Join(err, ctx.Err()) != nil {
				return 0, errors.Join(err, ctx.Err())
			}
		}
	}
	for _, f := range files {
		if err := errors.Join(f.Sync(), ctx.Err()); err != nil {
			return 0, err
		}
	}
	return time.Since(began) / time.Duration(n), nil
}
