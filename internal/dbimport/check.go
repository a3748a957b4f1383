package dbimport

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/client/session"
)

// plan is what the check has found out for the copy.
type plan struct {
	into, owner string
	locale      locale
	bytes       int64
	// replaces is set if an empty database has the name.
	replaces bool
	// otherUsers are the roles that log in to the database, other than the import's user.
	otherUsers []string
	// roleScript creates newRoles.
	newRoles   []string
	roleScript string
	// problems prevent the import, and warnings don't. Each says what to do.
	problems, warnings []string
}

func (p *plan) refuse(format string, args ...any) {
	p.problems = append(p.problems, fmt.Sprintf(format, args...))
}

func (p *plan) warn(format string, args ...any) {
	p.warnings = append(p.warnings, fmt.Sprintf(format, args...))
}

// checkAndAsk prints the findings, and sets the plan if the import is to begin.
func (j *job) checkAndAsk(ctx context.Context) error {
	p := &plan{into: cmp.Or(j.Into, j.from.database())}
	checks := []func(context.Context, *plan) error{
		j.checkMinorVersion, j.checkName, j.checkRoom, j.checkSource, j.checkOwner, j.checkRoles, j.checkSettings, j.checkCustomSettings,
		j.checkCron, j.checkLocale, j.checkMembers, j.checkTables,
	}
	if !j.Dump {
		checks = append(checks, j.checkReplication)
	}
	if theirs, ours := j.src.major(), j.admin.major(); theirs < 12 || theirs > ours {
		p.refuse("The source runs PostgreSQL %d, and this cluster can import from 12 to %d. Upgrade the older one first.", theirs, ours)
		checks = nil
	}
	if err := j.runChecks(ctx, p, checks...); err != nil {
		return fmt.Errorf("%w. Nothing was changed", err)
	}
	j.say("%s (PostgreSQL %d, %s) can be imported as %s (PostgreSQL %d, %s), owned by %s.", j.from.address(), j.src.major(),
		events.Size(p.bytes), p.into, j.admin.major(), p.locale, p.owner)
	if p.replaces {
		j.say("The cluster's empty database %s is replaced at the end, with its grants and settings, and its sessions are ended.", p.into)
	}
	if len(p.newRoles) > 0 {
		j.say("These roles, which can't log in, are created: %s.", strings.Join(p.newRoles, ", "))
	}
	if j.Check {
		return nil
	}
	question := "Create a replication slot and publications on the source, and begin the copy?"
	if j.Dump {
		question = "End all sessions of the source database, close it for good, and copy it?"
	}
	j.plan = p
	return j.ask(ctx, question)
}

// runChecks prints the findings, and fails if there is a problem. That also explains the error of a later check.
func (j *job) runChecks(ctx context.Context, p *plan, checks ...func(context.Context, *plan) error) (err error) {
	for _, check := range checks {
		if err = check(ctx, p); err != nil {
			break
		}
	}
	for _, text := range p.warnings {
		j.say("WARNING: %s", text)
	}
	for _, text := range p.problems {
		j.say("PROBLEM: %s", text)
	}
	if len(p.problems) > 0 {
		return session.Fail("The database can't be imported as it is")
	}
	return err
}

// checkRightsAgain is for the cut-over, because roles and jobs may have changed on either side.
func (j *job) checkRightsAgain(ctx context.Context) error {
	p := &plan{into: j.rec.Into}
	if err := j.runChecks(ctx, p, j.checkOwner, j.checkRoles, j.checkCron); err != nil {
		return err
	}
	return j.createRoles(ctx, p)
}

// checkMinorVersion finds a cluster whose minor release is too old for the source's. 17.12 gives each new column the option
// pg_attver, which 18.6 rejects in a dump.
func (j *job) checkMinorVersion(ctx context.Context, p *plan) error {
	const marked = `SELECT 1 FROM pg_attribute WHERE attoptions::text ~ 'pg_attver=' AND attrelid `
	theirs, err := j.src.list(ctx, marked+`IN (SELECT c.oid`+ownRelations+`AND c.relkind <> 'c') LIMIT 1`)
	if err != nil || len(theirs) == 0 {
		return err
	}
	ours, err := j.admin.list(ctx, `BEGIN; CREATE TEMP TABLE probe (n int); `+marked+`= 'pg_temp.probe'::regclass; ROLLBACK`)
	if err == nil && len(ours) == 0 {
		p.refuse("The source's columns have the option pg_attver, which the cluster's PostgreSQL lacks. Install its latest minor release.")
	}
	return err
}

func (j *job) checkName(ctx context.Context, p *plan) error {
	if slices.Contains([]string{j.adminDatabase(), "postgres", "template0", "template1", staging, replaced}, p.into) || len(p.into) > 63 {
		p.refuse("The new database can't be called %s. Choose a name with --into.", p.into)
		return nil
	}
	has, err := j.content(ctx, p.into)
	if err != nil {
		return err
	}
	p.replaces = has == nothing
	if has != "" && has != nothing {
		p.refuse("The cluster's database %s is not empty: it has %s. Empty it, or choose another name with --into.", p.into, has)
	}
	for _, name := range []string{staging, replaced} {
		if has, err = j.content(ctx, name); err != nil {
			return err
		}
		if has != "" && (name == replaced || has != nothing && j.rec == nil) {
			p.refuse("The import needs the name of the cluster's database %s. Rename or drop that.", name)
		}
	}
	for _, tool := range []string{"pg_dump", "pg_restore"} {
		cmd, err := j.tool(ctx, tool, nil, "--version")
		if err != nil {
			p.refuse("%v.", err)
		} else if out, err := cmd.Output(); err != nil || !strings.Contains(string(out), fmt.Sprint(") ", j.admin.major())) {
			p.refuse("%s is not of PostgreSQL %d. Install that version's client package, or put it first in the PATH.", cmd.Path, j.admin.major())
		}
	}
	return nil
}

func (j *job) checkRoom(ctx context.Context, p *plan) error {
	size, err := j.src.value(ctx, `SELECT pg_database_size(current_database())`)
	if err != nil {
		return err
	}
	p.bytes = number(size)
	var fs unix.Statfs_t
	dir := j.session.Config.Postgres.DataDir
	if err := unix.Statfs(dir, &fs); err != nil {
		return &os.PathError{Op: "read the free space of", Path: dir, Err: err}
	}
	p.compareRoom(dir, int64(fs.Bavail)*int64(fs.Bsize))
	return nil
}

func (p *plan) compareRoom(dir string, free int64) {
	text := fmt.Sprintf("The database has %s, and %s has %s free.", events.Size(p.bytes), dir, events.Size(free))
	if free < p.bytes {
		p.refuse("%s Enlarge that volume on all members.", text)
	} else if free < 2*p.bytes {
		p.warn("%s The copy writes as much WAL again, so watch the members' disks and the WAL archive.", text)
	}
}

// checkMembers asks each member, because one that lacks an extension or a locale fails only after a failover.
func (j *job) checkMembers(ctx context.Context, p *plan) error {
	extensions, err := j.src.list(ctx, `SELECT extname FROM pg_extension`)
	if err != nil {
		return err
	}
	for _, m := range j.cluster.All {
		c, err := j.dialMember(ctx, m, j.adminDatabase())
		if err != nil {
			p.warn("%s can't be asked for its extensions and locales. Make sure that it has those of the primary: %v", m.Name, err)
			continue
		}
		missing, err := c.list(ctx, `SELECT unnest(`+literals(extensions)+`) EXCEPT SELECT name FROM pg_available_extensions ORDER BY 1`)
		if len(missing) > 0 {
			p.refuse("%s lacks the extensions %s. Install their packages on all members, or drop them on the source.", m.Name, some(missing))
		}
		if err == nil {
			err = p.checkLocaleOn(ctx, c)
		}
		c.close()
		if err != nil {
			return err
		}
	}
	return nil
}

// checkReplication checks what only logical replication needs.
func (j *job) checkReplication(ctx context.Context, p *plan) error {
	if c, err := j.from.replicate(ctx); err != nil {
		p.refuse("The user can't replicate: %v. Run ALTER ROLE %[2]s REPLICATION on the source, or on RDS GRANT rds_replication TO %[2]s. "+
			"Or use --dump.", err, ident(j.from.params["user"]))
	} else {
		c.close()
	}
	short, err := j.admin.list(ctx, `SELECT name || ' to ' || need FROM pg_settings JOIN (VALUES ('max_logical_replication_workers', 1),
		('max_worker_processes', 3)) AS n (name, need) USING (name) WHERE setting::int < need`)
	if len(short) > 0 {
		p.refuse("The cluster has too few workers for a subscription. Raise %s, and restart the members.", some(short))
	}
	if err != nil {
		return err
	}
	managed, err := j.side.list(ctx, `SELECT 1 FROM pg_stat_activity WHERE application_name ~ '^Patroni'`)
	if len(managed) > 0 {
		p.warn("Patroni or Regent runs the source, and drops slots that it doesn't know. Before the copy, add this to its dynamic "+
			"configuration with edit-config:\n  %s", j.ignoreSlots())
	}
	return err
}

func (j *job) ignoreSlots() string { return "ignore_slots: [{name: " + j.slotName() + "}]" }

// checkTables names the tables whose size adds to the outage.
func (j *job) checkTables(ctx context.Context, p *plan) error {
	tables, err := j.sourceTables(ctx)
	tables = where(tables, func(t table) bool { return t.publishable != allChanges && t.bytes > smallTable })
	if len(tables) > 0 && !j.Dump {
		p.warn("These tables have no key, are unlogged or belong to an extension: %s. They are compared while the source is closed, and "+
			"copied again if rows were changed or deleted. Give them a primary key, or allow for that with --timeout.", describe(tables))
	}
	return err
}
