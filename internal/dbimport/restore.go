package dbimport

import (
	"context"
	"errors"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/internal/base/pgclient"
	"github.com/pgregent/regent/internal/client/session"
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
	if err := j.createRoles(ctx, p); err != nil {
		return err
	}
	err := j.admin.exec(ctx, `CREATE DATABASE `+staging+` TEMPLATE template0 CONNECTION LIMIT 0 OWNER `+ident(p.owner)+` `+
		p.locale.forDatabase(j.admin.major()))
	if err != nil {
		return err
	}
	j.rec = &record{Source: j.from.id, Address: j.from.address(), Slot: j.slotName(), Into: p.into, Owner: j.Owner}
	return steps(ctx, j.writeRecord, j.computeAsOnSource, j.connectCopy, j.createCron)
}

// copySchema dumps the schema, and restores what the rows need. Keys, indexes and triggers are left to buildIndexes.
func (j *job) copySchema(ctx context.Context) (err error) {
	j.say("Copying the schema.")
	if err := j.noteSourcesSchema(ctx); err != nil {
		return err
	}
	// The file has no name, because user mappings have passwords.
	if j.schema, err = os.CreateTemp("", "regent-import-"); err != nil {
		return err
	}
	dump, err := j.pgDump(ctx, "--schema-only")
	if err = errors.Join(os.Remove(j.schema.Name()), err); err != nil {
		return err
	}
	dump.Stdout = j.schema
	if err := runTools(dump); err != nil {
		return err
	}
	if err := j.restoreSchema(ctx, "--section=pre-data"); err != nil {
		return err
	}
	// The functions of an index run as the table's owner.
	return together(ctx, j.copyRights, j.connectWorkers)
}

func (j *job) buildIndexes(ctx context.Context) error {
	j.say("Building the keys and indexes.")
	err := j.restoreSchema(ctx, "--section=post-data", "--jobs="+strconv.Itoa(jobs()))
	if err != nil && strings.Contains(err.Error(), " does not exist") {
		return session.Fail("%v\n%s", err, needsPath)
	}
	return err
}

func (j *job) restoreSchema(ctx context.Context, args ...string) error {
	restore, err := j.pgRestore(ctx, args...)
	if err != nil {
		return err
	}
	restore.Args, restore.ExtraFiles = append(restore.Args, "/dev/fd/3"), []*os.File{j.schema}
	return runTools(restore)
}

// pipeLargeObjects copies them with pg_dump, which needs a source that takes logins.
func (j *job) pipeLargeObjects(ctx context.Context) error {
	j.say("Copying the large objects.")
	dump, err := j.pgDump(ctx, "--data-only", "--blobs", "--exclude-schema=*")
	if err != nil {
		return err
	}
	restore, err := j.pgRestore(ctx)
	if err != nil {
		return err
	}
	if restore.Stdin, err = dump.StdoutPipe(); err != nil {
		return err
	}
	return runTools(dump, restore)
}

func (j *job) pgDump(ctx context.Context, args ...string) (*exec.Cmd, error) {
	return j.tool(ctx, "pg_dump", j.from.login(nil), append(args, "--format=custom", "--compress=0", "--no-privileges", "--no-publications",
		"--no-subscriptions", "--lock-wait-timeout=60000")...)
}

// pgRestore runs as the superuser, who alone may create most extensions. The next commit of the command's own waits for the standbys.
func (j *job) pgRestore(ctx context.Context, args ...string) (*exec.Cmd, error) {
	login := j.login(j.primary, staging)
	login["options"], login["tcp_user_timeout"] = "-c synchronous_commit=off", strconv.Itoa(int(deadAfter.Milliseconds()))
	return j.tool(ctx, "pg_restore", login, append(args, "--exit-on-error", "--no-tablespaces", "--no-owner")...)
}

// runTools runs one command, or several that are connected by pipes.
func runTools(cmds ...*exec.Cmd) (err error) {
	said := make([]strings.Builder, len(cmds))
	for i, cmd := range cmds {
		cmd.Stderr = &said[i]
		err = errors.Join(err, cmd.Start())
		if pipe, ok := cmd.Stdin.(*os.File); ok {
			pipe.Close() // or its writer would not notice that this command has ended
		}
	}
	var text string
	for i, cmd := range cmds {
		err = errors.Join(err, cmd.Wait())
		text += said[i].String()
	}
	if err != nil {
		return session.Fail("The dump or its restore has failed (%s):\n%.4000s", strings.ReplaceAll(err.Error(), "\n", ", "),
			session.Printable(strings.TrimSpace(text)))
	}
	return nil
}
