package dbimport

import (
	"context"
)

// finding is something on the source that prevents an import, or deserves a warning.
type finding struct {
	// query returns a row for each case. text has %s where their names go.
	query, text string
	// logical is set if a dump has no such trouble.
	logical, warning bool
}

const (
	// keyOf selects the index by which the rows of c are identified.
	keyOf = `FROM pg_index i WHERE indrelid = c.oid AND indisvalid AND indimmediate
		AND (c.relreplident = 'd' AND indisprimary OR c.relreplident = 'i' AND indisreplident)`

	largeObjects = `SELECT count(*) FROM pg_largeobject_metadata HAVING count(*) > 0`
	// ownSlots is true for the slots of any import of this database.
	ownSlots = `database = current_database() AND slot_name ~ '^regent_import_'`
)

func findings() []finding {
	return append(rightsFindings(), replicationFindings()...)
}

func rightsFindings() []finding {
	return []finding{{
		query: `SELECT 'a standby' WHERE pg_is_in_recovery()`,
		text:  "The source is %s. Name its primary.",
	}, {
		query: `SELECT pg_get_userbyid(datdba) FROM pg_database WHERE datname = current_database() AND NOT pg_has_role(datdba, 'USAGE')`,
		text:  "Only the database's owner can close it. Log in as %s, or grant that role to the user.",
	}, {
		query: `SELECT pg_get_userbyid(owner) FROM (SELECT lomowner FROM pg_largeobject_metadata
			UNION SELECT c.relowner` + ownRelations + `AND c.relkind IN ('r', 'p', 'S')) AS o (owner) WHERE NOT pg_has_role(owner, 'USAGE')`,
		text: "Some tables, sequences or large objects belong to other roles. On the source, grant these roles to the user: %s.",
	}, {
		query: `SELECT ` + plainName + allRelations + `AND c.relkind IN ('r', 'S') AND ` + inExtension + `
			AND (c.relkind = 'r' AND pg_relation_size(c.oid) > 0 OR c.oid IN (SELECT unnest(extconfig) FROM pg_extension)
			  OR c.relkind = 'S' AND EXISTS (SELECT FROM pg_depend WHERE classid = c.tableoid AND objid = c.oid AND refclassid = classid
			    AND pg_relation_size(refobjid) > 0)) AND NOT ` + readable,
		text: "The user can't read the data of extensions in %s. Grant SELECT on them and USAGE on their schemas, or drop those extensions.",
	}, {
		query: `SELECT ` + plainName + ` FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid >= 16384
			AND relkind IN ('r', 'S') AND relpersistence <> 't' AND nspname ~ '^(pg_|information_schema$)' AND relname !~ '^sql_'`,
		text: "These tables are in a schema of PostgreSQL's own, which pg_dump leaves out: %s. Move them with ALTER TABLE … SET SCHEMA.",
	}, {
		query: `SELECT ` + plainName + ownRelations + `AND NOT c.relispartition AND c.oid IN (SELECT inhrelid FROM pg_inherits)
			AND (SELECT array_agg(attnum ORDER BY attnum) <> array_agg(attnum ORDER BY (SELECT min(inhseqno * 10000 + p.attnum)
			  FROM pg_inherits JOIN pg_attribute p ON p.attrelid = inhparent WHERE inhrelid = c.oid AND p.attname = a.attname), attnum)
			  FROM pg_attribute a WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped)`,
		text: "pg_dump would change the order of the columns of %s, and so the meaning of SELECT * and INSERT. " +
			"Create these tables again, with the inherited columns first.",
	}, {
		query: `SELECT extname FROM pg_extension WHERE extname IN ('timescaledb', 'citus')`,
		text:  "The extension %s keeps its data in a way of its own. Move the database with that extension's tools.",
	}, {
		query: `SELECT nspname FROM pg_namespace WHERE nspname = '` + staging + `'`,
		text:  "The import needs the name of the source's schema %s. Rename that.",
	}, {
		query: `SELECT 'publication ' || pubname FROM pg_publication WHERE pubname !~ '^regent_import_'
			UNION ALL SELECT 'subscription ' || subname FROM pg_subscription JOIN pg_database d ON d.oid = subdbid
			  WHERE datname = current_database()
			UNION ALL SELECT 'any options of the user mapping of ' || usename || ' for ' || srvname FROM pg_user_mappings WHERE umoptions IS NULL`,
		text: "These are not copied: %s. Create them again after the import.", warning: true,
	}}
}

func replicationFindings() []finding {
	return []finding{{
		query: `SELECT setting FROM pg_settings WHERE name = 'wal_level' AND setting <> 'logical'`, logical: true,
		text: "The source's wal_level is %s. Set it to logical (on RDS: rds.logical_replication = 1), and restart the source. Or use --dump.",
	}, {
		query: `SELECT name FROM pg_settings WHERE
			name = 'max_replication_slots' AND setting::numeric <= (SELECT count(*) FROM pg_replication_slots WHERE (` + ownSlots + `) IS NOT TRUE)
			OR name = 'max_wal_senders' AND setting::numeric < 2 + (SELECT count(*) FROM pg_stat_replication)`, logical: true,
		text: "The import needs a free slot and two WAL senders. Raise the source's %s, and restart it. Or use --dump.",
	}, {
		query: largeObjects, logical: true,
		text: "The source has large objects (%s), which are not replicated. Use --dump.",
	}, {
		query: `SELECT pg_describe_object(tableoid, oid, 0) FROM pg_trigger WHERE tgenabled IN ('A', 'R')
			  AND tgrelid IN (SELECT c.oid` + ownRelations + `)
			UNION ALL SELECT pg_describe_object(tableoid, oid, 0) FROM pg_event_trigger WHERE evtenabled IN ('A', 'R')`, logical: true,
		text: "These would fire a second time in the copy: %s. Enable them without ALWAYS or REPLICA, or use --dump.",
	}, {
		query: `SELECT extname FROM pg_extension WHERE extname = 'pg_partman'`, logical: true, warning: true,
		text: "A partition that %s adds or drops is a change of the schema, after which the import must begin again. " +
			"Have it make enough partitions first, and pause its maintenance until the cut-over.",
	}}
}

func (j *job) checkSource(ctx context.Context, p *plan) error {
	for _, f := range findings() {
		if f.logical && j.Dump {
			continue
		}
		names, err := j.src.list(ctx, f.query+" ORDER BY 1")
		switch {
		case err != nil:
			return err
		case len(names) == 0:
		case f.warning:
			p.warn(f.text, some(names))
		default:
			p.refuse(f.text, some(names))
		}
	}
	return nil
}
