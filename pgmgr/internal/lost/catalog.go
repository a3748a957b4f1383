package lost

import (
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// database is one that the lost commits have changed. tables are those with rows to save, and in the end those with saved rows.
type database struct {
	oid            uint32
	name, encoding string
	tables         []*table
	// names counts the tables with saved rows by their names.
	names map[string]int
}

// table is the relation that a changed file belongs to.
type table struct {
	database           *database
	oid, node, toast   uint32
	kind, schema, name string
	columns            []column
	// written counts the versions of rows in the WAL. rows and size are those of the table's file. cut says why rows may be missing.
	written, rows int
	size          int64
	cut           error
	// torn is set once a write to the file has failed. Nothing after that counts.
	torn bool
}

type column struct {
	name, typ string
	// builtIn is set if every server has the type, and can read the value without looking up an object.
	builtIn bool
}

// hexOf is SQL for a name's bytes, which may be anything.
func hexOf(expression string) string { return "encode(textsend(" + expression + "::text), 'hex')" }

func unhex(s string) string {
	b, _ := hex.DecodeString(s) // hexOf wrote it
	return string(b)
}

var listDatabases = "COPY (SELECT oid, " + hexOf("datname") + ", pg_encoding_to_char(encoding) FROM pg_database) TO STDOUT"

func parseDatabases(out string) map[uint32]*database {
	all := map[uint32]*database{}
	for line := range strings.Lines(out) {
		if f := strings.Fields(line); len(f) == 3 {
			oid, _ := number(f[0])
			all[oid] = &database{oid: oid, name: unhex(f[1]), encoding: f[2]}
		}
	}
	return all
}

// listTables returns a row for each of the files that belongs to a relation, with the file's index. It leaves out virtual
// generated columns, because reading one evaluates the owner's expression.
func listTables(files []file) string {
	var tablespaces, nodes []uint32
	for _, f := range files {
		tablespaces, nodes = append(tablespaces, f.tablespace), append(nodes, f.node)
	}
	return strings.Join(strings.Fields(`COPY (
		SELECT f.i - 1, c.oid, c.relkind, `+hexOf("s.nspname")+`, `+hexOf("c.relname")+`, c.reltoastrelid, coalesce((
			SELECT string_agg(concat_ws(' ', `+hexOf("a.attname")+`, `+hexOf("format_type(a.atttypid, a.atttypmod)")+`,
				t.oid < 10000 AND t.typname !~ '^_?(reg|aclitem|pg_(?!lsn))'), ' ' ORDER BY a.attnum)
			FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
			WHERE a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped AND a.attgenerated <> 'v'), '')
		FROM unnest(`+array(tablespaces)+`::oid[], `+array(nodes)+`::oid[]) WITH ORDINALITY f(tablespace, node, i)
		JOIN pg_class c ON c.oid = pg_filenode_relation(f.tablespace, f.node) JOIN pg_namespace s ON s.oid = c.relnamespace
	) TO STDOUT`), " ")
}

func parseTables(out string, files []file) map[file]*table {
	all := map[file]*table{}
	for line := range strings.Lines(out) {
		f := strings.Fields(line)
		if i, ok := number(f[0]); ok && int(i) < len(files) && len(f) >= 6 {
			t := &table{node: files[i].node, kind: f[2], schema: unhex(f[3]), name: unhex(f[4])}
			t.oid, _ = number(f[1])
			t.toast, _ = number(f[5])
			for c := f[6:]; len(c) >= 3; c = c[3:] {
				t.columns = append(t.columns, column{unhex(c[0]), unhex(c[1]), c[2] == "t"})
			}
			all[files[i]] = t
		}
	}
	return all
}

func array[T any](values []T) string {
	words := make([]string, len(values))
	for i, v := range values {
		words[i] = fmt.Sprint(v)
	}
	return "'{" + strings.Join(words, ",") + "}'"
}

// statements copy out the visible rows, each after its transaction id. The places must be sorted by block.
func (p *portion) statements(emit func(string) bool) {
	t := p.table
	// The planner evaluates the immutable functions in index expressions and statistics, which would run the owner's code
	// as a superuser. So they are hidden from it until the transaction is rolled back.
	hide := []string{
		fmt.Sprintf("UPDATE pg_class SET relhasindex = false WHERE oid = %d AND EXISTS "+
			"(SELECT FROM pg_index WHERE indrelid = %[1]d AND (indexprs IS NOT NULL OR indpred IS NOT NULL))", t.oid),
		fmt.Sprintf("DELETE FROM pg_statistic_ext WHERE stxrelid = %d", t.oid),
	}
	if !emit(hide[0]) || !emit(hide[1]) {
		return
	}
	columns := "xmin"
	for _, c := range t.columns {
		columns += ", " + identifier(c.name)
	}
	const perStatement, perBlock = 100_000, 300 // rows to look for
	for rest := p.places; len(rest) > 0; {
		var tids []string
		var blocks, xids []uint32
		for block := rest[0].block; len(rest) > 0 && (rest[0].block == block || len(tids)+perBlock*len(blocks) < perStatement); rest = rest[1:] {
			at := rest[0]
			block, xids = at.block, append(xids, at.xid)
			if at.offset == 0 {
				blocks = append(blocks, at.block)
			} else {
				tids = append(tids, fmt.Sprintf(`"(%d,%d)"`, at.block, at.offset))
			}
		}
		// A TID scan skips repeated TIDs. IS TRUE keeps the subquery from becoming a join, and has it hashed.
		if !emit(fmt.Sprintf("COPY (SELECT %s FROM ONLY %s.%s WHERE ctid = ANY (%s::tid[] || ARRAY("+
			"SELECT format('(%%s,%%s)', b, o)::tid FROM unnest(%s::int8[]) b, generate_series(1, current_setting('block_size')::int / 28) o))"+
			" AND (xmin::text::int8 IN (SELECT unnest(%s::int8[]))) IS TRUE) TO STDOUT",
			columns, identifier(t.schema), identifier(t.name), array(tids), array(slices.Compact(blocks)), array(slices.Compact(xids)))) {
			return
		}
	}
}

// title names a table in the summary.
func (d *database) title(t *table) string {
	return shown(d.name) + "." + shown(t.schema) + "." + shown(t.name)
}

// shown returns a name in a form that is safe on a terminal.
func shown(name string) string {
	if !strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '_' }) {
		return name
	}
	return strconv.Quote(name)
}
