package catalog

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/pgregent/regent/internal/provision/plan"
)

func (w *work) compareDatabases(ctx context.Context) error {
	if err := w.readExtensions(ctx); err != nil {
		return err
	}
	rows, err := w.rows(ctx, home, `SELECT datname, pg_get_userbyid(datdba) FROM pg_database`)
	if err != nil {
		return fmt.Errorf("read the databases: %w", err)
	}
	w.owners = map[string]string{}
	for _, row := range rows {
		w.owners[row[0]] = row[1]
	}
	for _, d := range w.plan.Databases {
		if found := w.owners[d.Name]; d.Owner == "" && found != "" && found != w.plan.OwnerOf(d) && d.Name != w.plan.Creation.Database {
			return fmt.Errorf("the database %s belongs to %s, who could lose its access: write its `owner` into cluster.yml", d.Name, found)
		}
		w.compareDatabase(d)
	}
	for _, d := range w.plan.Databases {
		err = errors.Join(err, w.compareExtensions(ctx, d))
		for _, reader := range d.Readers {
			w.has.Readers[d.Name] = union(w.has.Readers[d.Name], []string{reader})
			_, exists := w.roles[reader]
			err = errors.Join(err, w.ifAny(ctx, !exists || w.owners[d.Name] != w.plan.OwnerOf(d), step{
				what: fmt.Sprintf("let %s read all of the database %s", reader, d.Name), database: d.Name, generator: parties(reader) + grants,
			}))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(w.had.Readers)) {
		for _, reader := range plan.Without(w.had.Readers[name], w.has.Readers[name]) {
			if w.owners[name] != "" {
				err = errors.Join(err, w.ifAny(ctx, false, step{
					what: fmt.Sprintf("stop %s from reading the database %s", reader, name), database: name, generator: parties(reader) + revokes,
				}))
			}
		}
	}
	return err
}

// ifAny adds a step if its generator returns a statement now, or surely will after the earlier steps.
func (w *work) ifAny(ctx context.Context, surely bool, s step) error {
	if !surely {
		if found, err := w.list(ctx, s.database, s.generator+" LIMIT 1"); len(found) == 0 {
			return err
		}
	}
	w.Steps, w.later = append(w.Steps, s.what), append(w.later, s)
	return nil
}

// compareDatabase closes only a database that it creates. Roles that the plan doesn't know may depend on the others being open.
func (w *work) compareDatabase(d plan.Database) {
	name, owner, found := ident(d.Name), w.plan.OwnerOf(d), w.owners[d.Name]
	if found != "" && found != owner {
		w.later = append(w.later, step{w.say("make %s the owner of the database %s; %s keeps its tables there, until you run REASSIGN OWNED",
			owner, d.Name, found),
			home, "ALTER DATABASE " + name + " OWNER TO " + ident(owner), ""})
	}
	if found != "" && !slices.Contains(w.had.Creating, d.Name) {
		return
	}
	what := w.say("create the database %s, owned by %s", d.Name, owner)
	if found == "" { // template0 has the cluster's locale too, and no session keeps it from being copied
		w.had.Creating = union(w.had.Creating, []string{d.Name})
		w.later = append(w.later, step{what, home, "CREATE DATABASE " + name + " TEMPLATE template0 OWNER " + ident(owner), ""})
	}
	w.later = append(w.later, step{what, home, "REVOKE ALL ON DATABASE " + name + " FROM PUBLIC", ""}, step{what, d.Name, "",
		// Before PostgreSQL 15, a reader could create tables there.
		`SELECT format('ALTER SCHEMA public OWNER TO %I; REVOKE CREATE ON SCHEMA public FROM PUBLIC', ` + literal(owner) + `)
		FROM pg_namespace WHERE nspname = 'public' AND has_schema_privilege('public', oid, 'CREATE')`})
}

// parties begins the queries below. A reader gets grants, because pg_read_all_data would hold in every database. It gets none for
// what belongs to an extension, nor for a view through which it would see more with a superuser's rights than the owner does.
func parties(reader string) string {
	return `WITH r AS (SELECT a.oid AS reader, a.oid::regrole AS who, datdba FROM pg_roles a, pg_database
	    WHERE rolname = ` + literal(reader) + ` AND datname = current_database() AND datdba <> a.oid),
	  members AS (SELECT classid, objid FROM pg_depend WHERE deptype = 'e'),
	  schemas AS (SELECT * FROM pg_namespace WHERE nspname !~ '^(pg_|information_schema$)'
	    AND (tableoid, oid) NOT IN (TABLE members)),
	  objects (what, owner, acl, has) AS (
	    SELECT format('CONNECT ON DATABASE %I', datname), d.datdba, datacl, has_database_privilege(reader, oid, 'CONNECT')
	      FROM r, pg_database d WHERE datname = current_database()
	    UNION ALL SELECT format('USAGE ON SCHEMA %I', nspname), nspowner, nspacl, has_schema_privilege(reader, oid, 'USAGE') FROM r, schemas
	    UNION ALL SELECT format('SELECT ON %s', oid::regclass), relowner, relacl, has_table_privilege(reader, oid, 'SELECT') FROM r, pg_class
	      WHERE relkind IN ('r', 'p', 'v', 'm', 'f', 'S') AND relnamespace IN (SELECT oid FROM schemas)
	      AND (tableoid, oid) NOT IN (TABLE members) AND (relkind NOT IN ('v', 'f') OR has_table_privilege(datdba, oid, 'SELECT')
	        OR relowner NOT IN (SELECT oid FROM pg_roles WHERE rolsuper))),
	  kinds (kind, what) AS (VALUES ('r', 'SELECT ON TABLES'), ('S', 'SELECT ON SEQUENCES'), ('n', 'USAGE ON SCHEMAS')),
	  defaults AS (SELECT defaclrole, what FROM r, kinds, pg_default_acl, aclexplode(defaclacl) WHERE defaclnamespace = 0
	    AND defaclobjtype::text = kind AND grantee = reader AND defaclrole <> reader AND starts_with(what, privilege_type)) `
}

const (
	grants = `SELECT format('ALTER DEFAULT PRIVILEGES FOR ROLE %s GRANT %s TO %s', datdba::regrole, what, who) FROM r, kinds
		  WHERE (datdba, what) NOT IN (TABLE defaults)
		UNION ALL SELECT format('GRANT %s TO %s', what, who) FROM r, objects WHERE NOT has`
	revokes = `SELECT format('ALTER DEFAULT PRIVILEGES FOR ROLE %s REVOKE %s FROM %s', defaclrole::regrole, what, who) FROM r, defaults
		UNION ALL SELECT format('REVOKE %s FROM %s', what, who) FROM r, objects
		  WHERE owner <> reader AND EXISTS (SELECT FROM aclexplode(acl) WHERE grantee = reader AND starts_with(what, privilege_type))`
)
