package dbimport

import (
	"context"
	"fmt"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/session"
)

// The source is closed by CONNECTION LIMIT 0, which an owner may set, and which keeps out that owner too. It doesn't bind
// superusers and background workers. default_transaction_read_only stops those, unless they override it. So the cut-over also
// looks for their sessions, and for their writes.

// access is what closing the source changes.
type access struct {
	Limit int64 `json:"limit"`
	// ReadOnly is the database's own default_transaction_read_only, or empty.
	ReadOnly string `json:"read_only,omitempty"`
}

// statements give a database that access.
func (a access) statements(database string) string {
	alter := "ALTER DATABASE " + ident(database)
	readOnly := " RESET default_transaction_read_only"
	if a.ReadOnly != "" {
		readOnly = " SET default_transaction_read_only = " + literal(a.ReadOnly)
	}
	return fmt.Sprintf("%s CONNECTION LIMIT %d; %s%s;", alter, a.Limit, alter, readOnly)
}

// others selects the sessions a of the source database, but not the command's own, autovacuum, pg_cron's scheduler and those that
// read a slot.
func (j *job) others() string {
	own := "0"
	for _, w := range append([]worker{{src: j.src}}, j.workers...) {
		if w.src != nil && !w.src.pg.IsClosed() {
			own += fmt.Sprint(", ", w.src.pg.PID())
		}
	}
	return ` FROM pg_stat_activity a WHERE datid = ` + j.from.oid + ` AND usesysid IS NOT NULL AND pid NOT IN (` + own + `)
		AND NOT (` + isScheduler + ` AND usesysid = 10) AND NOT EXISTS (SELECT FROM pg_replication_slots WHERE active_pid = pid)`
}

const (
	describeSession = `SELECT format('%s (PID %s)', usename, pid)`
	// mayEnd is true for a session a that the user may end.
	mayEnd = `(current_setting('is_superuser')::bool OR NOT (SELECT rolsuper FROM pg_roles WHERE oid = usesysid)
		AND (pg_has_role(usesysid, 'USAGE') OR pg_has_role('pg_signal_backend', 'USAGE')))`
)

// checkClosable fails if closing the source would not keep all writers out.
func (j *job) checkClosable(ctx context.Context) error {
	stay, err := j.side.list(ctx, describeSession+j.others()+` AND NOT `+mayEnd)
	if err != nil {
		return err
	}
	if len(stay) > 0 {
		return session.Fail("The user can't end these sessions of the source: %s. Stop their applications. "+
			"Or, if they are no superusers, grant pg_signal_backend to the user", session.Printable(some(stay)))
	}
	return j.checkPrepared(ctx)
}

func (j *job) checkPrepared(ctx context.Context) error {
	prepared, err := j.side.list(ctx, `SELECT gid FROM pg_prepared_xacts WHERE database = `+literal(j.from.database()))
	if len(prepared) > 0 {
		return session.Fail("The source has prepared transactions, which could commit later: %s. Commit them or roll them back",
			session.Printable(some(prepared)))
	}
	return err
}

func (j *job) readAccess(ctx context.Context) (access, error) {
	now, err := j.side.row(ctx, `SELECT datconnlimit, (SELECT split_part(s, '=', 2) FROM pg_db_role_setting, unnest(setconfig) AS s
		  WHERE setdatabase = d.oid AND setrole = 0 AND starts_with(s, 'default_transaction_read_only='))
		FROM pg_database d WHERE oid = `+j.from.oid)
	if err != nil {
		return access{}, err
	}
	return access{Limit: number(now[0]), ReadOnly: now[1]}, nil
}

// noteAccess records how to open the source again. The standbys get that before the source is closed.
func (j *job) noteAccess(ctx context.Context) error {
	before, err := j.readAccess(ctx)
	if err != nil {
		return err
	}
	j.rec.Before = &before
	if err := steps(ctx, j.writeRecord, j.awaitStandby); err != nil {
		return err
	}
	j.say("Closing the source. If this command is killed, run it again. To open the source by hand, run this in its database %s:\n  %s",
		j.from.sideDatabase, j.rec.Before.statements(j.from.database()))
	return nil
}

// shut closes the source, and ends its sessions.
func (j *job) shut(ctx context.Context) error {
	if err := j.side.exec(ctx, access{ReadOnly: "on"}.statements(j.from.database())); err != nil {
		return err
	}
	for began := time.Now(); ; {
		left, err := j.side.list(ctx, describeSession+`, CASE WHEN `+mayEnd+` THEN pg_terminate_backend(pid) END`+j.others())
		switch {
		case err != nil:
			return err
		case len(left) == 0:
			return j.checkPrepared(ctx)
		case time.Since(began) > 5*time.Second:
			return stillConnected(left)
		}
		if err := routines.Wait(ctx, tick); err != nil {
			return err
		}
	}
}

// checkAlone fails if somebody has got into the closed source.
func (j *job) checkAlone(ctx context.Context) error {
	left, err := j.side.list(ctx, describeSession+j.others())
	if err != nil {
		return err
	}
	if len(left) > 0 {
		return stillConnected(left)
	}
	return j.checkPrepared(ctx)
}

const superusersGetIn = "A connection limit doesn't keep superusers out, so stop their applications"

func stillConnected(sessions []string) error {
	return session.Fail("The closed source still has sessions: %s. %s", session.Printable(some(sessions)), superusersGetIn)
}

// reopen undoes shut. It needs no primary, and outlasts a restart of the source. Until the record is written, each run repeats it.
func (j *job) reopen(ctx context.Context) error {
	// An ALTER DATABASE of an interrupted session may still be under way, and must not come last.
	former := fmt.Sprintf("pid = %d AND pid <> pg_backend_pid() AND application_name = '%s'", j.side.pg.PID(), applicationName)
	endFormer := func(ctx context.Context) error { return j.endSessions(ctx, former) }
	for began := time.Now(); ; {
		j.side.close()
		err := steps(ctx, j.dialSide, endFormer, j.restoreAccess)
		if err == nil {
			break
		}
		if time.Since(began) > tidyWithin/2 || routines.Wait(ctx, time.Second) != nil {
			return session.Fail("THE SOURCE MAY STILL BE CLOSED: %v\nRun this command again, or run this in the source's database %s:\n  %s",
				err, j.from.sideDatabase, j.rec.Before.statements(j.from.database()))
		}
	}
	j.say("The source is open again.")
	j.rec.Before = nil
	return nil
}

// restoreAccess also ends the sessions that have logged in to the read-only source, because they would stay read-only. The limit
// is 0 until that is done, which tells a repeat, also one by another run, that it is not.
func (j *job) restoreAccess(ctx context.Context) error {
	before := *j.rec.Before
	was, err := j.readAccess(ctx)
	if err == nil && was != before && (was.ReadOnly != before.ReadOnly || was.Limit == 0) {
		if err = j.side.exec(ctx, access{ReadOnly: before.ReadOnly}.statements(j.from.database())); err == nil {
			err = j.endReadOnly(ctx)
		}
	}
	if err != nil {
		return err
	}
	return j.side.exec(ctx, before.statements(j.from.database()))
}

func (j *job) endReadOnly(ctx context.Context) error {
	// The pause is for a login that is under way.
	stay, err := j.side.list(ctx, `DO 'BEGIN PERFORM pg_sleep(0.1); END';`+describeSession+j.others()+`
		AND coalesce(backend_start < now(), true) AND CASE WHEN `+mayEnd+` THEN pg_terminate_backend(pid) IS NULL ELSE true END`)
	if len(stay) > 0 {
		j.warn("These sessions of the source may stay read-only until they log in again: %s", some(stay))
	}
	return err
}

// endSessions ends sessions of the source's server that match a condition, and waits until they are gone.
func (j *job) endSessions(ctx context.Context, condition string) error {
	for {
		left, err := j.side.list(ctx, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE `+condition)
		if err != nil || len(left) == 0 {
			return err
		}
		if err := routines.Wait(ctx, tick); err != nil {
			return err
		}
	}
}
