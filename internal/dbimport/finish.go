package dbimport

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/session"
)

// replaced is the name of the empty database that the copy replaces, until it is dropped. A drop would prolong the outage by a
// checkpoint.
const replaced = "regent_import_replaced"

// refreshViews fills the materialized views that are filled on the source, with the settings of the owner's sessions. A view may read
// another through a function, which no catalog shows. So all are emptied first, and one that meets an empty one is tried again.
func (j *job) refreshViews(ctx context.Context) error {
	views, err := j.src.rows(ctx, `SELECT `+quotedName+`, `+plainName+ownRelations+`AND c.relkind = 'm' AND c.relispopulated ORDER BY c.oid`)
	j.proof.views = len(views)
	if len(views) == 0 {
		return err
	}
	settings, err := j.asOwner(ctx)
	if err == nil {
		err = j.connectCopy(ctx) // a new session has the database's settings
	}
	for _, view := range views {
		if err == nil {
			err = j.dst.exec(ctx, "REFRESH MATERIALIZED VIEW "+view[0]+" WITH NO DATA")
		}
	}
	for deferred := 0; len(views) > 0 && err == nil; views = views[1:] {
		j.say("Refreshing %s", views[0][1])
		err = j.dst.exec(ctx, settings+"REFRESH MATERIALIZED VIEW "+views[0][0])
		switch {
		case code(err) == "55000" && deferred < len(views)-1:
			views, deferred, err = append(views, views[0]), deferred+1, nil
		case code(err) != "":
			return fmt.Errorf("refresh %s: %w\nTo move it empty, and to correct it afterwards, refresh it WITH NO DATA on the source. "+
				"From PostgreSQL 17 on, its functions need their own search_path", views[0][1], err)
		default:
			deferred = 0
		}
	}
	return err
}

// checkReplaceable fails if the copy's final name has been taken since the check.
func (j *job) checkReplaceable(ctx context.Context) error {
	has, err := j.content(ctx, j.rec.Into)
	if err == nil && has != "" && has != nothing {
		return session.Fail("The cluster's database %s is not empty: it has %s. Empty it, or rename it", j.rec.Into, has)
	}
	return err
}

// awaitStandby waits until a standby has all WAL, if any streams. In an asynchronous cluster no commit waits for that.
func (j *job) awaitStandby(ctx context.Context) error {
	lsn, err := j.admin.value(ctx, `SELECT pg_current_wal_flush_lsn()`)
	ctx, cancel := context.WithTimeout(ctx, j.Timeout)
	defer cancel()
	for has := ""; err == nil; err = routines.Wait(ctx, tick) {
		has, err = j.admin.value(ctx, `SELECT count(*) = 0 OR bool_or(flush_lsn >= `+literal(lsn)+`) FROM pg_stat_replication
			WHERE application_name = ANY (`+literals(j.memberNames())+`)`)
		if err != nil || has == "t" {
			break
		}
	}
	if err != nil {
		return fmt.Errorf("wait until a standby has the copy: %w", err)
	}
	return nil
}

func (j *job) memberNames() (names []string) {
	for _, m := range j.cluster.All {
		names = append(names, string(m.Name))
	}
	return names
}

// rename gives the copy its name and opens it, in one transaction. That is the cut-over.
func (j *job) rename(ctx context.Context) error {
	// The commit flushes what was written without waiting.
	if err := steps(ctx, j.writeRecord, j.awaitStandby); err != nil {
		return err
	}
	j.dst.close()
	j.closeWorkers()
	into := ident(j.rec.Into)
	statements := j.ownSettings +
		fmt.Sprintf("ALTER DATABASE %s RENAME TO %s; ALTER DATABASE %[2]s CONNECTION LIMIT %d", staging, into, j.rec.Before.Limit)
	taken, err := j.admin.list(ctx, `SELECT `+schedulerIn(j.rec.Into)+` FROM pg_database WHERE datname = `+literal(j.rec.Into))
	switch {
	case err != nil:
		return err
	case len(taken) > 0 && taken[0] == "t": // ALTER DATABASE would need the scheduler gone
		statements = "UPDATE pg_database SET datname = '" + replaced + "' WHERE datname = " + literal(j.rec.Into) + "; " + statements
	case len(taken) > 0:
		statements = "ALTER DATABASE " + into + " RENAME TO " + replaced + "; " + statements
	}
	if err := j.evicting(ctx, statements, staging, j.rec.Into); err != nil {
		return fmt.Errorf("%w: %w", errUnsettled, err)
	}
	j.rec.renamed = true
	return nil
}

// evicting runs statements that need databases for themselves. Such a statement keeps new sessions out, and waits five seconds for the
// others, which are ended meanwhile. They are chosen by OID, and only while the database has its name, so the application's
// first sessions after a rename stay.
func (j *job) evicting(ctx context.Context, statements string, databases ...string) error {
	other, err := j.dialMember(ctx, j.primary, j.adminDatabase())
	if err != nil {
		return err
	}
	defer other.close()
	which, err := other.value(ctx, `SELECT coalesce(array_agg(oid || datname), '{}') FROM pg_database WHERE datname = ANY (`+literals(databases)+`)`)
	if err != nil {
		return err
	}
	ending, stop := context.WithCancel(ctx)
	var ended sync.WaitGroup
	defer ended.Wait()
	defer stop()
	ended.Go(func() {
		end := `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datid || datname = ANY (` + literal(which) + `) AND NOT ` + isScheduler
		for other.exec(ending, end) == nil && routines.Wait(ending, tick) == nil {
		}
	})
	return j.admin.exec(ctx, statements)
}

// conclude follows the cut-over. It can be repeated until it has removed the record.
func (j *job) conclude(ctx context.Context) error {
	if j.proof.took > 0 { // else an earlier run has made the cut-over
		defer func() { j.say("%s", &j.proof) }()
	}
	j.say("Point the application to:\n  %s", j.connectionString(ctx))
	stopped := j.stopJobs(ctx) // its failure must not keep the slot
	tidy, cancel := regardless(ctx)
	defer cancel()
	err := steps(tidy, j.awaitStandby, j.connectCopy, j.dropSubscription, j.cleanSource)
	if err == nil {
		err = steps(ctx, j.removePassword, j.dropReplaced, j.dropState)
	}
	if err != nil {
		j.warn("The cut-over is done, but its clean-up is not. Run the command again with --cut-over, or the source may keep its WAL for ever.")
		return err
	}
	cron := errors.Join(j.reportJobs(ctx, stopped), j.checkScheduler(ctx))
	j.disconnect()
	return errors.Join(j.backUp(ctx), cron)
}

func (j *job) connectionString(ctx context.Context) string {
	var servers []string
	for _, m := range j.cluster.LeaderFirst() {
		servers = append(servers, m.Address())
	}
	owner, _ := j.admin.value(ctx, `SELECT pg_get_userbyid(datdba) FROM pg_database WHERE datname = `+literal(j.rec.Into))
	escape := func(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") }
	return fmt.Sprintf("postgresql://%s@%s/%s?target_session_attrs=read-write", escape(owner), strings.Join(servers, ","), escape(j.rec.Into))
}

func (j *job) dropReplaced(ctx context.Context) error {
	switch has, err := j.content(ctx, replaced); {
	case err != nil || has == "":
		return err
	case has != nothing:
		j.warn("The former database %s has got %s at the last moment. It is kept as %s.", j.rec.Into, has, replaced)
		return nil
	}
	if err := j.moveScheduler(ctx); err != nil {
		return err
	}
	return j.evicting(ctx, "DROP DATABASE "+replaced, replaced)
}

func (j *job) dropState(ctx context.Context) error {
	comment, err := j.side.value(ctx, `SELECT shobj_description(`+j.from.oid+`, 'pg_database')`)
	if err != nil {
		return err
	}
	return j.replaceState(ctx, comment)
}

func (j *job) replaceState(ctx context.Context, comment string) error {
	return steps(ctx, j.forOwnRoles(keepRole),
		j.dst.step("DROP SCHEMA IF EXISTS "+staging+" CASCADE; COMMENT ON DATABASE "+ident(j.rec.Into)+" IS "+literal(comment)))
}

// backUp runs `regent backup`, which works only on the primary's host.
func (j *job) backUp(ctx context.Context) error {
	c := j.session.Config
	switch {
	case c.Regent.Backup.Command == "":
		j.say("The import is complete. Make a backup now: this member has no regent.backup.command.")
		return nil
	case c.Name != j.primary.Name:
		j.say("The import is complete. Make a backup now: run `regent backup` on %s.", j.primary.Name)
		return nil
	}
	j.say("The import is complete. Making a backup.")
	file, err := j.app.ConfigFile()
	self, unknown := os.Executable()
	if err = errors.Join(err, unknown); err == nil {
		cmd := exec.CommandContext(ctx, self, "backup")
		if file != "" {
			cmd.Args = append(cmd.Args, file)
		}
		cmd.Env, cmd.Stdout, cmd.Stderr = j.environ(), j.app.Env.Out, j.app.Env.Err
		cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
		err = cmd.Run()
	}
	if err != nil {
		return session.Fail("The database is imported and open, but its backup has failed (%v). Run `regent backup`", err)
	}
	return nil
}
