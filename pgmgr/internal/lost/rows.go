package lost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// Saver saves the rows of lost commits. The server must be shut down cleanly, and not as a standby.
type Saver struct {
	WAL
	// Member is the name of the server's member.
	Member     string
	Commits    Commits
	SingleUser SingleUser
	// Dir is the directory to create. Bytes and Limit bound the size of the rows, and the time.
	Dir   string
	Bytes int64
	Limit time.Duration

	// pages is how many more the reader may read.
	pages     int
	databases []*database
	// unsaved lists what was not saved. messages are PostgreSQL's.
	unsaved  []string
	messages pgproc.Tail
}

// Save saves what it can, and lists the rest in the summary. It fails only if it can't write that. The data directory may
// need crash recovery afterwards.
func (s *Saver) Save(ctx context.Context) (events.SavedRows, error) {
	if err := errors.Join(os.RemoveAll(s.Dir), os.Mkdir(s.Dir, 0o700)); err != nil {
		return events.SavedRows{}, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, s.Limit, fmt.Errorf("regent.save_lost_rows (%s) has passed", s.Limit))
	defer cancel()
	s.messages.Max = 8 << 10
	if n := len(s.Commits.prepared); n > 0 {
		s.miss("prepared transactions that were not committed: %d", n)
	}
	if err := errors.Join(s.shareRoom(), s.listCommits()); err != nil {
		return events.SavedRows{}, errors.Join(err, os.RemoveAll(s.Dir))
	}
	if err := s.saveAll(ctx, s.find(ctx)); err != nil {
		s.miss("all rows: %v", err)
	}
	count := s.takeStock()
	if err := errors.Join(os.Remove(filepath.Join(s.Dir, reserveFile)), s.describe()); err != nil {
		return events.SavedRows{}, errors.Join(err, os.RemoveAll(s.Dir))
	}
	return events.SavedRows{Folder: s.Dir, Count: count, Unsaved: len(s.unsaved)}, nil
}

// takeStock counts the saved rows, lists the tables that may lack some, and forgets those that have none.
func (s *Saver) takeStock() (count int) {
	for _, d := range s.databases {
		for _, t := range d.tables {
			count += t.rows
			if t.cut != nil {
				s.miss("%s: any rows beyond the %d that are saved, of %d writes found: %v", d.title(t), t.rows, t.written, t.cut)
			}
		}
		d.tables = slices.DeleteFunc(d.tables, func(t *table) bool { return t.rows == 0 })
		d.names = map[string]int{}
		for _, t := range d.tables {
			d.names[t.name]++
		}
	}
	s.databases = slices.DeleteFunc(s.databases, func(d *database) bool { return len(d.tables) == 0 })
	return count
}

func (s *Saver) miss(format string, args ...any) {
	s.unsaved = append(s.unsaved, strings.TrimSuffix(fmt.Sprintf(format, args...), ": "))
}

// find reads in the WAL where the rows are. It leaves at least a third of the time for saving them.
func (s *Saver) find(ctx context.Context) *changes {
	c, began := &changes{&s.Commits, map[file]*change{}, maxPlaces}, time.Now()
	tooLong := errors.New("reading the WAL took its share of regent.save_lost_rows")
	after, cancel := context.WithTimeoutCause(ctx, s.Limit/2, tooLong)
	defer cancel()
	for _, err := range []error{s.Commits.unread, c.afterFork(after, s.WAL)} {
		if err != nil {
			s.miss("further changes of ANY table, also of those above: %v", err)
		}
	}
	before, cancel := context.WithTimeoutCause(ctx, (s.Limit-time.Since(began))/3, tooLong)
	defer cancel()
	if err := c.beforeFork(before, s.WAL); err != nil {
		s.miss("any rows that a lost transaction wrote long before the fork: %v", err)
	}
	return c
}

// saveAll goes through the databases, the least changed first, and saves their small portions. The large ones come last.
func (s *Saver) saveAll(ctx context.Context, c *changes) error {
	listed, err := s.ask(ctx, "template1", listDatabases)
	if err != nil {
		return err
	}
	databases, files, rows := parseDatabases(listed), map[uint32][]file{}, map[uint32]int{}
	for f, change := range c.files {
		files[f.database] = append(files[f.database], f)
		for _, p := range change.written {
			rows[f.database] += p.rows
		}
	}
	var large []*portion
	leastChanged := func(a, b uint32) int { return cmp.Or(cmp.Compare(rows[a], rows[b]), cmp.Compare(a, b)) }
	for _, oid := range slices.SortedFunc(maps.Keys(files), leastChanged) {
		switch d := databases[oid]; {
		case oid == 0:
			s.miss("changes of roles, databases or other objects that all databases share")
		case d == nil:
			s.miss("the database with OID %d, which was dropped", oid)
		default:
			large = append(large, s.saveSmall(ctx, d, files[oid], c)...)
		}
	}
	s.savePortions(ctx, large)
	return nil
}

var errQuery = errors.New("PostgreSQL reported an error")

// ask returns the rows of one statement.
func (s *Saver) ask(ctx context.Context, database, statement string) (string, error) {
	if ctx.Err() != nil {
		return "", context.Cause(ctx)
	}
	var out strings.Builder
	q := &query{statements: slices.Values([]string{statement}), to: &out}
	err := s.SingleUser.run(ctx, database, &s.messages, q)
	if !q.done {
		return "", cmp.Or(err, errQuery)
	}
	return out.String(), nil
}

// smallCost is so little that it takes neither time nor room from another database.
const smallCost = 5000

// saveSmall saves a database's small portions, and returns the others.
func (s *Saver) saveSmall(ctx context.Context, d *database, files []file, c *changes) (large []*portion) {
	slices.SortFunc(files, func(a, b file) int { return cmp.Compare(a.node, b.node) })
	listed, err := s.ask(ctx, d.name, listTables(files))
	if err != nil {
		s.miss("all rows of the database %s: %v", shown(d.name), err)
		return nil
	}
	tables, byOID := parseTables(listed, files), map[uint32]*change{}
	for f, t := range tables {
		t.database, byOID[t.oid] = d, c.files[f]
	}
	d.tables, s.databases = s.sortOut(d, files, tables, c), append(s.databases, d)
	var small []*portion
	for _, t := range d.tables {
		for _, p := range byOID[t.oid].written {
			if toast := byOID[t.toast]; toast != nil {
				p.chunks = toast.portion(p.bulk).rows
			}
			p.table, t.written = t, t.written+p.rows
			if p.cost() <= smallCost {
				small = append(small, p)
			} else {
				large = append(large, p)
			}
		}
	}
	s.savePortions(ctx, small)
	return large
}

// These are OIDs of PostgreSQL's own.
const (
	firstUserOID                      = 16384
	oidStatistic, oidStatisticExtData = 2619, 3429
	oidLargeObject, oidLargeObjectACL = 2613, 2995
)

// sortOut returns the tables that have rows to save, and notes the changes that can't be saved.
func (s *Saver) sortOut(d *database, files []file, tables map[file]*table, c *changes) (wanted []*table) {
	var catalogs []string
	largeObjects := false
	for _, f := range files {
		t, change := tables[f], c.files[f]
		hasRows := len(change.written)+change.deleted > 0
		switch {
		case t == nil && hasRows:
			s.miss("%s: the rows of file %d, whose table was then dropped, truncated or rewritten", shown(d.name), f.node)
		case t == nil, t.kind != "r" && t.kind != "m": // an index, a sequence, or TOAST, which is read with its table
		case t.oid == oidStatistic, t.oid == oidStatisticExtData, t.oid < firstUserOID && !hasRows:
		case t.oid == oidLargeObject, t.oid == oidLargeObjectACL:
			largeObjects = true
		case t.oid < firstUserOID:
			catalogs = append(catalogs, t.name)
		case t.kind == "m":
			s.miss("%s: the content of this materialized view", d.title(t))
		default:
			if change.unread && t.node != t.oid {
				s.miss("%s: it was truncated, rewritten or moved, so some of its changes may be missing", d.title(t))
			} else if change.unread && !hasRows {
				s.miss("%s: it was created empty, or doesn't use the heap access method", d.title(t))
			}
			if change.deleted > 0 {
				s.miss("%s: deleted rows: %d", d.title(t), change.deleted)
			}
			if len(change.written) > 0 {
				wanted = append(wanted, t)
			}
		}
	}
	if largeObjects {
		s.miss("%s: changes of large objects", shown(d.name))
	}
	slices.Sort(catalogs)
	if len(catalogs) > 0 {
		s.miss("%s: changes of the schema (DDL), in %s", shown(d.name), strings.Join(catalogs, ", "))
	}
	return wanted
}
