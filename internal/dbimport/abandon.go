package dbimport

import (
	"context"
	"fmt"
	"time"

	"github.com/pgregent/regent/internal/client/session"
)

// abandonImport removes all that the import has made. A source that is gone for good must not keep the copy from being removed.
func (j *job) abandonImport(ctx context.Context) error {
	unreachable := j.connectSource(ctx)
	if j.rec != nil && j.rec.renamed {
		return j.concludeAlone(ctx, unreachable)
	}
	switch {
	case unreachable == nil:
		if err := j.ask(ctx, "Delete the copy, and the import's slot and publications on the source?"); err != nil {
			return err
		}
		if err := steps(ctx, j.removeAll, j.forOwnRoles(dropRole)); err != nil {
			return err
		}
		j.say("The import is abandoned. Nothing of it is left, here or on the source.")
		return nil
	case j.rec == nil || j.from.id != "" || j.rec.Address != j.from.address() || ctx.Err() != nil:
		return unreachable
	}
	if err := j.askWithoutSource(ctx, unreachable, "The source can't be used. Delete only the copy?"); err != nil {
		return err
	}
	left := "The copy is deleted, but the source keeps WAL for the slot " + j.slotName() + ". Run this again when it can be reached"
	if j.rec.Before != nil {
		left += ".\nFirst open it, in its database postgres:\n  " + j.rec.Before.statements(j.from.database())
	}
	if err := steps(ctx, j.unsubscribe, j.removePassword, j.dropCopy, j.forOwnRoles(dropRole)); err != nil {
		return err
	}
	return session.Failure(left)
}

// askWithoutSource asks whether to leave the source as it is, with a slot that keeps its WAL. --force agrees only if it is gone.
func (j *job) askWithoutSource(ctx context.Context, cause error, question string) error {
	if j.Force && !j.from.gone {
		return session.Fail("%v\nNothing was changed, because the source may still have the import's slot. Fix the login. "+
			"If you can't, run this without --force", cause)
	}
	j.warn("%v", cause)
	return j.ask(ctx, question)
}

// concludeAlone keeps the imported database, and removes the cluster's part of the import, if the source can't be reached.
func (j *job) concludeAlone(ctx context.Context, unreachable error) error {
	if unreachable == nil || j.from.id != "" || j.rec.Address != j.from.address() || ctx.Err() != nil {
		return session.Fail("The cut-over has happened, and %[2]s is in use. Run --cut-over for %[1]s, which finishes its clean-up",
			j.rec.Address, j.rec.Into)
	}
	question := "The cut-over has happened. Keep " + j.rec.Into + ", and finish the clean-up without the source?"
	if err := j.askWithoutSource(ctx, unreachable, question); err != nil {
		return err
	}
	dropState := func(ctx context.Context) error { return j.replaceState(ctx, "") }
	if err := steps(ctx, j.connectCopy, j.dropSubscription, j.removePassword, j.dropReplaced, dropState); err != nil {
		return err
	}
	return session.Fail("The database %s is imported. Run `regent backup`. If the source's server still exists, drop its slot %s",
		j.rec.Into, j.slotName())
}

// removeAll removes the record last, so that it can be repeated.
func (j *job) removeAll(ctx context.Context) error {
	return steps(ctx, j.unsubscribe, j.cleanSource, j.removePassword, j.dropCopy)
}

// unsubscribe first notes that the copy is no longer complete.
func (j *job) unsubscribe(ctx context.Context) error {
	if j.rec == nil {
		return nil
	}
	exists, err := j.admin.list(ctx, `SELECT 1 FROM pg_subscription WHERE subname = `+literal(j.slotName()))
	if err != nil || len(exists) == 0 {
		return err
	}
	j.rec.Subscribed = false
	return steps(ctx, j.writeRecord, j.connectCopy, j.dropSubscription)
}

// dropSubscription doesn't need the source. It leaves the slots to cleanSource.
func (j *job) dropSubscription(ctx context.Context) error {
	found, err := j.dst.list(ctx, `SELECT oid FROM pg_subscription WHERE subname = `+literal(j.slotName()))
	if err != nil || len(found) == 0 {
		return err
	}
	name := ident(j.slotName())
	return j.dst.exec(ctx, "ALTER SUBSCRIPTION "+name+" DISABLE; ALTER SUBSCRIPTION "+name+" SET (slot_name = NONE); DROP SUBSCRIPTION "+name)
}

// cleanSource drops the import's slots and publications. The subscription names the slot for a table's copy by its own OID and the
// cluster's system identifier.
func (j *job) cleanSource(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	slots := ` FROM pg_replication_slots WHERE datoid = ` + j.from.oid + ` AND (slot_name = ` + literal(j.slotName())
	if j.rec != nil && j.rec.Subscription != "" {
		slots += ` OR slot_name ~ ` + literal(fmt.Sprintf("^pg_%s_sync_[0-9]+_%s$", j.rec.Subscription, j.cluster.Initialize.SystemID))
	}
	slots += `)`
	if j.src != nil && j.src.pg.TxStatus() != 'I' {
		_ = j.src.exec(ctx, "ROLLBACK") // a lost session shows below
	}
	if err := j.endSessions(ctx, `pid IN (SELECT active_pid`+slots+`)`); err != nil {
		return fmt.Errorf("free the slot %s: %w", j.slotName(), err)
	}
	if err := j.side.exec(ctx, `SELECT pg_drop_replication_slot(slot_name)`+slots); err != nil {
		return fmt.Errorf("drop the slot %s: %w", j.slotName(), err)
	}
	if j.src == nil || j.src.pg.IsClosed() && j.rec != nil && j.rec.renamed {
		if j.rec.Subscribed {
			j.warn("The closed source may still have the publications %s…, which keep no WAL.", j.slotName())
		}
		return nil
	}
	return j.src.runGenerated(ctx, `SELECT format('`+withUsersPath("DROP PUBLICATION %I")+`', pubname) FROM pg_publication
		WHERE `+j.ownPublication())
}

// dropCopy drops the database. One without a record is dropped only if it is empty, as after a run that was killed at once.
func (j *job) dropCopy(ctx context.Context) error {
	j.dst.close()
	j.closeWorkers()
	if j.rec == nil {
		if has, err := j.content(ctx, staging); err != nil || has != nothing {
			return err
		}
	}
	if err := j.evicting(ctx, "DROP DATABASE IF EXISTS "+staging, staging); err != nil {
		return err
	}
	j.rec = nil
	return nil
}
