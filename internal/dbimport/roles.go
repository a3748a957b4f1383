package dbimport

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// The import creates the roles that can't log in. It can't read the passwords of the others, and changes no role that exists. For
// those the check prints the statements.

// madeByImport is the comment of such a role until the cut-over.
const madeByImport = "regent import"

// role is one that the database needs, under its name in the cluster.
type role struct {
	name                             string
	super, bypasses, login, inherits bool
	// self is set for the import's user, and likeOwner if it has the rights of the database's owner.
	self, likeOwner bool
}

func readRoles(ctx context.Context, c *conn, owner, condition string) (map[string]role, error) {
	rows, err := c.rows(ctx, who(owner)+` SELECT name, rolsuper, rolbypassrls, rolcanlogin, rolinherit, rolname = session_user, like_owner
		FROM who r WHERE name !~ '^pg_' AND (`+condition+`) ORDER BY owns_database`)
	roles := map[string]role{}
	for _, r := range rows {
		roles[r[0]] = role{r[0], r[1] == "t", r[2] == "t", r[3] == "t", r[4] == "t", r[5] == "t", r[6] == "t"}
	}
	return roles, err
}

// mentions selects the roles whose names are text in an object, each with that object.
const mentions = `SELECT r.oid, object FROM pg_roles r, (
	  SELECT pg_describe_object(tableoid, oid, 0), concat(pg_get_expr(polqual, polrelid), pg_get_expr(polwithcheck, polrelid))
	    FROM pg_policy WHERE polrelid IN (SELECT c.oid` + ownRelations + `)
	  UNION ALL SELECT 'view ' || ` + plainName + `, pg_get_viewdef(c.oid)` + ownRelations + `AND c.relkind = 'v' AND pg_get_viewdef(c.oid) ~ 'pg_has_role'
	  UNION ALL SELECT pg_describe_object(tableoid, oid, 0), concat(CASE WHEN prosrc ~* 'pg_has_role' THEN prosrc END,
	    (SELECT quote_literal(substr(s, 6)) FROM unnest(proconfig) AS s WHERE starts_with(s, 'role=')))
	    FROM pg_proc WHERE oid >= 16384 AND pronamespace IN (` + ownSchemas + `)) AS code (object, text)
	WHERE strpos(text, quote_literal(rolname)) > 0`

// namedRoles returns the roles that the database names, and whether code runs with their rights.
func (j *job) namedRoles(ctx context.Context) (map[string]bool, error) {
	rights, err := j.readRights(ctx, j.src, j.Owner)
	if err != nil {
		return nil, err
	}
	others, err := j.src.list(ctx, who(j.Owner)+` SELECT name FROM who WHERE oid IN (SELECT umuser FROM pg_user_mappings
		UNION ALL SELECT setrole FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase WHERE datname = current_database()
		UNION ALL SELECT oid FROM (`+mentions+`) AS m UNION ALL SELECT unnest(polroles) FROM pg_policy WHERE polrelid IN (SELECT c.oid`+allRelations+`))`)
	if err != nil {
		return nil, err
	}
	runs, err := j.cronUsers(ctx)
	for _, r := range rights {
		others = append(others, r.grantee, r.owner)
		if r.undo == "" {
			runs = append(runs, r.owner)
		}
	}
	named := map[string]bool{"pg_read_all_data": false, "pg_write_all_data": false}
	for _, name := range others {
		named[name] = false
	}
	for _, name := range runs {
		named[name] = true
	}
	delete(named, "pg_database_owner") // it can't be granted
	return named, err
}

// checkRoles refuses unless each role that the database names, or that logs in as a member of one, has the same rights here.
func (j *job) checkRoles(ctx context.Context, p *plan) error {
	named, err := j.namedRoles(ctx)
	if err != nil {
		return err
	}
	groups := literals(slices.Collect(maps.Keys(named)))
	theirs, err := readRoles(ctx, j.src, j.Owner, `name = ANY (`+groups+`) OR rolcanlogin AND NOT rolsuper
		AND EXISTS (SELECT FROM who g WHERE g.name = ANY (`+groups+`) AND pg_has_role(r.oid, g.oid, 'MEMBER'))`)
	if err != nil {
		return err
	}
	ours, err := readRoles(ctx, j.admin, "", "true")
	if err != nil {
		return err
	}
	var missing, creates, changes []string
	manual := false
	for _, name := range slices.Sorted(maps.Keys(theirs)) {
		r := theirs[name]
		runs, isNamed := named[name]
		here, exists := ours[name]
		switch {
		case !exists && r.self && !isNamed: // it is there for the import
			delete(theirs, name)
			continue
		case !exists:
			missing, creates = append(missing, name), append(creates, r.create())
			manual = manual || r.login || r.super || r.bypasses || name == j.Owner
		case here.super && !r.super && (runs || !here.self):
			p.refuse("The role %s is a superuser here, but not on the source. Its views, functions and sessions would get those rights. "+
				"If it owns the database, give --owner with an ordinary role. Otherwise rename it, or hand over what it owns.", name)
		case !here.super && !r.super && here.bypasses != r.bypasses && (here.bypasses || !r.self):
			changes, manual = append(changes, "ALTER ROLE "+ident(name)+" "+keyword("BYPASSRLS", r.bypasses)), true
		}
		if r.login && !r.self && !here.super {
			p.otherUsers = append(p.otherUsers, name)
		}
		if r.super || here.super {
			delete(theirs, name)
		}
	}
	grants, err := j.compareMemberships(ctx, theirs, groups)
	for pair, statement := range grants {
		manual = manual || !slices.Contains(missing, pair[0]) && !slices.Contains(missing, pair[1])
		changes = append(changes, statement)
	}
	p.noteRoles(missing, append(creates, slices.Sorted(slices.Values(changes))...), manual)
	if err != nil {
		return err
	}
	return j.checkServerRights(ctx, p, theirs, groups)
}

// checkServerRights names the rights that reach beyond one database, and so are left to the cluster's administrator.
func (j *job) checkServerRights(ctx context.Context, p *plan, roles map[string]role, groups string) error {
	query := ` SELECT name || ': ' || what FROM who m, LATERAL (SELECT 'CREATEROLE' WHERE rolcreaterole UNION ALL SELECT 'CREATEDB' WHERE rolcreatedb
		  UNION ALL SELECT g.rolname FROM pg_roles g WHERE g.rolname ~ '^pg_' AND g.rolname <> 'pg_database_owner'
		    AND (g.rolname <> ALL (` + groups + `) OR g.rolname ~ '_all_data$') AND pg_has_role(m.oid, g.oid, 'USAGE')) AS rights (what)
		WHERE name = ANY (` + literals(slices.Collect(maps.Keys(roles))) + `) ORDER BY 1`
	theirs, err := j.src.list(ctx, who(j.Owner)+query)
	if err != nil {
		return err
	}
	ours, err := j.admin.list(ctx, who("")+query)
	if theirs = slices.DeleteFunc(theirs, func(right string) bool { return slices.Contains(ours, right) }); len(theirs) > 0 {
		p.warn("These rights would hold in all databases of the cluster, so the import doesn't grant them: %s.", some(theirs))
	}
	return err
}

func (p *plan) noteRoles(missing, statements []string, manual bool) {
	script := strings.Join(statements, ";\n  ")
	switch {
	case manual && len(missing) > 0:
		p.refuse("The cluster lacks the roles %s. Create them with `regent query`, and give passwords to those that log in:\n  %s;",
			some(missing), script)
	case manual:
		p.refuse("Some roles have other rights here than on the source. Run this with `regent query`:\n  %s;", script)
	default:
		p.newRoles, p.roleScript = missing, script
		for _, name := range missing {
			p.roleScript += "; COMMENT ON ROLE " + ident(name) + " IS '" + madeByImport + "'"
		}
	}
}

func (j *job) createRoles(ctx context.Context, p *plan) error {
	err := j.admin.exec(ctx, p.roleScript)
	if err == nil {
		p.roleScript = "" // the copy starts over after a failover
	}
	return err
}

const dropRole, keepRole = "DROP ROLE %I", "COMMENT ON ROLE %I IS NULL"

// forOwnRoles runs a statement for each role that the import has made, unless something else depends on that by now.
func (j *job) forOwnRoles(statement string) func(context.Context) error {
	return func(ctx context.Context) error {
		return j.admin.runGenerated(ctx, `SELECT format('DO %L', format('BEGIN `+statement+`; EXCEPTION WHEN dependent_objects_still_exist
			THEN END', rolname)) FROM pg_roles WHERE shobj_description(oid, 'pg_authid') = '`+madeByImport+`'`)
	}
}

func keyword(name string, on bool) string {
	if on {
		return name
	}
	return "NO" + name
}

func (r role) create() string {
	statement := "CREATE ROLE " + ident(r.name) + " " + keyword("LOGIN", r.login)
	if r.super {
		statement += " SUPERUSER"
	} else if r.bypasses && !r.self {
		statement += " BYPASSRLS"
	}
	if !r.inherits {
		statement += " NOINHERIT"
	}
	return statement
}

// membership is what a member may do with a group.
type membership struct{ inherit, set, admin bool }

// memberships returns those of the members, by group and member.
func memberships(ctx context.Context, c *conn, owner string, members map[string]role, groups string) (map[[2]string]membership, error) {
	maySet := "MEMBER"
	if c.major() >= 16 {
		maySet = "SET"
	}
	rows, err := c.rows(ctx, who(owner)+` SELECT g.name, m.name, pg_has_role(m.oid, g.oid, 'USAGE'), pg_has_role(m.oid, g.oid, '`+maySet+`'),
		  pg_has_role(m.oid, g.oid, 'MEMBER WITH ADMIN OPTION') FROM who g, who m
		WHERE g.name = ANY (`+groups+`) AND m.name = ANY (`+literals(slices.Collect(maps.Keys(members)))+`) AND g.name <> m.name
		AND pg_has_role(m.oid, g.oid, 'MEMBER') ORDER BY m.owns_database`)
	all := map[[2]string]membership{}
	for _, r := range rows {
		all[[2]string{r[0], r[1]}] = membership{r[2] == "t", r[3] == "t", r[4] == "t"}
	}
	return all, err
}

// compareMemberships returns the statements that give the members their groups, by group and member.
func (j *job) compareMemberships(ctx context.Context, members map[string]role, groups string) (map[[2]string]string, error) {
	theirs, err := memberships(ctx, j.src, j.Owner, members, groups)
	if err != nil {
		return nil, err
	}
	ours, err := memberships(ctx, j.admin, "", members, groups)
	statements := map[[2]string]string{}
	for pair, m := range theirs {
		grant := fmt.Sprintf("GRANT %s TO %s", ident(pair[0]), ident(pair[1]))
		switch here, has := ours[pair]; {
		case has && here == m:
		case strings.HasSuffix(pair[0], "_all_data") && members[pair[1]].likeOwner: // as on RDS; it would open the cluster's other databases
		case j.admin.major() >= 16:
			statements[pair] = fmt.Sprintf("%s WITH INHERIT %t, SET %t, ADMIN %t", grant, m.inherit, m.set, m.admin)
		case has && here.inherit != m.inherit:
			statements[pair] = "ALTER ROLE " + ident(pair[1]) + " " + keyword("INHERIT", m.inherit)
		case m.admin:
			statements[pair] = grant + " WITH ADMIN OPTION"
		case has:
			statements[pair] = fmt.Sprintf("REVOKE ADMIN OPTION FOR %s FROM %s", ident(pair[0]), ident(pair[1]))
		default:
			statements[pair] = grant
		}
	}
	for pair := range ours {
		if _, has := theirs[pair]; !has {
			statements[pair] = fmt.Sprintf("REVOKE %s FROM %s", ident(pair[0]), ident(pair[1]))
		}
	}
	return statements, err
}

// checkOwner refuses an --owner that would change what a role can do.
func (j *job) checkOwner(ctx context.Context, p *plan) error {
	row, err := j.src.row(ctx, `SELECT pg_get_userbyid(datdba),
		  EXISTS (SELECT FROM pg_roles r WHERE rolname = `+literal(j.Owner)+` AND NOT pg_has_role(r.oid, datdba, 'USAGE') AND (
		    r.oid IN (SELECT refobjid FROM pg_shdepend WHERE dbid = d.oid UNION ALL SELECT member FROM pg_auth_members)
		    OR EXISTS (SELECT FROM pg_policy WHERE polrelid IN (SELECT c.oid`+ownRelations+`)))),
		  (SELECT string_agg(name, ', ') FROM (SELECT 'the user mapping for ' || srvname FROM pg_user_mappings WHERE umuser = datdba
		    UNION ALL SELECT object FROM (`+mentions+`) AS m WHERE m.oid = datdba
		    UNION ALL SELECT 'the schema ' || nspname || ', which search_path has as "$user"' FROM pg_namespace, pg_settings s
		      WHERE nspname = pg_get_userbyid(datdba) AND s.name = 'search_path' AND reset_val LIKE '%$user%'
		    UNION ALL SELECT pg_describe_object(tableoid, oid, 0) FROM pg_policy WHERE polrelid IN (SELECT c.oid`+ownRelations+`
		      AND (datdba = ANY (polroles) OR c.relowner = datdba AND c.relforcerowsecurity OR c.relowner <> datdba
		        AND NOT pg_has_role(datdba, c.relowner, 'USAGE')))) AS named (name)),
		  (SELECT rolsuper FROM pg_roles WHERE oid = datdba) AND EXISTS (SELECT`+ownRelations+`AND c.relowner <> datdba)
		    AND (EXISTS (SELECT`+ownRelations+`AND c.relkind IN ('v', 'm') AND c.relowner = datdba)
		      OR EXISTS (SELECT FROM pg_proc WHERE prosecdef AND proowner = datdba AND oid >= 16384))
		FROM pg_database d WHERE datname = current_database()`)
	if err != nil {
		return err
	}
	if p.owner = row[0]; j.Owner == "" || j.Owner == p.owner {
		return nil
	}
	const instead = " Leave out --owner, so that all roles keep their rights."
	if row[1] == "t" {
		p.refuse("On the source, %s has fewer rights than the owner %s. As the owner it could change everything, and no policy would "+
			"hide rows from it."+instead, j.Owner, p.owner)
	}
	if row[2] != "" {
		p.refuse("These apply to the owner %s by its name: %s."+instead, p.owner, row[2])
	}
	if row[3] == "t" {
		p.refuse("The views and functions of the superuser %s can read the tables of other roles, which %s could not."+instead, p.owner, j.Owner)
	}
	p.owner = j.Owner
	return nil
}
