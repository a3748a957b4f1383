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
	"github.com/pgregent/regent/internal/ctl/session"
)

// plan is what the check has found out for the copy.
type plan struct {
	into, owner string
	locale      locale
	bytes       int64
	// replaces is set if an empty database has the name.
	replaces bool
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
	p := &plan{into: cmp.Or(j.into, j.from.database())}
	checks := []func(context.Context, *plan) error{
		j.checkMinorVersion, j.checkName, j.checkRoom, j.checkSource, j.checkRoles, j.checkLocale, j.checkMembers,
	}
	if !j.dump {
		checks = append(checks, j.checkReplication)
	}
	if theirs, ours := j.src.major(), j.admin.major(); theirs < 12 || theirs > ours {
		p.refuse("The source runs PostgreSQL %d, and this cluster can import from 12 to %d. Upgrade the older one first.", theirs, ours)
		checks = nil
	}
	for _, check := range checks {
		if err := check(ctx, p); err != nil {
			return fmt.Errorf("check: %w", err)
		}
	}
	for _, text := range p.warnings {
		j.say("WARNING: %s", text)
	}
	for _, text := range p.problems {
		j.say("PROBLEM: %s", text)
	}
	if len(p.problems) > 0 {
		return session.Fail("The database can't be imported as it is. Nothing was changed")
	}
	j.say("%s (PostgreSQL %d, %s) can be imported as %s (PostgreSQL %d, %s), owned by %s.", j.from.address(), j.src.major(),
		events.Size(p.bytes), p.into, j.admin.major(), p.locale, p.owner)
	if p.replaces {
		j.say("The cluster's empty database %s is replaced at the end, with its grants and settings, and its sessions are ended.", p.into)
	}
	if j.check {
		return nil
	}
	question := "Create a replication slot and publications on the source, and begin the copy?"
	if j.dump {
		question = "End all sessions of the source database, close it for good, and copy it?"
	}
	j.plan = p
	return j.ask(ctx, question)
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

// usedRoles lists the roles that the dump names. pg_shdepend leaves out the first superuser.
const usedRoles = `SELECT rolname, rolsuper FROM pg_roles WHERE oid IN (SELECT unnest(polroles) FROM pg_policy)
	OR oid IN (SELECT umuser FROM pg_user_mappings) OR %t AND oid IN (
	SELECT refobjid FROM pg_shdepend s, pg_database d WHERE datname = current_database() AND refclassid = 'pg_authid'::regclass
	  AND (dbid = d.oid OR classid = 'pg_database'::regclass AND objid = d.oid)
	  AND classid NOT IN ('pg_extension'::regclass, 'pg_subscription'::regclass, 'pg_publication'::regclass)
	  AND NOT EXISTS (SELECT FROM pg_depend e WHERE e.classid = s.classid AND e.objid = s.objid AND e.deptype = 'e' AND s.deptype = 'o')
	UNION SELECT datdba FROM pg_database WHERE datname = current_database()
	UNION SELECT nspowner FROM pg_namespace WHERE nspname = 'public'
	UNION SELECT c.relowner` + ownRelations + `AND c.relkind NOT IN ('i', 'I', 'c')) ORDER BY 1`

func (j *job) checkRoles(ctx context.Context, p *plan) error {
	ours, err := j.admin.pairs(ctx, `SELECT rolname, rolsuper FROM pg_roles`)
	if err != nil {
		return err
	}
	theirs, err := j.src.rows(ctx, fmt.Sprintf(usedRoles, j.owner == ""))
	if err != nil {
		return err
	}
	var missing, raised []string
	for _, role := range theirs {
		if super, exists := ours[role[0]]; !exists {
			missing = append(missing, role[0])
		} else if super == "t" && role[1] == "f" {
			raised = append(raised, role[0])
		}
	}
	other := " Or give --owner ROLE, which then owns everything, without the source's grants."
	if j.owner != "" {
		other = ""
		if ours[j.owner] == "" {
			missing = append(missing, j.owner)
		}
	}
	if len(missing) > 0 {
		p.refuse("The cluster lacks the roles %s. Create them with `regent query`, with their passwords and memberships.%s",
			strings.Join(missing, ", "), other)
	}
	if len(raised) > 0 {
		p.warn("The role %s is a superuser here, but not on the source. Its views and SECURITY DEFINER functions get those rights.%s",
			some(raised), other)
	}
	p.owner, err = j.src.value(ctx, `SELECT pg_get_userbyid(datdba) FROM pg_database WHERE datname = current_database()`)
	p.owner = cmp.Or(j.owner, p.owner)
	return err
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
	short, err := j.admin.list(ctx, `SELECT name || ' to ' || need FROM pg_settings JOIN (VALUES ('max_logical_replication_workers', 2),
		('max_sync_workers_per_subscription', 1), ('max_worker_processes', 4)) AS n (name, need) USING (name) WHERE setting::int < need`)
	if len(short) > 0 {
		p.refuse("The cluster has too few workers for a subscription. Raise %s, and restart the members.", some(short))
	}
	if err != nil {
		return err
	}
	return j.checkComparable(ctx, p)
}

// checkComparable finds tables whose rows a subscription can't find, because it would have to compare json or point.
func (j *job) checkComparable(ctx context.Context, p *plan) error {
	tables, err := listTables(ctx, j.src, `'', 0`+ownRelations+`AND c.relkind = 'r' AND c.relreplident = 'f'
		AND has_table_privilege(c.oid, 'SELECT') AND NOT row_security_active(c.oid)
		AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary AND indimmediate)`)
	var bad []string
	for _, t := range tables {
		if err := j.src.exec(ctx, "EXPLAIN SELECT DISTINCT *, 1 FROM ONLY "+t.name); code(err) == "42883" {
			bad = append(bad, t.label)
		} else if err != nil {
			return err
		}
	}
	if len(bad) > 0 {
		p.refuse("These tables have REPLICA IDENTITY FULL, and a column without equality, such as json: %s. "+
			"Give them a primary key, or use --dump.", some(bad))
	}
	return err
}
