package dbimport

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/internal/base/pgclient"
	"github.com/pgregent/regent/internal/ctl/session"
	agents "github.com/pgregent/regent/internal/cutover"
)

// environ is the environment without libpq's variables, which are meant for the source.
func (j *job) environ() []string {
	return slices.DeleteFunc(slices.Clone(j.app.Env.Environ), func(v string) bool {
		return strings.HasPrefix(v, "PG") && !strings.HasPrefix(v, "PGBACKREST") && !strings.HasPrefix(v, "PGPASSFILE=")
	})
}

// tool returns a command of PostgreSQL's that logs in by the parameters, if there are any. Passwords stay off its command line.
func (j *job) tool(ctx context.Context, name string, login pgclient.Params, args ...string) (*exec.Cmd, error) {
	c, _ := agents.WithPrograms(ctx, j.session.Config) // on an error the file's binaries are used, and the check compares their version
	path, err := j.app.FindClient(name, c.Postgres.BinDir)
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Env = append(j.environ(), "LANGUAGE=", "LC_ALL=C")
	if login != nil {
		p := maps.Clone(login.Lenient())
		cmd.Env = append(cmd.Env, "PGPASSWORD="+p["password"])
		delete(p, "password")
		delete(p, "sslpassword")
		p["application_name"], p["keepalives_idle"], p["keepalives_interval"], p["keepalives_count"] = applicationName, "15", "5", "3"
		p["connect_timeout"] = strconv.Itoa(int(connectWithin.Seconds()))
		cmd.Args = append(cmd.Args, "--no-password", "--dbname", conninfo(p))
	}
	return cmd, nil
}

// createCopy makes the database, and records the import. A run that is killed in between leaves an empty database.
func (j *job) createCopy(ctx context.Context) error {
	p := j.plan
	err := j.admin.exec(ctx, `CREATE DATABASE `+staging+` TEMPLATE template0 CONNECTION LIMIT 0 OWNER `+ident(p.owner)+` `+
		p.locale.forDatabase(j.admin.major()))
	if err != nil {
		return err
	}
	j.rec = &record{Source: j.from.id, Address: j.from.address(), Slot: j.slotName(), Into: p.into, Owner: j.owner}
	return steps(ctx, j.writeRecord, j.connectCopy)
}

// restore pipes pg_dump into pg_restore. That runs as the superuser, who alone may create most extensions and fill their tables.
func (j *job) restore(ctx context.Context, dumpArgs ...string) error {
	restoreArgs := []string{"--exit-on-error", "--verbose", "--no-tablespaces"}
	if j.owner != "" {
		restoreArgs = append(restoreArgs, "--no-owner", "--no-privileges")
	}
	dump, err := j.tool(ctx, "pg_dump", j.from.login(nil),
		append(dumpArgs, "--format=custom", "--compress=0", "--no-publications", "--no-subscriptions", "--lock-wait-timeout=60000")...)
	if err != nil {
		return err
	}
	login := j.login(j.primary, staging)
	zone, err := j.src.value(ctx, `SELECT replace(reset_val, ' ', '\ ') FROM pg_settings WHERE name = 'TimeZone'`)
	if err != nil {
		return err
	}
	// The next commit of the command's own waits for the standbys. The time zone is for materialized views.
	login["options"], login["tcp_user_timeout"] = "-c synchronous_commit=off -c TimeZone="+zone, strconv.Itoa(int(deadAfter.Milliseconds()))
	restore, err := j.tool(ctx, "pg_restore", login, restoreArgs...)
	if err != nil {
		return err
	}
	if err := j.pipe(dump, restore); err != nil {
		return err
	}
	if j.owner == "" {
		return nil
	}
	return j.giveToOwner(ctx)
}

func (j *job) pipe(dump, restore *exec.Cmd) error {
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	var dumpSaid strings.Builder
	dump.Stdout, dump.Stderr, restore.Stdin = w, &dumpSaid, r
	messages, err := restore.StderrPipe()
	if err == nil {
		err = restore.Start()
	}
	r.Close()
	if err != nil {
		w.Close()
		return err
	}
	dumpErr := dump.Start()
	w.Close()
	restoreSaid := j.relay(bufio.NewReader(messages))
	restoreErr := restore.Wait()
	if dumpErr == nil {
		dumpErr = dump.Wait()
	}
	if err := errors.Join(dumpErr, restoreErr); err != nil {
		return session.Fail("The dump or its restore has failed (%s):\n%s", strings.ReplaceAll(err.Error(), "\n", ", "),
			session.Printable(strings.TrimSpace(dumpSaid.String()+restoreSaid)))
	}
	return nil
}

// relay prints pg_restore's progress by table, and returns its messages from the first error on.
func (j *job) relay(r *bufio.Reader) (failure string) {
	for {
		line, err := r.ReadString('\n')
		if name, ok := strings.CutPrefix(line, "pg_restore: processing data for table "); ok {
			j.say("Copying %s", strings.Trim(name, "\"\n"))
		} else if (failure != "" || strings.HasPrefix(line, "pg_restore: error")) && len(failure) < 4000 {
			failure += line
		}
		if err != nil {
			return failure
		}
	}
}

// ownedObjects lists what a dump gives an owner, other than what only a superuser may own. A table takes its indexes, its row type
// and its columns' sequences along.
const ownedObjects = `SELECT tableoid, oid FROM pg_namespace WHERE nspname !~ '^pg_' AND nspname <> 'information_schema'
	UNION ALL SELECT 'pg_largeobject'::regclass, oid FROM pg_largeobject_metadata
	UNION ALL SELECT tableoid, oid FROM pg_foreign_server
	UNION ALL SELECT classid, objid FROM pg_depend d WHERE refclassid = 'pg_namespace'::regclass AND objid >= 16384
	  AND classid::regclass::text NOT IN ('pg_extension', 'pg_default_acl', 'pg_ts_parser', 'pg_ts_template')
	  AND NOT EXISTS (SELECT FROM pg_depend o WHERE o.classid = d.classid AND o.objid = d.objid
	    AND o.deptype = 'a' AND o.objid IN (SELECT seqrelid FROM pg_sequence))
	  AND NOT EXISTS (SELECT FROM pg_type WHERE d.classid = tableoid AND oid = d.objid AND typtype = 'm')`

// giveToOwner carries out --owner. Extensions stay the superuser's.
func (j *job) giveToOwner(ctx context.Context) error {
	statements, err := j.dst.list(ctx, `SELECT 'ALTER ' || replace(replace(type, 'statistics object', 'statistics'), 'composite ', '')
		|| ' ' || identity FROM (`+ownedObjects+`) AS o (catalog, id), pg_identify_object(catalog, id, 0)
		WHERE NOT EXISTS (SELECT FROM pg_depend WHERE classid = catalog AND objid = id AND deptype = 'e')
		UNION ALL SELECT 'ALTER TYPE ' || oid::regtype FROM pg_type WHERE typtype = 'm' AND oid >= 16384
		  AND current_setting('server_version_num')::int < 170000
		  AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = pg_type.tableoid AND objid = oid AND deptype = 'e')`)
	if err != nil {
		return err
	}
	to := " OWNER TO " + ident(j.owner) + ";"
	for batch := range slices.Chunk(statements, 200) { // a transaction has room for only so many locks
		if err := j.dst.exec(ctx, strings.Join(batch, to)+to); err != nil {
			return fmt.Errorf("change the owner: %w", err)
		}
	}
	return nil
}
