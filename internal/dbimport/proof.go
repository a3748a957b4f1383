package dbimport

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/session"
)

// Each cut-over compares every table, by the count and the checksum of its rows. Tables with a stamp are compared while the source
// is open, and replication is trusted with them from then on, as long as the stamp stays. All others are compared while it is closed.

// holdWithin limits each of the two waits of a table's writers: for the lock, and for replication. Together they stay below the
// default deadlock_timeout.
const holdWithin = 400 * time.Millisecond

// proof is what a cut-over has compared.
type proof struct {
	mu sync.Mutex // guards the next three
	// equal has the stamp with which a table was found equal, and rows has its count.
	equal map[string]string
	rows  map[string]int64
	// copied lists the tables that have differed.
	copied []string

	// moment is held while a table's writers are held up. It also guards the job's own sessions.
	moment sync.Mutex

	// unreadable lists the sequences of extensions that are not copied.
	unreadable []string

	tables, whileClosed, sequences, largeObjects, views, rightsLeftOut int
	took                                                               time.Duration
}

// replicatedTables lists the source's tables. A table that the subscription doesn't know loses its stamp.
func (j *job) replicatedTables(ctx context.Context) ([]table, error) {
	tables, err := j.sourceTables(ctx)
	if err != nil {
		return nil, err
	}
	known, err := j.dst.pairs(ctx, `SELECT `+quotedName+`, c.oid`+allRelations+`AND c.oid IN (SELECT srrelid FROM pg_subscription_rel
		JOIN pg_subscription s ON s.oid = srsubid WHERE srsubstate = 'r' AND subname = `+literal(j.slotName())+`)`)
	for i, t := range tables {
		if known[t.name] == "" {
			tables[i].stamp = ""
		}
	}
	return tables, err
}

// proveOpen compares the tables that have a stamp, and copies those again that differ. It leaves a table to proveClosed if its
// writers give it no chance.
func (j *job) proveOpen(ctx context.Context) error {
	defer j.proof.timed()()
	tables, err := j.replicatedTables(ctx)
	if err != nil {
		return err
	}
	tables = where(tables, func(t table) bool { return t.stamp != "" })
	j.say("Comparing the rows of %s with the source.", count(len(tables), "table"))
	// Most small tables are idle, and so equal without a lock.
	if err := j.compareAll(ctx, where(tables, func(t table) bool { return t.bytes <= smallTable })); err != nil {
		return err
	}
	err = inParallel(ctx, j.workers, where(tables, j.proof.lacks), func(ctx context.Context, w worker, t table) error {
		if t.bytes > smallTable {
			j.say("Comparing %s", describe([]table{t}))
		}
		if _, err := j.align(ctx, w, t, repeatable, "ACCESS SHARE"); err != nil {
			return err
		}
		return errors.Join(j.compare(ctx, w, []table{t}), w.end(ctx, "ROLLBACK"))
	})
	if err != nil {
		return err
	}
	// One at a time, because replication waits for each.
	return inParallel(ctx, j.workers[:1], where(tables, j.proof.lacks), func(ctx context.Context, w worker, t table) error {
		aligned, err := j.align(ctx, w, t, "BEGIN;", "EXCLUSIVE")
		if aligned {
			return j.copyAgain(ctx, w, t)
		} else if err == nil {
			j.warn("%s is too busy to be compared now. It will be compared while the source is closed.", describe([]table{t}))
		}
		return err
	})
}

// proveClosed compares all tables that are not known to be equal. Locks keep superusers from writing to them afterwards.
func (j *job) proveClosed(ctx context.Context) error {
	defer j.proof.timed()()
	tables, err := j.replicatedTables(ctx)
	if err != nil {
		return err
	}
	j.proof.tables = len(tables)
	tables = where(tables, func(t table) bool { return t.stamp == "" || j.proof.lacks(t) })
	j.proof.whileClosed = len(tables)
	for _, t := range tables {
		delete(j.proof.equal, t.name)
	}
	if err := j.lockTables(ctx, tables); err != nil {
		return err
	}
	if err := j.compareAll(ctx, tables); err != nil {
		return err
	}
	return inParallel(ctx, j.workers, where(tables, j.proof.lacks), func(ctx context.Context, w worker, t table) error {
		if t.fixed {
			return session.Fail("%s differs from the source's, and the cluster has another version of its extension than %s. "+
				"Install the same version on both sides", session.Printable(t.label), session.Printable(t.extension))
		}
		if j.Dump && t.extension == "" { // its triggers and foreign keys exist by now, and nobody has written to it
			return differs(t)
		}
		if err := errors.Join(w.src.exec(ctx, repeatable), w.dst.exec(ctx, "BEGIN")); err != nil {
			return err
		}
		return j.copyAgain(ctx, w, t)
	})
}

// lockTables begins a transaction of src that lasts until the import has ended. Only its owner could lock an extension's table.
func (j *job) lockTables(ctx context.Context, tables []table) error {
	if tables = where(tables, func(t table) bool { return t.extension == "" }); len(tables) == 0 {
		return nil
	}
	return j.src.exec(ctx, "BEGIN;"+lock(tables, "SHARE"))
}

func (p *proof) timed() (stop func()) {
	began := time.Now()
	return func() { p.took += time.Since(began) }
}

// lacks reports whether the table has not been found equal with its present stamp.
func (p *proof) lacks(t table) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	stamp, found := p.equal[t.name]
	return !found || stamp != t.stamp
}

func (j *job) compareAll(ctx context.Context, tables []table) error {
	return inParallel(ctx, j.workers, batches(tables), j.compare)
}

// compare reads the tables on both sides at once, and notes those that are equal.
func (j *job) compare(ctx context.Context, w worker, tables []table) error {
	var query strings.Builder
	for _, t := range tables {
		fmt.Fprintf(&query, "SELECT count(*), sum(hashint8extended(%s, 0)) FROM ONLY %s %s;", t.checksum, t.name, t.filter)
	}
	var theirs, ours [][]string
	err := together(ctx, func(ctx context.Context) (err error) { theirs, err = w.src.rows(ctx, query.String()); return err },
		func(ctx context.Context) (err error) { ours, err = w.dst.rows(ctx, query.String()); return err })
	if err != nil {
		return fmt.Errorf("compare %s: %w", describe(tables), err)
	}
	j.proof.mu.Lock()
	defer j.proof.mu.Unlock()
	for i, t := range tables {
		if slices.Equal(theirs[i], ours[i]) {
			j.proof.equal[t.name], j.proof.rows[t.name] = t.stamp, number(ours[i][0])
		}
	}
	return nil
}

// copyAgain replaces a table's rows and compares them, in the open transactions, which it ends.
func (j *job) copyAgain(ctx context.Context, w worker, t table) error {
	j.say("Copying %s again, because it differs from the source.", describe([]table{t}))
	// Old rows may violate a check that is NOT VALID. PostgreSQL has no other way to suspend one.
	setChecks := func(count string) string {
		return `UPDATE pg_class c SET relchecks = ` + count + ` WHERE oid = ` + literal(t.name) + `::regclass
			AND EXISTS (SELECT FROM pg_constraint WHERE conrelid = c.oid AND contype = 'c' AND NOT convalidated);`
	}
	err := steps(ctx, w.dst.step(setChecks("0")+asApplication()), func(ctx context.Context) error { return w.copyRows(ctx, t, true) },
		w.dst.step(setChecks("(SELECT count(*) FROM pg_constraint WHERE conrelid = c.oid AND contype = 'c')")+sessionSettings),
		func(ctx context.Context) error { return j.compare(ctx, w, []table{t}) })
	if err != nil {
		return err
	}
	if j.proof.lacks(t) {
		return differs(t)
	}
	j.proof.mu.Lock()
	j.proof.copied = append(j.proof.copied, t.label)
	j.proof.mu.Unlock()
	return w.end(ctx, "COMMIT")
}

func differs(t table) error {
	return session.Fail("The copy of %s differs from the source, though it was just made. If a generated column depends on a setting "+
		"such as TimeZone, give the user the application's with ALTER ROLE. If it depends on PostgreSQL's version, round it or run "+
		"DROP EXPRESSION on the source, and begin again", session.Printable(t.label))
}

// align begins a transaction on each side, and in both the table is as after the same commit. For that it holds up the table's
// writers until the copy has caught up, but not any longer. begin and mode are for the copy. If the table stays locked or
// replication lags, align reports false, and no transaction is open.
func (j *job) align(ctx context.Context, w worker, t table, begin, mode string) (bool, error) {
	j.proof.moment.Lock()
	defer j.proof.moment.Unlock()
	within := func(limit time.Duration) string {
		return fmt.Sprintf("SET LOCAL lock_timeout = %d;", limit.Milliseconds())
	}
	plainLock := func(mode string) string { return "LOCK ONLY " + t.name + " IN " + mode + " MODE;" }
	// This lock holds up no writer, and makes autovacuum give way after a second.
	const withoutVacuum, patience = "SHARE UPDATE EXCLUSIVE", 3 * time.Second
	if mode != "ACCESS SHARE" {
		begin += within(patience) + plainLock(withoutVacuum)
	}
	for range 5 {
		err := steps(ctx, w.dst.step(begin), w.src.step(repeatable+within(patience)+plainLock("ACCESS SHARE")), // TRUNCATE ignores snapshots
			j.src.step("BEGIN;"+within(patience)+lock([]table{t}, withoutVacuum)), j.drainWithin(patience),
			// The timeout frees the writers if this command is stopped. The first SELECT takes the snapshot.
			j.src.step("SET LOCAL idle_in_transaction_session_timeout = '5s';"+within(holdWithin)+lock([]table{t}, "SHARE")),
			w.src.step(within(0)+"SELECT"), j.drainWithin(holdWithin), w.dst.step(within(holdWithin)+plainLock(mode)+within(0)+"SELECT"))
		if err := j.src.exec(ctx, "ROLLBACK"); err != nil {
			return false, err
		}
		if code(err) != "55P03" && code(err) != "40P01" && !errors.Is(err, errBehind) {
			return err == nil, err
		}
		if err := errors.Join(w.end(ctx, "ROLLBACK"), routines.Wait(ctx, holdWithin)); err != nil {
			return false, err
		}
	}
	return false, nil
}

// copySequences gives each sequence the source's state, and reads it back. pg_sequences would not do: it hides the value of one that
// was restarted.
func (j *job) copySequences(ctx context.Context) error {
	all, err := j.src.rows(ctx, `SELECT `+quotedName+`, `+plainName+`, `+inExtension+` AND NOT `+readable+allRelations+`AND c.relkind = 'S'`)
	if err != nil {
		return err
	}
	var names []string
	for _, s := range all {
		if s[2] == "t" {
			j.proof.unreadable = append(j.proof.unreadable, s[1])
		} else {
			names = append(names, s[0])
		}
	}
	for batch := range slices.Chunk(names, 500) { // a transaction has room for only so many locks
		var reads, writes strings.Builder
		for _, name := range batch {
			fmt.Fprintf(&reads, "SELECT %s, last_value, is_called FROM %s;", literal(name), name)
		}
		theirs, err := j.src.rows(ctx, reads.String())
		if err != nil {
			return err
		}
		for _, s := range theirs {
			fmt.Fprintf(&writes, "SELECT setval(%s, %s, %s);", literal(s[0]), literal(s[1]), literal(s[2]))
		}
		ours, err := j.dst.rows(ctx, "SET LOCAL synchronous_commit = off;"+writes.String()+reads.String())
		if err != nil {
			return err
		}
		if !slices.EqualFunc(theirs, ours[len(theirs):], slices.Equal) {
			return session.Fail("The sequences of the copy differ from the source's. Somebody uses the database %s", staging)
		}
	}
	j.proof.sequences = len(names)
	return nil
}

// compareLargeObjects reads them in pieces of 16 MB, because a value can't be larger than 1 GB.
func (j *job) compareLargeObjects(ctx context.Context) error {
	const checksum = `WITH RECURSIVE piece (id, n, more, checksum) AS (SELECT oid, 0::bigint, true, 0::bigint FROM pg_largeobject_metadata
		UNION ALL SELECT id, n + 1, length(data) = 16777216, hash_array_extended(ARRAY[data], (id::bigint << 20) + n)
		  FROM piece, lo_get(id, n * 16777216, 16777216) AS data WHERE more) SELECT count(DISTINCT id), sum(checksum) FROM piece`
	theirs, err := j.src.row(ctx, checksum)
	if err != nil {
		return err
	}
	ours, err := j.dst.row(ctx, checksum)
	if err == nil && !slices.Equal(theirs, ours) {
		return session.Fail("The large objects of the copy differ from the source's. Stop the application, and try again")
	}
	j.proof.largeObjects = int(number(theirs[0]))
	return err
}

// String says what was compared.
func (p *proof) String() string {
	var rows int64
	for _, n := range p.rows {
		rows += n
	}
	text := fmt.Sprintf("Compared with the source, and equal: %s with %s in %.1f s (%d while it was closed), %s", count(p.tables, "table"),
		count(int(rows), "row"), p.took.Seconds(), p.whileClosed, count(p.sequences, "sequence"))
	if p.largeObjects > 0 {
		text += ", " + count(p.largeObjects, "large object")
	}
	if p.rightsLeftOut > 0 {
		text += fmt.Sprintf(", and the owners and grants, except %d for objects that the cluster's versions lack.", p.rightsLeftOut)
	} else {
		text += ", and all owners and grants."
	}
	if len(p.unreadable) > 0 {
		text += "\nNot copied, because the user can't read these sequences of extensions: " + some(p.unreadable) + "."
	}
	if len(p.copied) > 0 {
		text += "\nCopied again, because they had differed: " + some(p.copied) + "."
	}
	if p.views > 0 {
		text += "\nRefreshed, and not compared: " + count(p.views, "materialized view") + "."
	}
	return text
}
