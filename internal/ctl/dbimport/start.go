package dbimport

import (
	"context"
	"fmt"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/pgclient"
	"github.com/pgregent/regent/internal/ctl/session"
)

// A table is small up to smallTable, until the small ones add up to smallTables. That bounds what an interruption repeats.
const (
	smallTable  = 16 << 20
	smallTables = 1 << 30
)

// split divides tables, which are sorted by size.
func split(tables []table) (small, large []table) {
	var sum int64
	for i, t := range tables {
		if sum += t.bytes; t.bytes > smallTable || sum > smallTables {
			return tables[:i], tables[i:]
		}
	}
	return tables, nil
}

// start copies the schema and the small tables, and subscribes. The source is not changed until the schema is restored.
func (j *job) start(ctx context.Context) error {
	if err := steps(ctx, j.removeAll, j.createCopy); err != nil {
		return err
	}
	j.say("Copying the schema.")
	schema, err := readSchema(ctx, j.src)
	if err != nil {
		return err
	}
	tables, err := j.sourceTables(ctx)
	if err != nil {
		return err
	}
	small, large := split(tables)
	return steps(ctx,
		func(ctx context.Context) error { return j.restore(ctx, "--schema-only") },
		func(ctx context.Context) error { return j.createState(ctx, schema) },
		func(ctx context.Context) error { return j.deferIndexes(ctx, large) },
		func(ctx context.Context) error { return j.publish(ctx, small, large) },
		j.stampAll,
		func(ctx context.Context) error { return j.copySmall(ctx, small) },
		j.subscribe)
}

// undoStart removes what a start that has failed or was interrupted has made, so that no slot keeps WAL for nothing.
func (j *job) undoStart(ctx context.Context, cause error) error {
	ctx, cancel := regardless(ctx)
	defer cancel()
	j.disconnect() // an interruption may have ended any of the sessions
	if err := steps(ctx, j.connectCluster, j.connectSource, j.removeAll); err != nil {
		j.warn("The source may keep WAL for the import. Run it again, or run --abandon. Its removal has failed: %v", err)
	}
	return cause
}

// deferIndexes drops the plain indexes of the large tables, which buildIndexes makes again much faster than the copy would fill them.
// It leaves those that have more to them than their definition.
func (j *job) deferIndexes(ctx context.Context, large []table) error {
	var names []string
	for _, t := range large {
		names = append(names, t.name)
	}
	return j.dst.runGenerated(ctx, `SELECT format('INSERT INTO `+staging+`.indexes VALUES (%L, %L); DROP INDEX %1$s',
		  indexrelid::regclass, pg_get_indexdef(indexrelid))
		FROM pg_index JOIN pg_class c ON c.oid = indexrelid WHERE indrelid = ANY (`+literals(names)+`::regclass[])
		AND NOT (indisunique OR indisexclusion OR indisclustered OR relispartition) AND obj_description(c.oid, 'pg_class') IS NULL
		AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attstattarget >= 0)`)
}

// publish names each table, because FOR ALL TABLES would make the updates of a later table without a key fail. Both publications
// must be older than the slot.
func (j *job) publish(ctx context.Context, small, large []table) error {
	create := func(name string, tables []table) string {
		if len(tables) == 0 {
			return "CREATE PUBLICATION " + ident(name) + ";"
		}
		return "CREATE PUBLICATION " + ident(name) + " FOR TABLE " + only(tables) + ";"
	}
	err := j.src.exec(ctx, "BEGIN; SET LOCAL lock_timeout = '30s';"+create(j.slotName(), small)+create(j.largePublication(), large))
	if err != nil {
		return fmt.Errorf("publish the tables, which waits for VACUUM and CREATE INDEX: %w", err)
	}
	// The tables are locked now, and one may have lost its key since the check.
	lost, err := j.src.list(ctx, `SELECT `+plainName+j.publishedKeyless())
	if err != nil {
		return err
	}
	if len(lost) > 0 {
		return session.Fail("These tables have no replica identity any more: %s", some(lost))
	}
	return j.src.exec(ctx, "COMMIT")
}

// publishedKeyless selects the tables c of the import's publications p whose updates fail.
func (j *job) publishedKeyless() string {
	return ` FROM pg_publication p JOIN pg_publication_rel ON prpubid = p.oid JOIN pg_class c ON c.oid = prrelid
		WHERE pubname = ANY (` + j.publications() + `) AND ` + keyless
}

func (j *job) publications() string { return literals([]string{j.slotName(), j.largePublication()}) }

// copySmall creates the slot, and copies the tables as they were at its position.
func (j *job) copySmall(ctx context.Context, small []table) error {
	j.say("Creating the slot %s. This waits for the source's open transactions.", j.slotName())
	sender, err := j.from.replicate(ctx)
	if err != nil {
		return err
	}
	defer sender.close()
	slot, err := sender.row(ctx, "CREATE_REPLICATION_SLOT "+ident(j.slotName())+" LOGICAL pgoutput EXPORT_SNAPSHOT")
	if err != nil {
		return err
	}
	if err := j.src.exec(ctx, "BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY; SET TRANSACTION SNAPSHOT "+literal(slot[2])); err != nil {
		return err
	}
	if err := j.dst.exec(ctx, "SET synchronous_commit = off"); err != nil { // the subscription's commit waits for all of them
		return err
	}
	if err := j.copyExtensionRows(ctx); err != nil {
		return err
	}
	for i, t := range small {
		if err := j.copyRows(ctx, t); err != nil {
			return err
		}
		j.say("Copied %s (%s), %d of %d small tables", t.label, events.Size(t.bytes), i+1, len(small))
	}
	if err := j.dst.exec(ctx, "SET synchronous_commit = on"); err != nil {
		return err
	}
	return j.src.exec(ctx, "COMMIT")
}

// unlogged keeps a session's statements out of the log, pg_stat_activity, pg_stat_statements and pgAudit.
const unlogged = `SELECT set_config(name, value, false) FROM (VALUES ('log_statement', 'none'), ('log_min_error_statement', 'panic'),
	('log_min_messages', 'panic'), ('log_min_duration_statement', '-1'), ('log_min_duration_sample', '-1'), ('track_activities', 'off'),
	('log_transaction_sample_rate', '0'), ('pg_stat_statements.track', 'none'), ('pgaudit.log', 'none')) AS quiet (name, value)
	WHERE current_setting(name, true) IS NOT NULL`

// quietly runs a statement with the source's password in the copy.
func (j *job) quietly(ctx context.Context, statement string) error {
	quiet, err := j.dialMember(ctx, j.primary, staging)
	if err != nil {
		return err
	}
	defer quiet.close()
	if err := quiet.exec(ctx, unlogged); err != nil {
		return err
	}
	return quiet.exec(ctx, statement)
}

// subscriptionLogin overrides the settings of the source that would end a long copy, or change a value's text.
func (j *job) subscriptionLogin() string {
	options := "-c row_security=off -c statement_timeout=0 -c lock_timeout=0 -c idle_in_transaction_session_timeout=0 " +
		"-c extra_float_digits=3 -c datestyle=ISO -c intervalstyle=postgres"
	if j.src.major() >= 14 {
		options += " -c idle_session_timeout=0"
	}
	if j.src.major() >= 17 {
		options += " -c transaction_timeout=0"
	}
	return conninfo(j.from.login(pgclient.Params{"connect_timeout": "10", "options": options}))
}

// subscribe creates the subscription, for the small tables only so far. It confirms a change to the source only when the
// synchronous standbys have it.
func (j *job) subscribe(ctx context.Context) error {
	name, with := ident(j.slotName()), "create_slot = false, enabled = false, copy_data = false, synchronous_commit = 'on'"
	if j.dst.major() >= 14 {
		with += ", streaming = false" // so the position that the worker has received is one that it has applied
	}
	err := j.quietly(ctx, "CREATE SUBSCRIPTION "+name+" CONNECTION "+literal(j.subscriptionLogin())+" PUBLICATION "+name+" WITH ("+with+")")
	if err != nil {
		return fmt.Errorf("subscribe, for which every member must be able to log in to the source: %w", err)
	}
	err = j.dst.exec(ctx, "ALTER SUBSCRIPTION "+name+" SET PUBLICATION "+name+", "+ident(j.largePublication())+" WITH (refresh = false)")
	if err != nil {
		return err
	}
	if j.rec.Subscription, err = j.dst.value(ctx, `SELECT oid FROM pg_subscription WHERE subname = `+literal(j.slotName())); err != nil {
		return err
	}
	j.rec.Subscribed = true
	return j.writeRecord(ctx)
}

// resume starts the subscription with the present password, and has it copy the large tables if it doesn't know them yet.
func (j *job) resume(ctx context.Context) error {
	name := ident(j.slotName())
	state, err := j.dst.row(ctx, `SELECT subenabled, (SELECT count(*) FROM pg_subscription_rel WHERE srsubid = s.oid) <
		(SELECT count(*) FROM `+staging+`.stamps), subconninfo FROM pg_subscription s WHERE subname = `+literal(j.slotName()))
	if err != nil {
		return fmt.Errorf("find the subscription; if it is gone, run --abandon: %w", err)
	}
	if login := j.subscriptionLogin(); state[2] != login {
		err = j.quietly(ctx, "ALTER SUBSCRIPTION "+name+" CONNECTION "+literal(login))
	}
	if state[0] == "f" && err == nil {
		err = j.dst.exec(ctx, "ALTER SUBSCRIPTION "+name+" ENABLE")
	}
	if state[1] == "t" && err == nil {
		err = j.dst.exec(ctx, "ALTER SUBSCRIPTION "+name+" REFRESH PUBLICATION")
	}
	return err
}
