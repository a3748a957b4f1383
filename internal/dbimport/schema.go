package dbimport

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/client/session"
)

// definitions are queries for an object's catalog, OID and column, and for a text that changes with its definition. They leave out
// what VACUUM, TRUNCATE, REINDEX and REFRESH change.
const definitions = `WITH rel AS (SELECT c.*` + ownRelations + `), own AS (SELECT oid FROM rel),
ns AS (SELECT oid FROM pg_namespace WHERE nspname !~ '^pg_' AND nspname NOT IN ('information_schema', '` + staging + `'))
SELECT 'pg_class'::regclass, oid, 0, ROW(relkind, relpersistence, relowner, relacl, reloptions, relrowsecurity, relforcerowsecurity,
    relreplident, pg_get_expr(relpartbound, 0), ARRAY(SELECT inhparent FROM pg_inherits WHERE inhrelid = rel.oid ORDER BY inhseqno))::text
  FROM rel WHERE relkind NOT IN ('i', 'I')
UNION ALL SELECT 'pg_class'::regclass, attrelid, attnum, ROW(attnum, atttypid, atttypmod, attnotnull, attidentity, attgenerated,
    attcollation, attacl, attstorage, attstattarget, attfdwoptions,
    (SELECT adbin::text FROM pg_attrdef WHERE adrelid = attrelid AND adnum = attnum))::text
  FROM pg_attribute JOIN rel ON rel.oid = attrelid WHERE attnum > 0 AND NOT attisdropped AND relkind NOT IN ('i', 'I', 'S')
UNION ALL SELECT 'pg_class'::regclass, indexrelid, 0, ROW(pg_get_indexdef(indexrelid), indisreplident)::text
  FROM pg_index WHERE indrelid IN (TABLE own) AND indisvalid
UNION ALL SELECT 'pg_class'::regclass, seqrelid, 0, s::text FROM pg_sequence s WHERE seqrelid IN (TABLE own)
UNION ALL SELECT tableoid, oid, 0, pg_get_constraintdef(oid) FROM pg_constraint WHERE connamespace IN (TABLE ns)
UNION ALL SELECT tableoid, oid, 0, ROW(pg_get_triggerdef(oid), tgenabled)::text FROM pg_trigger WHERE tgrelid IN (TABLE own) AND NOT tgisinternal
UNION ALL SELECT tableoid, oid, 0, ROW(ev_action, ev_qual, ev_enabled)::text FROM pg_rewrite WHERE ev_class IN (TABLE own)
UNION ALL SELECT tableoid, oid, 0, p::text FROM pg_policy p WHERE polrelid IN (TABLE own)
UNION ALL SELECT tableoid, oid, 0, p::text FROM pg_proc p WHERE pronamespace IN (TABLE ns)
UNION ALL SELECT tableoid, oid, 0, t::text FROM pg_type t WHERE typnamespace IN (TABLE ns) AND typrelid = 0 AND typcategory <> 'A'
UNION ALL SELECT 'pg_type'::regclass, enumtypid, 0, e::text FROM pg_enum e
UNION ALL SELECT tableoid, oid, 0, n::text FROM pg_namespace n WHERE oid IN (TABLE ns)
UNION ALL SELECT 'pg_ts_config'::regclass, mapcfg, 0, m::text FROM pg_ts_config_map m WHERE mapcfg >= 16384
UNION ALL SELECT 'pg_class'::regclass, ftrelid, 0, f::text FROM pg_foreign_table f
UNION ALL SELECT 'pg_proc'::regclass, aggfnoid::oid, 0, a::text FROM pg_aggregate a WHERE aggfnoid::oid >= 16384
UNION ALL SELECT classid, objid, 0, d::text FROM pg_depend d
  WHERE classid = 'pg_class'::regclass AND deptype = 'a' AND objid IN (SELECT oid FROM rel WHERE relkind = 'S')
UNION ALL SELECT classoid, objoid, objsubid, description FROM pg_description
  WHERE objoid >= 16384 AND (classoid <> 'pg_class'::regclass OR objoid IN (TABLE own))`

// otherCatalogs have objects whose whole row is their definition.
const otherCatalogs = "pg_extension pg_default_acl pg_event_trigger pg_cast pg_operator pg_opclass pg_collation pg_conversion " +
	"pg_statistic_ext pg_ts_config pg_ts_dict pg_foreign_data_wrapper pg_foreign_server pg_language"

// fingerprint has a digest of each object's definition, by the object's description. It holds for one server only.
type fingerprint map[string]string

func readSchema(ctx context.Context, c *conn) (fingerprint, error) {
	query := definitions
	for catalog := range strings.FieldsSeq(otherCatalogs) {
		query += "\nUNION ALL SELECT tableoid, oid, 0, x::text FROM " + catalog + " x WHERE oid >= 16384"
	}
	return c.pairs(ctx, `SELECT pg_describe_object(catalog, id, sub), sum(hashtextextended(definition COLLATE "C", 0))
		FROM (`+query+`) AS objects (catalog, id, sub, definition) GROUP BY 1`)
}

// changesSince lists the objects that are new, changed or gone.
func (now fingerprint) changesSince(then fingerprint) (changes []string) {
	for name, digest := range now {
		if old, existed := then[name]; !existed {
			changes = append(changes, name+" (new)")
		} else if old != digest {
			changes = append(changes, name+" (changed)")
		}
	}
	for name := range then {
		if _, exists := now[name]; !exists {
			changes = append(changes, name+" (gone)")
		}
	}
	slices.Sort(changes)
	return slices.DeleteFunc(changes, temporary.MatchString)
}

var temporary = regexp.MustCompile(`\bpg_temp(_\d+)?\.`)

// The sides whose schemas are stored.
const (
	sourceSide = "source"
	copySide   = "copy"
)

// noteSourcesSchema makes the table of the state, and stores the source's schema.
func (j *job) noteSourcesSchema(ctx context.Context) error {
	if err := j.dst.exec(ctx, `CREATE SCHEMA `+staging+`; CREATE TABLE `+staging+`.objects (side text, name text, digest text)`); err != nil {
		return err
	}
	return j.noteSchema(ctx, sourceSide, j.src)
}

func (j *job) noteCopysSchema(ctx context.Context) error { return j.noteSchema(ctx, copySide, j.dst) }

func (j *job) noteSchema(ctx context.Context, side string, c *conn) error {
	now, err := readSchema(ctx, c)
	if err != nil {
		return err
	}
	return j.dst.exec(ctx, `DELETE FROM `+staging+`.objects WHERE side = `+literal(side)+`;
		INSERT INTO `+staging+`.objects SELECT `+literal(side)+`, * FROM `+asRows(now))
}

// asRows writes a map as a table of two columns.
func asRows(m map[string]string) string {
	keys := slices.Collect(maps.Keys(m))
	values := make([]string, len(keys))
	for i, key := range keys {
		values[i] = m[key]
	}
	return "unnest(" + literals(keys) + ", " + literals(values) + ")"
}

func (j *job) schemaChanges(ctx context.Context, side string, c *conn) ([]string, error) {
	then, err := j.dst.pairs(ctx, `SELECT name, digest FROM `+staging+`.objects WHERE side = `+literal(side))
	if err != nil {
		return nil, err
	}
	now, err := readSchema(ctx, c)
	return now.changesSince(then), err
}

// compareSource fails if the source's schema is not the one that was copied.
func (j *job) compareSource(ctx context.Context) error {
	changes, err := j.schemaChanges(ctx, sourceSide, j.src)
	if err != nil || len(changes) == 0 {
		return err
	}
	return session.Fail("The source's schema has changed since the copy began: %s.\nSuch changes are not replicated. "+
		"Drop what is new there, or run --abandon and begin again", session.Printable(some(changes)))
}

// outline is a fingerprint that holds across versions. So it has no expressions, which a restore may spell differently, and no
// objects that come with an extension, another object or a partition's parent.
const outline = `SET quote_all_identifiers = on; WITH own AS (SELECT c.*` + ownRelations + `), ns AS (` + ownSchemas + `)
SELECT type || ' ' || identity, definition FROM (
  SELECT 'pg_class'::regclass::oid, oid, 0, ROW(relkind, relrowsecurity, relforcerowsecurity)::text FROM own WHERE relkind NOT IN ('i', 'I')
  UNION ALL SELECT 'pg_class'::regclass, attrelid, attnum, format_type(atttypid, atttypmod) FROM pg_attribute JOIN own ON oid = attrelid
    WHERE attnum > 0 AND NOT attisdropped AND relkind IN ('r', 'p')
  UNION ALL SELECT 'pg_class'::regclass, indexrelid, 0, indisunique::text FROM pg_index JOIN own ON oid = indrelid WHERE indisvalid
  UNION ALL SELECT x.tableoid, x.oid, 0, contype::text FROM pg_constraint x JOIN own ON own.oid = conrelid WHERE contype <> 'n'
  UNION ALL SELECT x.tableoid, x.oid, 0, tgenabled::text FROM pg_trigger x JOIN own ON own.oid = tgrelid WHERE NOT tgisinternal
  UNION ALL SELECT x.tableoid, x.oid, 0, ev_enabled::text FROM pg_rewrite x JOIN own ON own.oid = ev_class
  UNION ALL SELECT x.tableoid, x.oid, 0, ROW(polcmd, polpermissive)::text FROM pg_policy x JOIN own ON own.oid = polrelid
  UNION ALL SELECT tableoid, oid, 0, prosecdef::text FROM pg_proc WHERE oid >= 16384 AND pronamespace IN (TABLE ns)
  UNION ALL SELECT tableoid, oid, 0, evtenabled::text FROM pg_event_trigger
) AS o (catalog, id, sub, definition), pg_identify_object(catalog, id, sub)
WHERE NOT EXISTS (SELECT FROM pg_depend WHERE (classid, objid, objsubid) = (catalog, id, 0) AND deptype IN ('e', 'i', 'P'));
SET quote_all_identifiers = off`

// compareCopy fails if the copy's schema has changed since its restore, or if its outline is not the source's.
func (j *job) compareCopy(ctx context.Context) error {
	changes, err := j.schemaChanges(ctx, copySide, j.dst)
	if err == nil && len(changes) == 0 {
		var theirs, ours fingerprint
		err = together(ctx, func(ctx context.Context) (err error) { theirs, err = j.src.pairs(ctx, outline); return err },
			func(ctx context.Context) (err error) { ours, err = j.dst.pairs(ctx, outline); return err })
		if changes := ours.changesSince(theirs); err == nil && len(changes) > 0 {
			return session.Fail("The copy's schema differs from the source's: %s.\nRun --abandon, and begin again",
				session.Printable(some(changes)))
		}
	}
	if err != nil || len(changes) == 0 {
		return err
	}
	return session.Fail("The schema of the database %s was changed: %s.\nUndo that, or run --abandon and begin again",
		staging, session.Printable(some(changes)))
}
