package dbimport

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pgregent/regent/internal/ctl/session"
)

// A table's copy is known to be complete while the table's stamp stays the same. The stamp has the cluster's timeline, because a
// failover may lose rows. It has the source's file, because ALTER TABLE can rewrite all rows without replicating one, and the entry
// in the publication. When the stamp has changed, the rows are compared, and the new stamp is stored.

// holdWithin limits how long the writers of a table wait for a comparison to begin. It is below the default deadlock_timeout.
const holdWithin = 400 * time.Millisecond

// stamps returns the present stamps of the published tables.
func (j *job) stamps(ctx context.Context) (map[string]string, error) {
	timeline, err := j.dst.value(ctx, `SELECT system_identifier || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) FROM pg_control_system()`)
	if err != nil {
		return nil, err
	}
	return j.src.pairs(ctx, `SELECT `+quotedName+`, concat_ws(' ', `+literal(timeline)+`, c.relfilenode, r.oid, p.xmin)
		FROM pg_publication p JOIN pg_publication_rel r ON prpubid = p.oid JOIN pg_class c ON c.oid = prrelid
		JOIN pg_namespace n ON n.oid = c.relnamespace WHERE pubname = ANY (`+j.publications()+`)`)
}

func (j *job) stampAll(ctx context.Context) error {
	now, err := j.stamps(ctx)
	if err != nil {
		return err
	}
	return j.dst.exec(ctx, `INSERT INTO `+staging+`.stamps SELECT * FROM `+asRows(now))
}

func (j *job) doubtAll(ctx context.Context) error {
	return j.dst.exec(ctx, `UPDATE `+staging+`.stamps SET stamp = 'doubtful'`)
}

// doubtAmbiguous is for tables without a key in which rows can be equal but not the same, as 1.0 and 1.00 are. The subscription
// may then have changed the wrong one.
func (j *job) doubtAmbiguous(ctx context.Context) error {
	return j.dst.exec(ctx, `UPDATE `+staging+`.stamps SET stamp = 'doubtful' WHERE name IN (SELECT `+quotedName+ownRelations+`
		AND c.relreplident = 'f' AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary AND indimmediate)
		AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped AND NOT (
		  atttypid = ANY ('{int2,int4,int8,bool,date,timestamp,timestamptz,uuid,bytea}'::regtype[])
		  OR atttypid = 'numeric'::regtype AND atttypmod >= 0
		  OR atttypid = ANY ('{text,varchar}'::regtype[]) AND (SELECT collisdeterministic FROM pg_collation WHERE oid = attcollation))))`)
}

// doubtful returns the new stamps of the tables whose stamp has changed. It fails if a table is no longer published.
func (j *job) doubtful(ctx context.Context) (map[string]string, error) {
	then, err := j.dst.pairs(ctx, `SELECT name, stamp FROM `+staging+`.stamps`)
	if err != nil {
		return nil, err
	}
	now, err := j.stamps(ctx)
	if err != nil {
		return nil, err
	}
	var gone []string
	for name, stamp := range then {
		if now[name] == "" {
			gone = append(gone, name)
		} else if now[name] == stamp {
			delete(now, name)
		}
	}
	slices.Sort(gone)
	if len(gone) > 0 {
		return nil, session.Fail("These tables are no longer replicated: %s. They were created again, or have left the publication. "+
			"Run --abandon, and begin again", session.Printable(some(gone)))
	}
	return now, nil
}

func (j *job) checkPublished(ctx context.Context) error {
	_, err := j.doubtful(ctx)
	return err
}

// verify compares the doubtful tables. While the source is open, it leaves out a table whose writers give it no chance.
func (j *job) verify(ctx context.Context, closed bool) error {
	stamps, err := j.doubtful(ctx)
	if err != nil || len(stamps) == 0 {
		return err
	}
	j.say("Comparing the rows of %d tables, because replication may have missed changes to them.", len(stamps))
	tables, err := j.sourceTables(ctx)
	if err != nil {
		return err
	}
	for _, t := range tables {
		if stamps[t.name] == "" {
			continue
		}
		if t.bytes > smallTable {
			j.say("Comparing %s", t.label)
		}
		err := errNoMoment
		for try := 0; try < 5 && errors.Is(err, errNoMoment); try++ {
			err = j.compareRows(ctx, t)
			if err := errors.Join(j.src.exec(ctx, "ROLLBACK"), j.dst.exec(ctx, "ROLLBACK")); err != nil {
				return err
			}
			if errors.Is(err, errNoMoment) && session.Wait(ctx, holdWithin) != nil {
				return ctx.Err()
			}
		}
		if errors.Is(err, errNoMoment) && !closed {
			j.warn("%s is too busy to be compared now. The cut-over will compare it while the source is closed.", t.label)
			continue
		}
		if err == nil {
			err = j.dst.exec(ctx, `UPDATE `+staging+`.stamps SET stamp = `+literal(stamps[t.name])+` WHERE name = `+literal(t.name))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

var errNoMoment = errors.New("a table stays locked, or replication lags")

// compareRows compares a table on both sides at the same commit. For that it holds up the table's writers until the copy has
// caught up, but not while it reads. The caller ends both transactions.
func (j *job) compareRows(ctx context.Context, t table) error {
	const begin = "BEGIN ISOLATION LEVEL REPEATABLE READ; SET LOCAL lock_timeout = '400ms'; LOCK ONLY "
	// The first lock stays, because TRUNCATE ignores snapshots. The first SELECT takes the snapshot.
	err := j.src.exec(ctx, begin+t.name+" IN ACCESS SHARE MODE; SAVEPOINT writers; LOCK ONLY "+t.name+" IN SHARE MODE; SELECT")
	if err == nil {
		err = j.drain(ctx, holdWithin)
	}
	if err == nil {
		err = j.dst.exec(ctx, begin+t.name+" IN ACCESS SHARE MODE; SELECT")
	}
	if code(err) == "55P03" || code(err) == "40P01" || errors.Is(err, errBehind) {
		return errNoMoment
	} else if err != nil {
		return err
	}
	sum := `SELECT count(*), sum(hashtextextended(ROW(` + t.columns + `)::text COLLATE "C", 0)) FROM ONLY ` + t.name
	theirs, err := j.src.row(ctx, "ROLLBACK TO writers; "+sum)
	if err != nil {
		return err
	}
	ours, err := j.dst.row(ctx, sum)
	if err == nil && !slices.Equal(theirs, ours) {
		return session.Fail("The copy of %s differs from the source (%s rows here, %s there). A failover has lost rows, ALTER TABLE "+
			"has rewritten them, the copy was changed, or the table needs a key. The source is complete. Run --abandon, and begin again",
			session.Printable(t.label), ours[0], theirs[0])
	}
	return err
}

var errBehind = errors.New("replication has not applied the source's last commit")

// drain waits until all that the source has committed so far is applied.
func (j *job) drain(ctx context.Context, limit time.Duration) error {
	lsn, err := j.mark(ctx)
	if err != nil {
		return err
	}
	for began := time.Now(); time.Since(began) < limit; {
		reached, err := j.dst.list(ctx, `SELECT 1`+j.worker()+` AND `+applied+` >= `+literal(lsn))
		if err != nil || len(reached) > 0 {
			return err
		}
		if err := session.Wait(ctx, min(time.Millisecond+time.Since(began)/4, tick)); err != nil {
			return errors.Join(errBehind, err)
		}
	}
	return errBehind
}
