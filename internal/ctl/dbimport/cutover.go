package dbimport

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pgregent/regent/internal/ctl/session"
)

// cutOverNow does all that takes long while the source is still open.
func (j *job) cutOverNow(ctx context.Context) error {
	if j.rec == nil || !j.rec.Subscribed {
		return session.Fail("No copy is under way. Begin it by running the command without --cut-over")
	}
	question := fmt.Sprintf("End all sessions of %s, close it for good, and open the copy as %s?", j.from.address(), j.into)
	if err := j.ask(ctx, question); err != nil {
		return err
	}
	err := steps(ctx, j.checkClosable, j.follow, j.refreshViews, j.analyze, j.copySettings, j.compareCopy, j.checkReplaceable,
		j.catchUp, j.checkClosable)
	if err != nil {
		return fmt.Errorf("%w\nThe source was not closed", err)
	}
	return j.whileClosed(ctx, func(ctx context.Context) error {
		return j.withinTimeout(ctx, j.shut, j.takeLastWrites, j.disable, j.rename)
	})
}

// takeLastWrites completes the copy. Nothing may arrive between the two waits for replication: that would be a superuser's write.
func (j *job) takeLastWrites(ctx context.Context) error {
	drain := func(ctx context.Context) error { return j.drain(ctx, j.timeout) }
	verify := func(ctx context.Context) error { return j.verify(ctx, true) }
	lastCommit := `SELECT (SELECT remote_lsn FROM pg_replication_origin_status WHERE external_id = 'pg_' || s.oid)
		FROM pg_subscription s WHERE subname = ` + literal(j.slotName())
	if err := drain(ctx); err != nil {
		return err
	}
	first, err := j.dst.value(ctx, lastCommit)
	if err != nil {
		return err
	}
	err = steps(ctx, j.compareSource, j.checkLargeObjects, j.doubtAmbiguous, verify, j.copyExtensionRows, j.copySequences, j.checkAlone, drain)
	if err != nil {
		return err
	}
	last, err := j.dst.value(ctx, lastCommit)
	if err == nil && last != first {
		return session.Fail("Somebody has written to the closed source. " + superusersGetIn)
	}
	return err
}

func (j *job) disable(ctx context.Context) error {
	return j.dst.exec(ctx, "ALTER SUBSCRIPTION "+ident(j.slotName())+" DISABLE")
}

// dumpAndRestore is the mode without replication. The closed source would keep pg_dump out too. So it takes connections again
// meanwhile, while locks keep all writers from the tables.
func (j *job) dumpAndRestore(ctx context.Context) error {
	err := steps(ctx, j.checkClosable, j.removeAll, j.createCopy)
	if err == nil {
		err = j.whileClosed(ctx, j.dumpClosed)
	}
	if err != nil && j.rec != nil && !j.rec.renamed && j.rec.Before == nil {
		return j.undoStart(ctx, err)
	}
	return err
}

// digestLargeObjects notices what no lock prevents. A value can't be larger than 1 GB.
const digestLargeObjects = `SELECT sum(hashtextextended(oid || ' ' || sha256(lo_get(oid, 0, 1000000000))::text, 0)) FROM pg_largeobject_metadata`

func (j *job) dumpClosed(ctx context.Context) error {
	if err := j.withinTimeout(ctx, j.shut, j.lockTables); err != nil {
		return err
	}
	schema, err := readSchema(ctx, j.src)
	if err != nil {
		return err
	}
	objects, err := j.src.value(ctx, digestLargeObjects)
	if err != nil {
		return err
	}
	if err := j.side.exec(ctx, access{Limit: j.rec.Before.Limit, ReadOnly: "on"}.statements(j.from.database())); err != nil {
		return err
	}
	restore := func(ctx context.Context) error { return j.restore(ctx) }
	if err := steps(ctx, restore, j.analyze, j.copySettings, j.checkReplaceable, j.shut); err != nil {
		return err
	}
	now, err := readSchema(ctx, j.src)
	if err != nil {
		return err
	}
	changes := now.changesSince(schema)
	if digest, err := j.src.value(ctx, digestLargeObjects); err != nil {
		return err
	} else if digest != objects {
		changes = append(changes, "large objects")
	}
	if len(changes) > 0 {
		return session.Fail("The source was changed during the dump: %s. Stop the application, and try again", session.Printable(some(changes)))
	}
	return j.withinTimeout(ctx, j.copyExtensionRows, j.copySequences, j.checkAlone, j.rename)
}

// lockTables begins a transaction of src that lasts until the import has ended.
func (j *job) lockTables(ctx context.Context) error {
	tables, err := j.sourceTables(ctx)
	if err != nil || len(tables) == 0 {
		return err
	}
	return j.src.exec(ctx, "BEGIN; LOCK "+only(tables)+" IN SHARE MODE")
}

func (j *job) withinTimeout(ctx context.Context, all ...func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, j.timeout)
	defer cancel()
	err := steps(limited, all...)
	if err != nil && limited.Err() != nil && ctx.Err() == nil {
		return fmt.Errorf("the cut-over has taken longer than its --timeout of %s: %w", j.timeout, err)
	}
	return err
}

// errUnsettled marks a failure of the rename, which may have happened all the same.
var errUnsettled = errors.New("rename the copy")

// whileClosed runs work, which closes the source and renames the copy. If that fails, it opens the source again, but only when it
// is certain that the copy is not open too.
func (j *job) whileClosed(ctx context.Context, work func(context.Context) error) error {
	err := j.noteAccess(ctx)
	closed := time.Now()
	if err == nil {
		err = work(ctx)
	}
	if err != nil {
		if err := j.settle(ctx, err); err != nil {
			return err
		}
	}
	j.say("The source is closed, and the database %s is open, after %.1f s.", j.rec.Into, time.Since(closed).Seconds())
	return j.conclude(ctx)
}

// settle handles a failure of the cut-over. It returns nil if the cut-over has happened nevertheless.
func (j *job) settle(ctx context.Context, cause error) error {
	if j.rec.Before == nil {
		return cause
	}
	if errors.Is(cause, errUnsettled) {
		known := *j.rec
		if err := j.awaitCluster(context.WithoutCancel(ctx), tidyWithin); err != nil {
			j.rec = &known
			j.warn("THE SOURCE STAYS CLOSED, because the copy may be open already. When the cluster has a primary, run this again: "+
				"it finishes the cut-over or opens the source. The primary can't be asked: %v", err)
			return cause
		}
		if j.rec != nil && j.rec.renamed {
			return nil
		}
		j.rec = &known
	}
	tidy, cancel := regardless(ctx)
	defer cancel()
	j.src.close() // which frees its locks
	if err := j.reopen(tidy); err != nil {
		j.warn("%v", err)
		return cause
	}
	if subscribed := j.rec.Subscribed; steps(tidy, j.connectCluster, j.replicateAgain) != nil && subscribed {
		j.warn("Replication may be off. Run the command again, so that the source need not keep its WAL.")
	}
	return cause
}

// replicateAgain notes that the source is open, and starts the subscription.
func (j *job) replicateAgain(ctx context.Context) error {
	if j.rec == nil {
		return errors.New("the primary lacks the import")
	}
	j.rec.Before = nil
	if err := j.writeRecord(ctx); err != nil || !j.rec.Subscribed {
		return err
	}
	return steps(ctx, j.connectCopy, j.resume)
}
