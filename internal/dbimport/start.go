package dbimport

import (
	"context"
	"fmt"

	"github.com/pgregent/regent/internal/base/pgclient"
	"github.com/pgregent/regent/internal/client/session"
)

// start copies the database as it was at the position of a new slot, and subscribes. The source is not changed until the
// definitions of the tables are restored.
func (j *job) start(ctx context.Context) error {
	if err := steps(ctx, j.removeAll, j.createCopy, j.copySchema); err != nil {
		return err
	}
	tables, err := j.sourceTables(ctx)
	if err != nil {
		return err
	}
	if err := j.publish(ctx, tables); err != nil {
		return err
	}
	if err := j.copyAtSlot(ctx, tables); err != nil {
		return err
	}
	j.closeWorkers()
	return steps(ctx, j.buildIndexes, j.noteCopysSchema, j.subscribe)
}

// undoStart removes what a start that has failed or was interrupted has made, so that no slot keeps WAL for nothing.
func (j *job) undoStart(ctx context.Context, cause error) error {
	ctx, cancel := regardless(ctx)
	defer cancel()
	j.disconnect() // an interruption may have ended any of the sessions
	if err := steps(ctx, j.connectCluster, j.connectSource, j.removeAll, j.forOwnRoles(dropRole)); err != nil {
		j.warn("The source may keep WAL for the import. Run it again, or run --abandon. Its removal has failed: %v", err)
	}
	return cause
}

// publish names each table, because FOR ALL TABLES would make the updates of a later table without a key fail. Both publications
// must be older than the slot.
func (j *job) publish(ctx context.Context, tables []table) error {
	create := func(name, changes, options string) string {
		statement := "CREATE PUBLICATION " + ident(name)
		if some := where(tables, func(t table) bool { return t.publishable == changes }); len(some) > 0 {
			statement += " FOR TABLE " + only(some)
		}
		return statement + options + ";"
	}
	err := j.src.exec(ctx, "BEGIN; SET LOCAL lock_timeout = '30s';"+withUsersPath(create(j.slotName(), allChanges, "")+
		create(j.insertsPublication(), onlyInserts, " WITH (publish = 'insert, truncate')")))
	if err != nil {
		return fmt.Errorf("publish the tables, which waits for VACUUM and CREATE INDEX: %w", err)
	}
	// The tables are locked now, and one may have lost its key meanwhile.
	lost, err := j.src.list(ctx, `SELECT `+plainName+j.publishedKeyless())
	if err != nil {
		return err
	}
	if len(lost) > 0 {
		return session.Fail("These tables have no replica identity any more: %s", some(lost))
	}
	return j.src.exec(ctx, "COMMIT")
}

// ownPublication is true for the import's rows of pg_publication.
func (j *job) ownPublication() string { return `starts_with(pubname, ` + literal(j.slotName()) + `)` }

// publishedKeyless selects the tables c of the import's publications whose updates fail.
func (j *job) publishedKeyless() string {
	return ` FROM pg_publication p JOIN pg_publication_rel ON prpubid = p.oid JOIN pg_class c ON c.oid = prrelid
		WHERE ` + j.ownPublication() + ` AND pubupdate AND c.relreplident <> 'f' AND NOT EXISTS (SELECT ` + keyOf + `)`
}

// copyAtSlot creates the slot, and copies the tables as they were at its position.
func (j *job) copyAtSlot(ctx context.Context, tables []table) error {
	j.say("Creating the slot %s. This waits for the source's open transactions.", j.slotName())
	sender, err := j.from.replicate(ctx)
	if err != nil {
		return err
	}
	defer sender.close() // the snapshot lasts as long
	slot, err := sender.row(ctx, "CREATE_REPLICATION_SLOT "+ident(j.slotName())+" LOGICAL pgoutput EXPORT_SNAPSHOT")
	if err != nil {
		return err
	}
	return j.copyTables(ctx, tables, "SET TRANSACTION SNAPSHOT "+literal(slot[2]))
}

// subscriptionLogin overrides the settings of the source that would end replication, or change a value's text.
func (j *job) subscriptionLogin() string {
	options := "-c row_security=off -c statement_timeout=0 -c lock_timeout=0 -c idle_in_transaction_session_timeout=0 " +
		"-c extra_float_digits=3 -c datestyle=ISO -c intervalstyle=postgres"
	if j.src.major() >= 14 {
		options += " -c idle_session_timeout=0"
	}
	if j.src.major() >= 17 {
		options += " -c transaction_timeout=0"
	}
	return conninfo(j.from.login(pgclient.Params{"password": "", "passfile": passwordFile, "connect_timeout": "10", "options": options}))
}

// subscribe creates the subscription. It confirms a change to the source only when the synchronous standbys have it.
func (j *job) subscribe(ctx context.Context) error {
	name, with := ident(j.slotName()), "create_slot = false, enabled = false, copy_data = false, synchronous_commit = 'on'"
	if j.dst.major() >= 14 {
		with += ", streaming = false" // so the position that the worker has received is one that it has applied
	}
	forced, err := j.dst.list(ctx, `SELECT 1 FROM pg_class WHERE relrowsecurity AND relforcerowsecurity LIMIT 1`)
	if err != nil {
		return err
	}
	if len(forced) > 0 && j.dst.major() >= 16 {
		with += ", run_as_owner = true" // the subscription's, as in earlier versions; the table's could not write
	}
	err = steps(ctx, j.placePassword, j.dst.step("CREATE SUBSCRIPTION "+name+" CONNECTION "+literal(j.subscriptionLogin())+
		" PUBLICATION "+name+", "+ident(j.insertsPublication())+" WITH ("+with+")"))
	if err != nil {
		return fmt.Errorf("subscribe, for which every member must be able to log in to the source: %w", err)
	}
	if j.rec.Subscription, err = j.dst.value(ctx, `SELECT oid FROM pg_subscription WHERE subname = `+literal(j.slotName())); err != nil {
		return err
	}
	j.rec.Subscribed = true
	return j.writeRecord(ctx)
}

// resume starts the subscription. A new login restarts its worker.
func (j *job) resume(ctx context.Context) error {
	name := ident(j.slotName())
	state, err := j.dst.row(ctx, `SELECT subenabled, subconninfo FROM pg_subscription WHERE subname = `+literal(j.slotName()))
	if err != nil {
		return fmt.Errorf("find the subscription; if it is gone, run --abandon: %w", err)
	}
	if login := j.subscriptionLogin(); state[1] != login {
		err = j.dst.exec(ctx, "ALTER SUBSCRIPTION "+name+" CONNECTION "+literal(login))
	}
	if state[0] == "f" && err == nil {
		err = j.dst.exec(ctx, "ALTER SUBSCRIPTION "+name+" ENABLE")
	}
	return err
}
