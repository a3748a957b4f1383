package dbimport

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pgregent/regent/internal/client/session"
)

// cutOverNow does all that takes long while the source is still open.
func (j *job) cutOverNow(ctx context.Context) error {
	if j.rec == nil || !j.rec.Subscribed {
		return session.Fail("No copy is under way. Begin it by running the command without --cut-over")
	}
	question := fmt.Sprintf("End all sessions of %s, close it for good, and open the copy as %s?", j.from.address(), j.Into)
	if err := j.ask(ctx, question); err != nil {
		return err
	}
	err := steps(ctx, j.checkClosable, j.follow, j.checkRightsAgain, j.compareCopy, j.proveRights, j.connectWorkers,
		j.proveOpen, j.copySettings, j.refreshViews, j.analyze, j.checkReplaceable, j.catchUp, j.checkClosable)
	if err != nil {
		return fmt.Errorf("%w\nThe source was not closed", err)
	}
	return j.whileClosed(ctx, func(ctx context.Context) error {
		return j.withinTimeout(ctx, j.shut, j.takeLastWrites, j.disable, j.rename)
	})
}

// takeLastWrites completes the copy. Nothing may arrive between the two waits for replication: that would be a superuser's write.
func (j *job) takeLastWrites(ctx context.Context) error {
	drain := j.drainWithin(j.Timeout)
	lastCommit := `SELECT (SELECT remote_lsn FROM pg_replication_origin_status WHERE external_id = 'pg_' || s.oid)
		FROM pg_subscription s WHERE subname = ` + literal(j.slotName())
	if err := drain(ctx); err != nil {
		return err
	}
	first, err := j.dst.value(ctx, lastCommit)
	if err != nil {
		return err
	}
	err = steps(ctx, j.compareSource, j.checkLargeObjects, j.proveClosed, j.copySequences, j.adoptJobs, j.checkAlone, drain)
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

// dumpAndRestore is the mode without replication. Its sessions log in before the source is closed.
func (j *job) dumpAndRestore(ctx context.Context) error {
	err := steps(ctx, j.checkClosable, j.removeAll, j.createCopy, j.copySchema, j.checkClosable)
	if err == nil {
		err = j.whileClosed(ctx, j.dumpClosed)
	}
	if err != nil && j.rec != nil && !j.rec.renamed && j.rec.Before == nil {
		return j.undoStart(ctx, err)
	}
	return err
}

func (j *job) dumpClosed(ctx context.Context) error {
	var tables []table
	lockAll := func(ctx context.Context) (err error) {
		if tables, err = j.sourceTables(ctx); err != nil {
			return err
		}
		return j.lockTables(ctx, tables)
	}
	if err := j.withinTimeout(ctx, j.shut, lockAll); err != nil {
		return err
	}
	copyTables := func(ctx context.Context) error { return j.copyTables(ctx, tables, "") }
	err := steps(ctx, j.compareSource, j.copyLargeObjects, copyTables, j.buildIndexes, j.noteCopysSchema, j.proveRights, j.copySettings,
		j.refreshViews, j.analyze, j.checkReplaceable, j.shut, j.proveClosed, j.compareLargeObjects, j.compareSource, j.compareCopy)
	if err != nil {
		return err
	}
	return j.withinTimeout(ctx, j.copySequences, j.adoptJobs, j.checkAlone, j.rename)
}

// copyLargeObjects lets logins in for as long as pg_dump takes. They are read-only, and the tables are locked.
func (j *job) copyLargeObjects(ctx context.Context) error {
	if found, err := j.src.list(ctx, largeObjects); len(found) == 0 {
		return err
	}
	return steps(ctx, j.side.step(access{Limit: j.rec.Before.Limit, ReadOnly: "on"}.statements(j.from.database())), j.pipeLargeObjects, j.shut)
}

func (j *job) withinTimeout(ctx context.Context, all ...func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, j.Timeout)
	defer cancel()
	err := steps(limited, all...)
	if err != nil && limited.Err() != nil && ctx.Err() == nil {
		return fmt.Errorf("the cut-over has taken longer than its --timeout of %s: %w", j.Timeout, err)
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
	j.session.EvictPools(ctx, j.primary, j.rec.Into) // not in a later run, when the application is there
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
	j.closeWorkers()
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
