package dbimport

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/client/session"
)

// Owners and grants are read from the catalogs of both sides, as the statements that would give them to a new object. The copy gets
// those that it lacks, until both lists are equal. pg_restore could neither replace an owner nor check the result.

// who begins a query with the table of that name, which has each role with the name that it gets in the cluster.
func who(owner string) string {
	return `WITH who AS (SELECT r.*, r.oid = datdba AS owns_database, pg_has_role(r.oid, datdba, 'USAGE') AS like_owner,
		coalesce(CASE WHEN r.oid = datdba THEN nullif(` + literal(owner) + `, '') END, rolname::text) AS name
		FROM pg_roles r, pg_database WHERE datname = current_database())`
}

// ownSchemas selects all schemas but those of temporary objects and of the import's state.
const ownSchemas = `SELECT oid FROM pg_namespace WHERE nspname !~ '^pg_(toast|temp)' AND nspname NOT IN ('information_schema', '` + staging + `')`

// objectsQuery lists each object that can have an owner or grants. kind is for acldefault.
func objectsQuery() string {
	const (
		// What is internal, such as an array type, goes with another object.
		whole    = ` IN (TABLE ns) AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = o.tableoid AND objid = o.oid AND deptype = 'i')`
		noGrants = `NULL, 'c', `
	)
	query := `SELECT 'pg_class'::regclass, attrelid, attnum, ' (' || quote_ident(attname) || ')', relowner, attacl, 'c'::"char", 'TABLE'
		FROM pg_attribute JOIN pg_class c ON c.oid = attrelid WHERE attacl IS NOT NULL AND NOT attisdropped AND relnamespace IN (TABLE ns)
		UNION ALL SELECT 'pg_largeobject'::regclass, oid, 0, '', lomowner, lomacl, 'L', 'LARGE OBJECT' FROM pg_largeobject_metadata`
	for _, columns := range []string{
		`relowner, relacl, 'r', 'TABLE' FROM pg_class WHERE relkind IN ('r', 'p', 'v', 'm', 'f') AND relnamespace IN (TABLE ns)`,
		`relowner, relacl, 's', 'SEQUENCE' FROM pg_class WHERE relkind = 'S' AND relnamespace IN (TABLE ns)`,
		`proowner, proacl, 'f', 'ROUTINE' FROM pg_proc o WHERE pronamespace` + whole,
		`typowner, typacl, 'T', 'TYPE' FROM pg_type o WHERE typnamespace` + whole,
		`nspowner, nspacl, 'n', 'SCHEMA' FROM pg_namespace WHERE oid IN (TABLE ns)`,
		`srvowner, srvacl, 'S', 'FOREIGN SERVER' FROM pg_foreign_server`,
		`fdwowner, fdwacl, 'F', 'FOREIGN DATA WRAPPER' FROM pg_foreign_data_wrapper`,
		`lanowner, lanacl, 'l', 'LANGUAGE' FROM pg_language`,
		`datdba, datacl, 'd', 'DATABASE' FROM pg_database WHERE datname = current_database()`,
		`collowner, ` + noGrants + `'COLLATION' FROM pg_collation WHERE collnamespace IN (TABLE ns)`,
		`conowner, ` + noGrants + `'CONVERSION' FROM pg_conversion WHERE connamespace IN (TABLE ns)`,
		`oprowner, ` + noGrants + `'OPERATOR' FROM pg_operator WHERE oprcode <> 0 AND oprnamespace IN (TABLE ns)`,
		`opcowner, ` + noGrants + `'OPERATOR CLASS' FROM pg_opclass WHERE opcnamespace IN (TABLE ns)`,
		`opfowner, ` + noGrants + `'OPERATOR FAMILY' FROM pg_opfamily WHERE opfnamespace IN (TABLE ns)`,
		`dictowner, ` + noGrants + `'TEXT SEARCH DICTIONARY' FROM pg_ts_dict WHERE dictnamespace IN (TABLE ns)`,
		`cfgowner, ` + noGrants + `'TEXT SEARCH CONFIGURATION' FROM pg_ts_config WHERE cfgnamespace IN (TABLE ns)`,
		`stxowner, ` + noGrants + `'STATISTICS' FROM pg_statistic_ext WHERE stxnamespace IN (TABLE ns)`,
	} {
		query += "\nUNION ALL SELECT tableoid, oid, 0, '', " + columns
	}
	return query
}

// rightsQuery follows who. What is packaged has come with PostgreSQL or an extension, and begins with the grants of that script. It
// stays the cluster's superuser's if it is a superuser's, and so does the schema public. A column's sequence goes with its table.
const rightsQuery = `, ns AS (` + ownSchemas + `), object (catalog, id, sub, columns, owner, acl, kind, noun) AS (%s),
thing (prefix, columns, target, owner, acl, base, packaged, ownable) AS MATERIALIZED (
  SELECT '', columns, noun || ' ' || CASE kind WHEN 'd' THEN '` + staging + `' ELSE (pg_identify_object(catalog, id, 0)).identity END, owner, acl,
    coalesce(CASE WHEN packaged THEN initprivs END, acldefault(kind, owner)), packaged, sub = 0 AND kind NOT IN ('F', 'l')
      AND NOT (kind = 's' AND id IN (SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND deptype IN ('a', 'i')))
  FROM object LEFT JOIN pg_init_privs ON (classoid, objoid, objsubid) = (catalog, id, sub),
    LATERAL (SELECT id < 16384 AND NOT (kind IN ('d', 'L') OR kind = 'n' AND id = 2200)
      OR (catalog::oid, id) IN (SELECT classid, objid FROM pg_depend WHERE deptype = 'e')) AS p (packaged)
  WHERE id >= 16384 OR acl IS NOT NULL OR kind IN ('d', 'L')
  UNION ALL SELECT format('ALTER DEFAULT PRIVILEGES FOR ROLE %%I ', name) || coalesce('IN SCHEMA ' || nullif(defaclnamespace, 0)::regnamespace || ' ', ''),
    '', '{"r": "TABLES", "S": "SEQUENCES", "f": "ROUTINES", "T": "TYPES", "n": "SCHEMAS", "L": "LARGE OBJECTS"}'::jsonb ->> defaclobjtype::text,
    defaclrole, defaclacl, acldefault(CASE defaclnamespace WHEN 0 THEN translate(defaclobjtype::text, 'S', 's') ELSE 'c' END::"char", defaclrole),
    false, false FROM pg_default_acl JOIN who ON who.oid = defaclrole)
SELECT format('ALTER %%s OWNER TO %%I', regexp_replace(target, '^FOREIGN ', ''), holder), '', packaged, holder, ''
  FROM thing JOIN who ON who.oid = owner, coalesce(CASE WHEN rolsuper AND NOT owns_database AND target = 'SCHEMA "public"' THEN %s END, name) AS holder
  WHERE ownable AND NOT (rolsuper AND packaged)
UNION ALL SELECT format('UPDATE pg_extension SET extowner = %%L::regrole WHERE extname = %%L; ` + noteExtensionOwner + `', quote_ident(name), extname),
    '', false, name, '' FROM pg_extension JOIN who ON who.oid = extowner WHERE NOT rolsuper
UNION ALL SELECT CASE WHEN has THEN give || CASE WHEN passes THEN ' WITH GRANT OPTION' ELSE '' END ELSE take END,
    CASE WHEN has THEN take ELSE give END, packaged, CASE WHEN prefix <> '' THEN o.name END, g.name
  FROM thing JOIN who o ON o.oid = owner CROSS JOIN LATERAL (SELECT grantee, privilege_type, bool_or(now), bool_or(now AND is_grantable)
      FROM (SELECT *, true FROM aclexplode(acl) UNION ALL SELECT *, false FROM aclexplode(base)) AS a (grantor, grantee, privilege_type, is_grantable, now)
      WHERE NOT packaged OR grantee <> grantor GROUP BY 1, 2 HAVING bool_or(now) = bool_and(now)) AS d (grantee, privilege, has, passes)
    LEFT JOIN who g ON g.oid = grantee, LATERAL (SELECT privilege || columns || ' ON ' || target, coalesce(quote_ident(g.name), 'PUBLIC')) AS w (what, whom),
    LATERAL (SELECT prefix || 'GRANT ' || what || ' TO ' || whom, prefix || 'REVOKE ' || what || ' FROM ' || whom) AS s (give, take)
  WHERE acl IS NOT NULL AND NOT (has AND g.name IS NOT DISTINCT FROM o.name)`

// noteExtensionOwner completes the change of an extension's owner, for which PostgreSQL has no statement.
const noteExtensionOwner = `DELETE FROM pg_shdepend USING pg_extension e, pg_database d
  WHERE (dbid, classid, objid) = (d.oid, e.tableoid, e.oid) AND datname = current_database() AND extname = %%2$L;
INSERT INTO pg_shdepend SELECT d.oid, e.tableoid, e.oid, 0, r.tableoid, r.oid, ''o'' FROM pg_extension e, pg_database d, pg_authid r
  WHERE r.oid = extowner AND datname = current_database() AND extname = %%2$L`

// right is what a statement does.
type right struct {
	// undo is the opposite statement. It is empty for an owner.
	undo string
	// packaged is set if another version may lack the object.
	packaged bool
	// owner and grantee are the roles that it names, or empty.
	owner, grantee string
}

// readRights returns the rights by their statements. owner replaces the database's, unless it is empty.
// All names are quoted, because the versions have different keywords.
func (j *job) readRights(ctx context.Context, c *conn, owner string) (map[string]right, error) {
	rows, err := c.rows(ctx, "SET quote_all_identifiers = on;"+who(owner)+
		fmt.Sprintf(rightsQuery, objectsQuery(), literal(j.superuser()))+"; SET quote_all_identifiers = off")
	rights := make(map[string]right, len(rows))
	for _, r := range rows {
		rights[r[0]] = right{undo: r[1], packaged: r[2] == "t", owner: r[3], grantee: r[4]}
	}
	return rights, err
}

// corrections returns the statements that turn our rights into theirs, with each one's right. Owners come first, and then REVOKE,
// which also takes a table's privilege from its columns.
func corrections(theirs, ours map[string]right) ([]string, map[string]right) {
	needed := map[string]right{}
	for statement, r := range theirs {
		if _, has := ours[statement]; !has {
			needed[statement] = r
		}
	}
	for statement, r := range ours {
		if _, has := theirs[statement]; !has && r.undo != "" {
			needed[r.undo] = right{undo: statement, packaged: r.packaged}
		}
	}
	rank := func(statement string) int {
		switch {
		case needed[statement].undo == "":
			return 0
		case strings.HasPrefix(statement, "REVOKE"):
			return 1
		}
		return 2
	}
	return slices.SortedFunc(maps.Keys(needed), func(a, b string) int { return cmp.Or(rank(a)-rank(b), cmp.Compare(a, b)) }), needed
}

// missingRights returns the corrections that the copy needs.
func (j *job) missingRights(ctx context.Context) (statements []string, rights map[string]right, err error) {
	var theirs, ours map[string]right
	err = together(ctx, func(ctx context.Context) (err error) { theirs, err = j.readRights(ctx, j.src, j.Owner); return err },
		func(ctx context.Context) (err error) { ours, err = j.readRights(ctx, j.dst, ""); return err })
	statements, rights = corrections(theirs, ours)
	return statements, rights, err
}

// copyRights gives the source's owners and grants to the objects that the copy has.
func (j *job) copyRights(ctx context.Context) error {
	statements, _, err := j.missingRights(ctx)
	if err != nil {
		return err
	}
	// One session, because a REVOKE must precede a GRANT. A transaction has room for only so many locks.
	for batch := range slices.Chunk(statements, 200) {
		const passOver = "; EXCEPTION WHEN undefined_function OR undefined_table OR undefined_column OR undefined_object " +
			"OR invalid_schema_name THEN END"
		err := j.dst.exec(ctx, "SET LOCAL synchronous_commit = off;"+strings.Join(batch, ";"))
		if code(err) != "" {
			for i, statement := range batch {
				batch[i] = "DO " + literal("BEGIN "+statement+passOver)
			}
			err = j.dst.exec(ctx, strings.Join(batch, ";"))
		}
		if err != nil {
			return fmt.Errorf("copy the owners and grants: %w", err)
		}
	}
	return nil
}

// proveRights fails unless the copy has the source's owners and grants, but for objects that the cluster's versions lack.
func (j *job) proveRights(ctx context.Context) error {
	statements, rights, err := j.missingRights(ctx)
	if err == nil && len(statements) > 0 {
		if err = steps(ctx, j.copyRights, j.noteCopysSchema); err == nil {
			statements, rights, err = j.missingRights(ctx)
		}
	}
	if err != nil || len(statements) == 0 {
		return err
	}
	if slices.ContainsFunc(statements, func(s string) bool { return !rights[s].packaged }) {
		return session.Fail("The copy's rights can't be made those of the source: %s", session.Printable(some(statements)))
	}
	j.proof.rightsLeftOut = len(statements)
	j.warn("These are left out, because the cluster's versions lack the objects, or have them with other arguments: %s", some(statements))
	return nil
}
