package lost

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// These are the files beside the rows.
const (
	summaryFile = "summary.txt"
	commitsFile = "commits.copy"
	loadFile    = "load.sql"
)

// fileOf names a table's file by OIDs, because a name may have any character.
func (d *database) fileOf(t *table) string { return fmt.Sprintf("%d-%d.copy", d.oid, t.oid) }

func (d *database) loadFile() string { return fmt.Sprintf("load-%d.sql", d.oid) }

// describe writes the scripts and the summary.
func (s *Saver) describe() error {
	files := [][2]string{{loadFile, loadAll(s.databases, len(s.unsaved) > 0)}}
	for _, d := range s.databases {
		files = append(files, [2]string{d.loadFile(), d.load()})
	}
	for _, f := range append(files, [2]string{summaryFile, s.summary()}) {
		if err := disk.WritePrivate(filepath.Join(s.Dir, f[0]), []byte(f[1])); err != nil {
			return err
		}
	}
	return nil
}

// listCommits writes a line for each transaction and subtransaction: its id, that of its transaction, and the commit's time. It
// leaves most of the room to the rows.
func (s *Saver) listCommits() error {
	const longestLine = 52
	list := s.Commits.list[:min(int64(len(s.Commits.list)), s.Bytes/4/longestLine)]
	s.Bytes -= int64(len(list)) * longestLine
	if len(list) < s.Commits.ids {
		s.miss("the commit times of the last %d transactions and subtransactions: there are too many", s.Commits.ids-len(list))
	}
	f, err := os.OpenFile(filepath.Join(s.Dir, commitsFile), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	w := bufio.NewWriter(f) // it keeps the first error
	for _, one := range list {
		_, _ = fmt.Fprintf(w, "%d\t%d\t%s\n", one.xid, one.top, time.UnixMicro(one.micros).UTC().Format("2006-01-02 15:04:05.000000-07"))
	}
	return errors.Join(w.Flush(), f.Sync(), f.Close())
}

func (s *Saver) summary() string {
	var saved []string
	for _, d := range s.databases {
		for _, t := range d.tables {
			line := fmt.Sprintf("%s: %d in %s, loaded as %s", d.title(t), t.rows, d.fileOf(t), shown(d.reviewName(t)))
			if t.cut != nil {
				line += " (INCOMPLETE)"
			}
			saved = append(saved, line)
		}
	}
	list := func(lines []string) string {
		if len(lines) == 0 {
			return "  nothing\n"
		}
		return "  " + strings.Join(lines, "\n  ") + "\n"
	}
	text := fmt.Sprintf(`%s lost %s, after %s.
%s lists them.

Saved rows (the last version of each inserted or updated row):
%s
NOT saved:
%s
Never saved, and not listed above: the values of sequences, and unlogged tables.

To load the rows into a new schema lost_rows of their databases, run this here:
  regent psql -f %s
lost-rows.md in the manual has the steps.
The primary may have reused their keys, or changed the same rows. Review them before you apply any.
`, s.Member, s.Commits.Counted(), s.Fork, commitsFile, list(saved), list(s.unsaved), loadFile)
	if len(s.messages.Buf) > 0 {
		text += "\nPostgreSQL's last messages:\n" + strings.Map(func(r rune) rune {
			if r < ' ' && r != '\n' {
				return ' '
			}
			return r
		}, s.messages.String())
	}
	return text
}

// loadAll is the script that connects to each database, and runs its script. It fails at the end if one doesn't exist.
func loadAll(databases []*database, partial bool) string {
	var b strings.Builder
	b.WriteString("-- Loads the saved rows into a new schema of each database. Run it with psql -f, in this directory.\n" +
		"-- The schema is lost_rows, unless you add -v schema=NAME.\n\\set ON_ERROR_STOP on\n\\set QUIET on\n\\set missing false\n")
	for _, d := range databases {
		fmt.Fprintf(&b, `
SET client_encoding = SQL_ASCII;
SET ROLE NONE;
SET search_path = pg_catalog;
SELECT EXISTS (SELECT FROM pg_database WHERE %s = '%x') AS found \gset
\if :found
\connect -reuse-previous=on %s
\ir %s
\else
\set missing true
\echo %s
\endif
`, hexOf("datname"), d.name, argument(connectTo(d.name)), d.loadFile(),
			argument(fmt.Sprintf("The database %s does not exist. Load its rows into another one with %s.", shown(d.name), d.loadFile())))
	}
	if partial {
		b.WriteString("\n\\echo NOT every change was saved: see " + summaryFile + "\n")
	}
	b.WriteString("\n\\if :missing\nDO $$BEGIN RAISE 'the rows of a database that does not exist were not loaded'; END$$;\n\\endif\n")
	return b.String()
}

// connectTo names a database for \connect, which removes double quotes as from an identifier. A connection string is only the last
// resort, because psql 12.3 forgets the password when it is given one.
func connectTo(name string) string {
	if strings.Contains(name, "=") || strings.Contains(name, "://") {
		name = pgconf.Conninfo{}.Add("dbname", name).String()
	}
	return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
}

// argument quotes an argument of one of psql's commands.
func argument(s string) string {
	return "'" + escape(s, `\%03o`, func(b byte) bool { return special(b) || b == '\'' || b > '~' }) + "'"
}

const (
	commitsTable = "lost_commits"
	// loadingTable is a table's name until it is filled, because \copy can't take every name.
	loadingTable = "lost_rows_loading"
	maxColumns   = 1600
)

// load is the script that loads a database's rows. It depends on no object of the user's.
func (d *database) load() string {
	var b strings.Builder
	fmt.Fprintf(&b, `-- Loads the saved rows of the database %s into a new schema of the current database.
-- The tables are unlogged, so that no publication sends them. Row-level security keeps other roles out.
\set ON_ERROR_STOP on
\set QUIET on
\if :{?schema}
\else
\set schema lost_rows
\endif
SET client_encoding = '%s';
BEGIN READ WRITE;
SET LOCAL ROLE NONE;
SET LOCAL statement_timeout = 0;
SET LOCAL default_table_access_method = heap;
SET LOCAL search_path = pg_catalog, :"schema";
SET LOCAL standard_conforming_strings = on;
SET LOCAL array_nulls = on;
SET LOCAL lc_monetary = 'C';
SET LOCAL intervalstyle = postgres;
SET LOCAL xmloption = content;
SELECT count(set_config(name, '0', true)) AS lifted FROM pg_settings
  WHERE name IN ('lock_timeout', 'idle_in_transaction_session_timeout', 'transaction_timeout') \gset
CREATE SCHEMA :"schema";
`, shown(d.name), d.encoding)
	fill := func(name, columns, file string) {
		fmt.Fprintf(&b, "\nCREATE UNLOGGED TABLE :\"schema\".%s (%s);\n\\copy %[1]s FROM '%[3]s'\n"+
			"ALTER TABLE %[1]s ENABLE ROW LEVEL SECURITY;\nALTER TABLE %[1]s RENAME TO %[4]s;\n", loadingTable, columns, file, identifier(name))
	}
	fill(commitsTable, "lost_xid bigint, top_xid bigint, committed_at timestamptz", commitsFile)
	for _, t := range d.tables {
		if len(t.columns) >= maxColumns {
			fmt.Fprintf(&b, "\n\\echo %s\n", argument(d.fileOf(t)+" is not loaded: it has too many columns for a table."))
			continue
		}
		fill(d.reviewName(t), t.reviewColumns(), d.fileOf(t))
		fmt.Fprintf(&b, "COMMENT ON TABLE :\"schema\".%s IS %s;\n", identifier(d.reviewName(t)), literal("lost rows of "+t.schema+"."+t.name))
	}
	fmt.Fprintf(&b, "\nCOMMIT;\n\\echo Loaded the rows of %s into the schema :schema\n", argument(shown(d.name)))
	return b.String()
}

// reviewName is the table's own name. If that is taken, the OID goes in front, where no truncation cuts it off.
func (d *database) reviewName(t *table) string {
	if d.names[t.name] > 1 || t.name == commitsTable || t.name == loadingTable {
		return fmt.Sprintf("%d_%s", t.oid, t.name)
	}
	return t.name
}

// reviewColumns defines the transaction id and the table's columns. A type that isn't built in becomes text, because the
// primary may lack it or one of its values, and because a domain would run its owner's code.
func (t *table) reviewColumns() string {
	xid := "lost_xid"
	for slices.ContainsFunc(t.columns, func(c column) bool { return c.name == xid }) {
		xid = "_" + xid
	}
	out := xid + " bigint"
	for _, c := range t.columns {
		if !c.builtIn {
			c.typ = "text"
		}
		out += ", " + identifier(c.name) + " " + c.typ
	}
	return out
}
