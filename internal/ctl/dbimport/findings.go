package dbimport

import (
	"context"
	"strings"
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
	// keyless is true for a table c whose UPDATE and DELETE fail while it is published.
	keyless = `c.relkind = 'r' AND c.relreplident <> 'f' AND NOT EXISTS (SELECT ` + keyOf + `)`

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
		query: `SELECT DISTINCT pg_get_userbyid(c.relowner)` + ownRelations + `AND c.relkind IN ('r', 'p', 'S')
			AND NOT pg_has_role(c.relowner, 'USAGE')`,
		text: "Some tables or sequences belong to other roles. On the source, grant these roles to the user: %s.",
	}, {
		query: `SELECT ` + plainName + configRelations + `AND NOT (has_table_privilege(c.oid, 'SELECT') AND has_schema_privilege(n.oid, 'USAGE'))`,
		text:  "The user can't read the data of extensions in %s. Grant SELECT on them, or drop those extensions.",
	}, {
		query: `SELECT ` + plainName + ownRelations + `AND c.relkind = 'r' AND row_security_active(c.oid)`,
		text: "Row-level security hides rows of %s from the user. Give it BYPASSRLS and use --dump, " +
			"or run ALTER TABLE … NO FORCE ROW LEVEL SECURITY until the import is done.",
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
			UNION ALL SELECT 'the options of a user mapping for ' || srvname FROM pg_user_mappings WHERE umoptions IS NULL`,
		text: "These are not copied: %s. Create them again after the import.", warning: true,
	}}
}

func replicationFindings() []finding {
	return []finding{{
		query: `SELECT setting FROM pg_settings WHERE name = 'wal_level' AND setting <> 'logical'`, logical: true,
		text: "The source's wal_level is %s. Set it to logical (on RDS: rds.logical_replication = 1), and restart the source. Or use --dump.",
	}, {
		query: `SELECT name FROM pg_settings WHERE
			name = 'max_replication_slots' AND setting::numeric < 3 + (SELECT count(*) FROM pg_replication_slots WHERE (` + ownSlots + `) IS NOT TRUE)
			OR name = 'max_wal_senders' AND setting::numeric < 3 + (SELECT count(*) FROM pg_stat_replication)`, logical: true,
		text: "The import needs three free slots and WAL senders. Raise the source's %s, and restart it. Or use --dump.",
	}, {
		query: `SELECT ` + plainName + ownRelations + `AND c.relpersistence = 'p' AND ` + keyless, logical: true,
		text: "These tables have no replica identity, so replication would make their UPDATE and DELETE fail on the source: %s. " +
			"Add a primary key, or run ALTER TABLE … REPLICA IDENTITY FULL. Or use --dump.",
	}, {
		query: `SELECT ` + plainName + ownRelations + `AND c.relkind = 'r' AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid
			AND attgenerated <> '' AND NOT attisdropped AND (c.relreplident = 'f' OR EXISTS (SELECT ` + keyOf + ` AND attnum = ANY (indkey))))`,
		text:    "The replica identity of %s includes a generated column, which is not replicated. Use a key without it, or use --dump.",
		logical: true,
	}, {
		query: largeObjects, logical: true,
		text: "The source has large objects (%s), which are not replicated. Use --dump.",
	}, {
		query: `SELECT ` + plainName + ownRelations + `AND c.relkind = 'r' AND c.relpersistence = 'u'`, logical: true,
		text: "Unlogged tables are not replicated: %s. Run ALTER TABLE … SET LOGGED, or use --dump.",
	}, {
		query:   `SELECT ` + plainName + ownRelations + `AND c.relrowsecurity AND c.relforcerowsecurity AND NOT row_security_active(c.oid)`,
		text:    "A subscription can't write to %s. Run ALTER TABLE … NO FORCE ROW LEVEL SECURITY until the import is done, or use --dump.",
		logical: true,
	}, {
		query: `SELECT pg_describe_object(tableoid, oid, 0) FROM pg_trigger WHERE tgenabled IN ('A', 'R')
			UNION ALL SELECT pg_describe_object(tableoid, oid, 0) FROM pg_event_trigger WHERE evtenabled IN ('A', 'R')`, logical: true,
		text: "These would fire a second time in the copy: %s. Enable them without ALWAYS or REPLICA, or use --dump.",
	}, {
		query: `SELECT conname FROM pg_constraint WHERE contype IN ('c', 'n') AND NOT convalidated`, logical: true, warning: true,
		text: "These constraints are NOT VALID, and the copy fails at an old row that violates one: %s. Validate or drop them, or use --dump.",
	}}
}

func (j *job) checkSource(ctx context.Context, p *plan) error {
	for _, f := range findings() {
		if f.logical && j.dump {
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
	return j.checkMoney(ctx, p)
}

// checkMoney compares the text of the type money, in which its values travel.
func (j *job) checkMoney(ctx context.Context, p *plan) error {
	const sample = `SELECT '-1234567'::numeric::money, current_setting('lc_monetary')`
	theirs, err := j.src.rows(ctx, sample+ownRelations+
		`AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND atttypid IN ('money'::regtype, 'money[]'::regtype)) LIMIT 1`)
	if err != nil || len(theirs) == 0 {
		return err
	}
	ours, err := j.admin.value(ctx, sample)
	if err == nil && strings.TrimSpace(ours) != strings.TrimSpace(theirs[0][0]) {
		p.refuse("The source writes money as %s, and the cluster as %s. Set the cluster's lc_monetary to %s.", theirs[0][0], ours, theirs[0][1])
	}
	return err
}
