package dbimport

import (
	"context"
	"errors"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/session"
)

// pg_cron's scheduler reads the database that cron.database_name names. So no job runs in the copy before it is renamed.

const (
	hasCron = `EXISTS (SELECT FROM pg_extension WHERE extname = 'pg_cron')`
	// isScheduler is true for that session in pg_stat_activity.
	isScheduler = `application_name = 'pg_cron scheduler'`
)

// ifCron returns the first values of a query that needs the extension, and nothing if the database doesn't have it.
func ifCron(ctx context.Context, c *conn, query string) ([]string, error) {
	if has, err := c.value(ctx, `SELECT `+hasCron); err != nil || has == "f" {
		return nil, err
	}
	return c.list(ctx, query)
}

// ownJob is true for a job that runs in the source database. The others go on running from the source.
func (j *job) ownJob() string {
	return `(database = ` + literal(j.from.database()) + ` AND (nodename ~ '^(localhost$|127\.|::1$|/|$)' OR nodename = ` +
		literal(j.from.params["host"]) + `))`
}

func (j *job) cronUsers(ctx context.Context) ([]string, error) {
	return ifCron(ctx, j.src, who(j.Owner)+` SELECT name FROM who WHERE rolname IN (SELECT username FROM cron.job WHERE `+j.ownJob()+`)`)
}

func (j *job) checkCron(ctx context.Context, p *plan) error {
	found, err := ifCron(ctx, j.src, `SELECT count(*) FILTER (WHERE NOT `+j.ownJob()+`) FROM cron.job WHERE active;
		SELECT count(*) FROM cron.job WHERE active AND `+j.ownJob()+` AND NOT has_table_privilege('cron.job', 'UPDATE')
		  AND username <> current_user;
		SELECT count(*) FROM cron.job WHERE active AND `+j.ownJob())
	if len(found) == 0 {
		return err
	}
	if found[0] != "0" {
		p.warn("Jobs of pg_cron for other databases or hosts (%s) go on running on the source, and are turned off here.", found[0])
	}
	if found[1] != "0" {
		p.refuse("Other roles have jobs in pg_cron (%s), which the user can't turn off, so they would run on both sides. "+
			"Log in as a superuser.", found[1])
	}
	// Without background workers, pg_cron logs in over TCP without a password, and only a run would show whether it gets in.
	ready, err := j.admin.list(ctx, `SELECT 1 FROM pg_settings WHERE name = 'cron.database_name' AND setting = `+literal(p.into)+` AND (`+
		found[2]+` = 0 OR current_setting('cron.use_background_workers', true)::bool)`)
	if err == nil && len(ready) == 0 {
		p.refuse("The source has pg_cron. Add it to the cluster's shared_preload_libraries, set cron.database_name to %s and "+
			"cron.use_background_workers to on, and restart the members.", p.into)
	}
	return err
}

// createCron installs the extension in the copy. Its script accepts only the scheduler's database, and the one of PostgreSQL's
// regression tests. The copy has that name within one transaction, so nobody else sees it.
func (j *job) createCron(ctx context.Context) error {
	if has, err := j.src.value(ctx, `SELECT `+hasCron); err != nil || has == "f" {
		return err
	}
	return j.dst.exec(ctx, `UPDATE pg_database SET datname = 'contrib_regression' WHERE datname = '`+staging+`'; CREATE EXTENSION pg_cron;
		UPDATE pg_database SET datname = '`+staging+`' WHERE datname = 'contrib_regression'`)
}

// adoptJobs points the jobs in the copy to the new database.
func (j *job) adoptJobs(ctx context.Context) error {
	former, err := j.src.value(ctx, `SELECT pg_get_userbyid(datdba) FROM pg_database WHERE datname = current_database()`)
	if err != nil {
		return err
	}
	_, err = ifCron(ctx, j.dst, `UPDATE cron.job SET active = false WHERE NOT `+j.ownJob()+`;
		UPDATE cron.job SET database = `+literal(j.rec.Into)+`, nodename = coalesce(current_setting('cron.host', true), 'localhost'),
		  nodeport = current_setting('port')::int, username = CASE username WHEN `+literal(former)+`
		    THEN (SELECT pg_get_userbyid(datdba)::text FROM pg_database WHERE datname = current_database()) ELSE username END
		WHERE `+j.ownJob())
	return err
}

// stopJobs ends the jobs on the closed source, which doesn't keep background workers out. Without the right to turn its jobs off,
// the user can still remove them.
func (j *job) stopJobs(ctx context.Context) error {
	if j.src == nil {
		return errors.New("only a superuser can log in to the closed source")
	}
	ctx, cancel := regardless(ctx)
	defer cancel()
	active := ` WHERE active AND ` + j.ownJob()
	may, err := ifCron(ctx, j.src, `ROLLBACK; SELECT has_table_privilege('cron.job', 'UPDATE') FROM cron.job`+active)
	switch {
	case len(may) == 0:
		return err
	case may[0] == "t":
		j.say("Turning the jobs of pg_cron off on the source.")
		return j.src.exec(ctx, `UPDATE cron.job SET active = false`+active)
	}
	j.say("Removing the jobs of pg_cron from the source.")
	return j.src.exec(ctx, `SELECT cron.unschedule(jobid) FROM cron.job`+active)
}

// reportJobs explains a failure of stopJobs, which matters only if jobs have moved.
func (j *job) reportJobs(ctx context.Context, cause error) error {
	if cause == nil {
		return nil
	}
	if moved, err := ifCron(ctx, j.dst, `SELECT 1 FROM cron.job WHERE active`); err == nil && len(moved) == 0 {
		return nil
	}
	return session.Fail("The database is imported and open, but THE JOBS OF pg_cron MAY ALSO RUN ON THE SOURCE: %v.\n"+
		"Run this in the source database. Without a superuser, raise its CONNECTION LIMIT for that long:\n"+
		"  BEGIN READ WRITE; SELECT cron.unschedule(jobid) FROM cron.job WHERE active AND %s; COMMIT", cause, j.ownJob())
}

func schedulerIn(database string) string {
	return `EXISTS (SELECT FROM pg_stat_activity WHERE datname = ` + literal(database) + ` AND ` + isScheduler + `)`
}

// moveScheduler gets the scheduler out of the replaced database, which is empty and about to be dropped. After a signal, that of
// pg_cron 1.4 would stay down until PostgreSQL is restarted. After an error it comes back within a second, in the new database.
// So it is shown an extension of its name that lacks the jobs' table, and a change of the catalog makes it look.
func (j *job) moveScheduler(ctx context.Context) error {
	if there, err := j.admin.value(ctx, `SELECT `+schedulerIn(replaced)); there != "t" {
		return err
	}
	c, err := j.dialMember(ctx, j.primary, replaced)
	if err != nil {
		return err
	}
	defer c.close()
	return c.exec(ctx, `UPDATE pg_extension SET extname = 'pg_cron' WHERE extname = 'plpgsql'; CREATE TEMP TABLE t (); DROP TABLE t`)
}

func (j *job) checkScheduler(ctx context.Context) error {
	for began := time.Now(); time.Since(began) < 5*time.Second; {
		down, err := ifCron(ctx, j.dst, `SELECT 1 WHERE NOT `+schedulerIn(j.rec.Into))
		if len(down) == 0 {
			return err
		}
		if err := routines.Wait(ctx, 10*tick); err != nil {
			return err
		}
	}
	return session.Fail("The database is imported and open, but pg_cron's scheduler is down. No job runs until you restart %s", j.primary.Name)
}
