package dbimport

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
)

const (
	// ownRelations selects the relations that pg_dump dumps as c, and their schemas as n. Conditions may follow.
	ownRelations = ` FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
		WHERE n.nspname !~ '^pg_' AND n.nspname NOT IN ('information_schema', '` + staging + `')
		AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e') `
	// configRelations selects the tables and sequences of extensions that have the user's data, with the condition for its rows.
	configRelations = ` FROM pg_extension e, unnest(e.extconfig, e.extcondition) AS config (rel, condition), pg_class c, pg_namespace n
		WHERE c.oid = config.rel AND n.oid = c.relnamespace `
	// quotedName is the name of c for any version, and plainName for people.
	quotedName = `'"' || replace(n.nspname, '"', '""') || '"."' || replace(c.relname, '"', '""') || '"'`
	plainName  = `c.oid::regclass::text`
	// storedColumns lists the columns of c that COPY takes.
	storedColumns = `(SELECT string_agg('"' || replace(attname, '"', '""') || '"', ', ' ORDER BY attnum) FROM pg_attribute
		WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped AND attgenerated = '')`
)

// table is one that has rows of its own: not a partitioned one, but its partitions.
type table struct {
	// name and columns are SQL, and label is for people.
	name, label, columns string
	// filter is a WHERE clause, or empty.
	filter string
	bytes  int64
}

// sourceTables lists the source's tables, the smallest first.
func (j *job) sourceTables(ctx context.Context) ([]table, error) {
	return listTables(ctx, j.src, `'', pg_table_size(c.oid)`+ownRelations+`AND c.relkind = 'r' ORDER BY 5, 1`)
}

func listTables(ctx context.Context, c *conn, rest string) (tables []table, err error) {
	rows, err := c.rows(ctx, `SELECT `+quotedName+`, `+plainName+`, `+storedColumns+`, `+rest)
	for _, r := range rows {
		tables = append(tables, table{name: r[0], label: r[1], columns: r[2], filter: r[3], bytes: number(r[4])})
	}
	return tables, err
}

// only lists tables without their children, for a statement.
func only(tables []table) string {
	names := make([]string, len(tables))
	for i, t := range tables {
		names[i] = "ONLY " + t.name
	}
	return strings.Join(names, ", ")
}

// copyRows adds a table's rows in the source to the copy. They travel in the database's encoding, as in a dump.
func (j *job) copyRows(ctx context.Context, t table) error {
	with := " (ENCODING " + literal(j.src.pg.ParameterStatus("server_encoding")) + ")"
	into := t.name
	if t.columns != "" {
		into += " (" + t.columns + ")"
	}
	r, w := io.Pipe()
	var sending sync.WaitGroup
	var sent error
	sending.Go(func() {
		rows := bufio.NewWriterSize(w, 60<<10) // or each row would be a packet
		_, sent = j.src.pg.CopyTo(ctx, rows, "COPY (SELECT "+t.columns+" FROM ONLY "+t.name+" "+t.filter+") TO STDOUT"+with)
		if sent == nil {
			sent = rows.Flush()
		}
		w.CloseWithError(sent)
	})
	_, err := j.dst.pg.CopyFrom(ctx, r, "COPY "+into+" FROM STDIN"+with)
	r.Close()
	sending.Wait()
	if sent != nil && !errors.Is(sent, io.ErrClosedPipe) {
		err = sent
	}
	if code(err) == "42883" || code(err) == "42P01" {
		err = fmt.Errorf("%w\nA function of a constraint or index needs a search_path: on the source, run ALTER FUNCTION … SET search_path", err)
	}
	if err != nil {
		return fmt.Errorf("copy %s: %w", t.label, err)
	}
	return nil
}

// copyExtensionRows replaces the user's rows in the tables of extensions, such as PostGIS's spatial_ref_sys. Only their owner
// could publish them, and that is a superuser. Each version of an extension has its own condition for those rows.
func (j *job) copyExtensionRows(ctx context.Context) error {
	const query = `config.condition, 0` + configRelations + `AND c.relkind = 'r'`
	theirs, err := listTables(ctx, j.src, query)
	if err != nil || len(theirs) == 0 {
		return err
	}
	ours, err := listTables(ctx, j.dst, query)
	if err != nil {
		return err
	}
	for _, t := range theirs {
		filter := t.filter
		if i := slices.IndexFunc(ours, func(o table) bool { return o.name == t.name }); i >= 0 {
			filter = ours[i].filter
		}
		if err := j.dst.exec(ctx, "DELETE FROM ONLY "+t.name+" "+filter); err != nil {
			return err
		}
		if err := j.copyRows(ctx, t); err != nil {
			return err
		}
	}
	return nil
}

// copySequences gives each sequence the source's state. pg_sequences would not do: it hides the value of one that was restarted.
func (j *job) copySequences(ctx context.Context) error {
	names, err := j.src.list(ctx, `SELECT `+quotedName+ownRelations+`AND c.relkind = 'S'
		UNION SELECT `+quotedName+configRelations+`AND c.relkind = 'S'`)
	if err != nil {
		return err
	}
	for batch := range slices.Chunk(names, 500) { // a transaction has room for only so many locks
		var reads, writes strings.Builder
		for _, name := range batch {
			fmt.Fprintf(&reads, "SELECT %s, last_value, is_called FROM %s;", literal(name), name)
		}
		states, err := j.src.rows(ctx, reads.String())
		if err != nil {
			return err
		}
		for _, s := range states {
			fmt.Fprintf(&writes, "SELECT setval(%s, %s, %s);", literal(s[0]), literal(s[1]), literal(s[2]))
		}
		if err := j.dst.exec(ctx, writes.String()); err != nil {
			return err
		}
	}
	return nil
}
