package dbimport

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/client/session"
)

const (
	// inExtension is true for a relation c that belongs to an extension.
	inExtension = `EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e')`
	// readable is true for a relation c in the schema n that the user may read.
	readable = `(has_table_privilege(c.oid, 'SELECT') AND has_schema_privilege(n.oid, 'USAGE'))`
	// allRelations selects the relations of the database's users and extensions as c, and their schemas as n. Conditions may follow.
	allRelations = ` FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
		WHERE n.nspname !~ '^pg_' AND n.nspname NOT IN ('information_schema', '` + staging + `') `
	// ownRelations selects those that pg_dump dumps.
	ownRelations = allRelations + `AND NOT ` + inExtension + ` `
	// quotedName is the name of c for any version, and plainName for people.
	quotedName = `'"' || replace(n.nspname, '"', '""') || '"."' || replace(c.relname, '"', '""') || '"'`
	plainName  = `c.oid::regclass::text`
)

// What the source can publish of a table.
const (
	allChanges = "all"
	// onlyInserts is for a table without a key. Publishing its updates would make them fail, or change the wrong row.
	onlyInserts = "inserts"
	// noChanges is for an unlogged table, an extension's, and one in which an insert could conflict with a row whose delete is missing.
	noChanges = "none"
)

// table is one that has rows of its own: not a partitioned one, but its partitions.
type table struct {
	// name is SQL, and label is for people. columns are those that COPY takes, and checksum is that of a row with all its columns.
	name, label, columns, checksum string
	// filter is a WHERE clause, or empty.
	filter       string
	bytes, pages int64
	publishable  string
	// stamp is empty unless the table has a key and all its changes are published. It changes with any rename or rewrite, and with
	// the table's publication, after which replication may have missed or misplaced changes.
	stamp string
	// binary is set if all versions read the same binary format of its columns.
	binary bool
	// referenced is set if a foreign key prevents TRUNCATE.
	referenced bool
	// lockable is set if the user has a privilege that a lock against writers needs. An owner may have revoked all of those.
	lockable bool
	// extension is the name and the version of the one that it belongs to.
	extension string
	// fixed is set if its rows come with the extension, of which the cluster has another version.
	fixed bool
}

// columnChecksum hashes the column q. Only the types that are listed have a hash function which tells all their values apart:
// that of numeric ignores the sign. format uses the output function, as COPY does. A cast may be the user's, and that of xml differs.
const columnChecksum = `CASE WHEN atttypid = ANY ('{bool,int2,int4,int8,date,timestamp,timestamptz,uuid,bytea}'::regtype[])
	  THEN 'hash_array_extended(ARRAY[' || q || '], ' || attnum || ')'
	  ELSE 'coalesce(hashtextextended(' || CASE WHEN atttypid < 16384 AND atttypid <> 'xml'::regtype THEN q || '::text'
	    ELSE 'format(''%L'', ' || q || ')' END || ' COLLATE "C", ' || attnum || '), 0)' END`

const binaryTypes = `'{bool,int2,int4,int8,float4,float8,numeric,text,varchar,bpchar,bytea,date,time,timestamp,timestamptz,interval,
	uuid,json,jsonb,inet}'::regtype[]`

func (j *job) tablesQuery() string {
	return `SELECT ` + quotedName + `, ` + plainName + `, a.stored, coalesce(a.checksum, '0'), pg_table_size(c.oid),
	  pg_relation_size(c.oid) / current_setting('block_size')::int, k.publishable,
	  (SELECT concat_ws(' ', c.xmin, c.relfilenode, n.xmin, a.versions, r.oid, p.xmin) FROM pg_publication_rel r
	    JOIN pg_publication p ON p.oid = prpubid WHERE prrelid = c.oid AND k.publishable = '` + allChanges + `' AND ` + j.ownPublication() + `
	    AND pubinsert AND pubupdate AND pubdelete AND pubtruncate LIMIT 1),
	  a.plain AND getdatabaseencoding() = 'UTF8', c.oid IN (SELECT confrelid FROM pg_constraint),
	  e.extname || ' ' || e.extversion, c.oid = ANY (e.extconfig), e.extcondition[array_position(e.extconfig, c.oid)], row_security_active(c.oid),
	  has_table_privilege(c.oid, 'UPDATE, DELETE, TRUNCATE')
	FROM (SELECT c.*, c.xmin` + allRelations + `AND c.relkind = 'r') AS c JOIN pg_namespace n ON n.oid = c.relnamespace
	LEFT JOIN (pg_depend d JOIN pg_extension e ON e.oid = refobjid AND deptype = 'e') ON classid = 'pg_class'::regclass AND objid = c.oid,
	LATERAL (SELECT string_agg(q, ', ' ORDER BY attnum) FILTER (WHERE attgenerated = ''), string_agg(` + columnChecksum + `, ' # '),
	    sum(xmin::text::bigint), bool_and(atttypid = ANY (` + binaryTypes + `)), array_agg(attnum) FILTER (WHERE attgenerated <> '')
	  FROM pg_attribute, concat('"', replace(attname, '"', '""'), '"') AS q WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped)
	  AS a (stored, checksum, versions, plain, generated),
	LATERAL (SELECT CASE WHEN e.oid IS NOT NULL OR c.relpersistence = 'u' THEN '` + noChanges + `'
	  WHEN EXISTS (SELECT ` + keyOf + ` AND NOT indkey::int2[] && coalesce(a.generated, '{}')) OR c.relreplident = 'f' AND a.generated IS NULL
	    AND EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary AND indimmediate) THEN '` + allChanges + `'
	  WHEN EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND (indisunique OR indisexclusion)) THEN '` + noChanges + `'
	  ELSE '` + onlyInserts + `' END) AS k (publishable)
	WHERE e.oid IS NULL OR pg_relation_size(c.oid) > 0 OR ` + readable + `
	ORDER BY 5 DESC, 1`
}

// sourceTables lists all tables that can have rows, the largest first. It fails if a policy hides rows from the user.
func (j *job) sourceTables(ctx context.Context) (tables []table, err error) {
	rows, err := j.src.rows(ctx, j.tablesQuery())
	if err != nil {
		return nil, err
	}
	available, err := j.admin.list(ctx, `SELECT name || ' ' || default_version FROM pg_available_extensions`)
	if err != nil {
		return nil, err
	}
	for _, r := range rows {
		t := table{name: r[0], label: r[1], columns: r[2], checksum: r[3], bytes: number(r[4]), pages: number(r[5]), publishable: r[6],
			stamp: r[7], binary: r[8] == "t", referenced: r[9] == "t", extension: r[10], lockable: r[14] == "t"}
		if r[13] == "t" {
			if err := j.checkVisible(ctx, t); err != nil {
				return nil, err
			}
		}
		if t.extension != "" && !slices.Contains(available, t.extension) { // only the user's rows, as the extension defines them
			t.fixed, t.filter = r[11] != "t", r[12]
			if t.pages == 0 {
				continue
			}
		}
		tables = append(tables, t)
	}
	return tables, nil
}

// checkVisible is for a table whose policies apply to the user. Those of pg_cron always do, and may hide nothing.
func (j *job) checkVisible(ctx context.Context, t table) error {
	if strings.HasPrefix(t.extension, "pg_cron ") {
		plan, err := j.src.list(ctx, "EXPLAIN (ANALYZE) SELECT FROM "+t.name)
		if err != nil || !strings.Contains(strings.Join(plan, ""), "Rows Removed") {
			return err
		}
	}
	return session.Fail("Row-level security hides rows of %s from the user. Give it BYPASSRLS, or log in as a superuser",
		session.Printable(t.label))
}

// where returns the tables that match a condition.
func where(tables []table, condition func(table) bool) []table {
	return slices.DeleteFunc(slices.Clone(tables), func(t table) bool { return !condition(t) })
}

// only lists tables without their children, for a statement.
func only(tables []table) string {
	names := make([]string, len(tables))
	for i, t := range tables {
		names[i] = "ONLY " + t.name
	}
	return strings.Join(names, ", ")
}

// lock returns the statements that lock tables of the source, in a transaction that will be rolled back.
func lock(tables []table, mode string) string {
	statement := "LOCK " + only(tables) + " IN " + mode + " MODE;"
	for _, t := range where(tables, func(t table) bool { return !t.lockable }) {
		privilege := " TRUNCATE ON " + t.name
		statement = withUsersPath("GRANT"+privilege+" TO CURRENT_USER") + statement + withUsersPath("REVOKE"+privilege+" FROM CURRENT_USER")
	}
	return statement
}

// withUsersPath wraps DDL for the source, whose event triggers may rely on the search_path.
func withUsersPath(ddl string) string {
	return "SET LOCAL search_path TO DEFAULT;" + ddl + "; SET LOCAL search_path = pg_catalog;"
}

// describe names the first few tables, and gives the size of all.
func describe(tables []table) string {
	var labels []string
	var bytes int64
	for _, t := range tables {
		labels, bytes = append(labels, t.label), bytes+t.bytes
	}
	return fmt.Sprintf("%s (%s)", some(labels), events.Size(bytes))
}

// smallTable is the size up to which tables share a transaction, and reading one again costs little.
const smallTable = 16 << 20

// batches groups small tables, which must be sorted by size. A transaction has room for only so many locks.
func batches(tables []table) (all [][]table) {
	var bytes int64
	for _, t := range tables {
		if bytes += t.bytes; len(all) == 0 || bytes > smallTable || len(all[len(all)-1]) == 100 {
			all, bytes = append(all, nil), t.bytes
		}
		all[len(all)-1] = append(all[len(all)-1], t)
	}
	return all
}
