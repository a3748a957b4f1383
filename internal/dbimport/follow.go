package dbimport

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/session"
)

// look is the state of the subscription at one moment.
type look struct {
	// applier is the PID of the worker.
	applier string
	// behind is how much of the source's WAL has yet to be applied, in bytes, or -1 if that is unknown.
	behind int64
	// reached is set if all commits before the position that was asked about are applied.
	reached bool
	// pending counts the tables that the subscription has yet to copy itself. See former.go.
	pending int64
	// errors counts the workers' failures, from PostgreSQL 15 on.
	errors int64
	// waits is what blocks the applier, or empty.
	waits string
}

// applied is the source's position up to which the worker w has applied all commits. It handles messages in order, and a
// keepalive follows all commits before its position.
const applied = `greatest(w.received_lsn, w.latest_end_lsn)`

func (j *job) worker() string {
	return ` FROM pg_stat_subscription w WHERE subname = ` + literal(j.slotName()) + ` AND relid IS NULL`
}

func (j *job) look(ctx context.Context, wanted, now string) (l look, err error) {
	failures, name := "0", literal(j.slotName())
	if j.dst.major() >= 15 {
		failures = `(SELECT sum(value::bigint) FROM pg_stat_subscription_stats s, jsonb_each_text(to_jsonb(s))
			WHERE key ~ '_error_count$' AND subname = ` + name + `)`
	}
	r, err := j.dst.row(ctx, `SELECT max(pid), coalesce(greatest(`+literal(now)+`::pg_lsn, max(at)::pg_lsn) - max(at)::pg_lsn, -1)::bigint,
		  bool_or(at::pg_lsn >= `+literal(wanted)+`), `+failures+`, max(waits),
		  (SELECT count(*) FROM pg_subscription_rel WHERE srsubstate <> 'r')
		FROM (SELECT pid, `+applied+`::text AS at, (SELECT CASE WHEN wait_event = 'SyncRep' THEN 'a synchronous standby'
		  WHEN wait_event_type = 'Lock' THEN 'a lock' END FROM pg_stat_activity a WHERE a.pid = w.pid) AS waits`+j.worker()+`) AS w`)
	if err != nil {
		return l, err
	}
	return look{applier: r[0], behind: number(r[1]), reached: r[2] == "t", errors: number(r[3]), waits: r[4], pending: number(r[5])}, nil
}

func (l look) String() string {
	text := "Replication is " + events.Size(l.behind) + " of WAL behind."
	switch {
	case l.applier == "" || l.behind < 0:
		text = "Replication is not running."
	case l.waits != "":
		text += " It waits for " + l.waits + "."
	}
	if l.pending > 0 {
		text += fmt.Sprintf(" Tables left: %d.", l.pending)
	}
	return text
}

// follow takes up an import that an earlier run has begun, and waits until it has caught up. It fails if replication stalls.
func (j *job) follow(ctx context.Context) error {
	return steps(ctx, j.computeAsOnSource, j.connectCopy, j.watchSource, j.placePassword, j.resume, j.completeFormer, j.catchUp)
}

// catchUp waits until all tables are ready, and all commits until then are applied.
func (j *job) catchUp(ctx context.Context) error {
	var stall stallWatch
	var before look
	var wanted string
	began := time.Now()
	said, watched := began, began
	for {
		now, err := j.mark(ctx) // it also wakes the applier, which hands the tables over
		if err != nil {
			return err
		}
		if wanted == "" || before.pending > 0 {
			wanted = now
		}
		if err := routines.Wait(ctx, min(tick+time.Since(began)/50, time.Second)); err != nil {
			return err
		}
		l, err := j.look(ctx, wanted, now)
		if err != nil {
			return err
		}
		before = l
		if l.reached && l.pending == 0 {
			return nil
		}
		if stall.stalled(l, time.Now()) {
			return j.explainStall(ctx)
		}
		if time.Since(said) >= session.ProgressEvery {
			j.say("%s", l)
			said = time.Now()
		}
		if time.Since(watched) >= time.Minute {
			if err := j.watchSource(ctx); err != nil {
				return err
			}
			watched = time.Now()
		}
	}
}

// watchSource fails if the import can't succeed any more, and warns if it burdens the source.
func (j *job) watchSource(ctx context.Context) error {
	return steps(ctx, j.unpublishKeyless, j.checkSlot, j.compareSource, j.checkLargeObjects)
}

// unpublishKeyless lets the source update a table again whose key was dropped. PostgreSQL lets only a superuser intercept that drop.
func (j *job) unpublishKeyless(ctx context.Context) error {
	rows, err := j.src.rows(ctx, `SELECT `+plainName+`, pubname`+j.publishedKeyless())
	for _, r := range rows {
		drop := withUsersPath("ALTER PUBLICATION " + ident(r[1]) + " DROP TABLE ONLY " + r[0])
		if err := j.src.exec(ctx, "SET LOCAL lock_timeout = '30s';"+drop); err != nil {
			return err
		}
		j.warn("%s has lost its replica identity, which made its UPDATE and DELETE fail on the source. It is no longer replicated.", r[0])
	}
	return err
}

func (j *job) checkSlot(ctx context.Context) error {
	rows, err := j.side.rows(ctx, `SELECT restart_lsn IS NULL OR to_jsonb(s) ->> 'wal_status' = 'lost',
		  (pg_current_wal_lsn() - restart_lsn)::bigint, pg_size_bytes(current_setting('max_wal_size'))
		FROM pg_replication_slots s WHERE slot_name = `+literal(j.slotName()))
	switch {
	case err != nil:
		return err
	case len(rows) == 0 || rows[0][0] == "t":
		return session.Fail("Replication has stalled for good: the source has lost the slot %s, or the WAL for it. "+
			"A failover of the source or its max_slot_wal_keep_size can cause that. So can Patroni, unless its dynamic configuration has\n  %s\n"+
			"Run --abandon, and begin again", j.slotName(), j.ignoreSlots())
	case number(rows[0][1]) > number(rows[0][2]):
		j.warn("The import's slot holds %s of WAL on the source, which is more than its max_wal_size. Watch the source's disk. "+
			"--abandon frees that WAL.", events.Size(number(rows[0][1])))
	}
	return nil
}

func (j *job) checkLargeObjects(ctx context.Context) error {
	count, err := j.src.list(ctx, largeObjects)
	if len(count) > 0 {
		return session.Fail("The source has got large objects (%s), which are not replicated. "+
			"Remove them, or run --abandon and use --dump", strings.Join(count, ""))
	}
	return err
}

var errBehind = errors.New("replication has not applied the source's last commit")

// drainWithin returns a step that waits until all that the source has committed so far is applied.
func (j *job) drainWithin(limit time.Duration) func(context.Context) error {
	return func(ctx context.Context) error {
		lsn, err := j.mark(ctx)
		if err != nil {
			return err
		}
		for began := time.Now(); time.Since(began) < limit; {
			reached, err := j.dst.list(ctx, `SELECT 1`+j.worker()+` AND `+applied+` >= `+literal(lsn))
			if err != nil || len(reached) > 0 {
				return err
			}
			if err := routines.Wait(ctx, min(time.Millisecond+time.Since(began)/4, tick)); err != nil {
				return errors.Join(errBehind, err)
			}
		}
		return errBehind
	}
}

// analyze collects the statistics of tables that have rows, and have none or outdated ones. Autovacuum would take minutes, and
// leaves out partitioned tables. A foreign partition may be out of reach.
func (j *job) analyze(ctx context.Context) error {
	names, err := j.dst.list(ctx, `SELECT `+quotedName+ownRelations+`AND (c.relkind = 'p' AND NOT c.relispartition
		    AND NOT EXISTS (SELECT FROM pg_partition_tree(c.oid) JOIN pg_foreign_table ON ftrelid = relid)
		  OR c.relkind IN ('r', 'm') AND pg_relation_size(c.oid) > 0)
		AND (NOT EXISTS (SELECT FROM pg_statistic WHERE starelid = c.oid)
		  OR c.relkind <> 'p' AND pg_relation_size(c.oid) > 2.0 * c.relpages * current_setting('block_size')::int)`)
	if err != nil || len(names) == 0 {
		return err
	}
	j.say("Running ANALYZE.")
	size := min(len(names)/len(j.workers)+1, 100) // a transaction has room for only so many locks
	return inParallel(ctx, j.workers, slices.Collect(slices.Chunk(names, size)), func(ctx context.Context, w worker, batch []string) error {
		return w.dst.exec(ctx, asApplication()+"ANALYZE "+strings.Join(batch, ", "))
	})
}
