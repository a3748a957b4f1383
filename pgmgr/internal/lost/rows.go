package lost

import (
	"bufio"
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
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/instance"
)

// Saver saves the rows of lost commits. The server must be shut down cleanly, and not as a standby.
type Saver struct {
	WAL
	Commits    Commits
	SingleUser SingleUser
	// Dir is the directory to create. Bytes and Limit bound the size of the rows, and the time.
	Dir   string
	Bytes int64
	Limit time.Duration

	databases []*database
	// unsaved lists what was not saved. messages are PostgreSQL's.
	unsaved  []string
	messages instance.Tail
}

var errTooLarge = errors.New("the rows would take too much disk space")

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
	if err := s.saveAll(ctx); err != nil {
		s.miss("all rows: %v", err)
	}
	saved := events.SavedRows{Folder: s.Dir, Unsaved: len(s.unsaved)}
	for _, d := range s.databases {
		for _, t := range d.tables {
			saved.Count += t.query.rows
		}
	}
	if err := s.describe(); err != nil {
		return events.SavedRows{}, errors.Join(err, os.RemoveAll(s.Dir))
	}
	return saved, nil
}

func (s *Saver) miss(format string, args ...any) {
	s.unsaved = append(s.unsaved, strings.TrimSuffix(fmt.Sprintf(format, args...), ": "))
}

func (s *Saver) saveAll(ctx context.Context) error {
	xids, oldest := s.Commits.xids()
	c := changes{xids, map[file]*change{}}
	if err := c.afterFork(ctx, s.WAL); err != nil {
		return err
	}
	// One long transaction must not use up the time of all others.
	early, cancel := context.WithTimeoutCause(ctx, s.Limit/3, errors.New("reading that WAL took a third of regent.save_lost_rows"))
	defer cancel()
	if err := c.beforeFork(early, s.WAL, oldest); err != nil {
		s.miss("any rows that a lost transaction wrote long before the fork: %v", err)
	}
	if err := s.checkRoom(c); err != nil {
		return err
	}
	listed, err := s.ask(ctx, "template1", listDatabases)
	if err != nil {
		return err
	}
	databases, files := parseDatabases(listed), map[uint32][]file{}
	for f := range c.files {
		files[f.database] = append(files[f.database], f)
	}
	for _, oid := range slices.Sorted(maps.Keys(files)) {
		switch d := databases[oid]; {
		case oid == 0:
			s.miss("changes of roles, databases or other objects that all databases share")
		case d == nil:
			s.miss("the database with OID %d, which was dropped", oid)
		default:
			if err := s.saveDatabase(ctx, d, files[oid], c); err != nil {
				s.miss("all rows of the database %s: %v", shown(d.name), err)
			}
		}
	}
	return nil
}

// checkRoom makes sure that the reader can't fill the disk, on which PostgreSQL could then not recover for the rewind. It
// may log an image of each page that it reads.
func (s *Saver) checkRoom(c changes) error {
	const page = 8 << 10
	need := 2 * int64(s.History.Size)
	for _, change := range c.files {
		blocks := map[uint32]bool{}
		for _, p := range change.written {
			blocks[p.block] = true
		}
		need += page * int64(len(blocks))
	}
	if err := disk.Room(s.Config().WALPath(""), need); err != nil {
		return fmt.Errorf("no room in pg_wal for reading them: %w", err)
	}
	free, err := disk.Free(s.Dir)
	s.Bytes = min(s.Bytes, free/2)
	return err
}

var errQuery = errors.New("PostgreSQL reported an error")

// ask returns the rows of one statement.
func (s *Saver) ask(ctx context.Context, database, statement string) (string, error) {
	var out strings.Builder
	q := &query{statements: []string{statement}, to: &out}
	if err := s.SingleUser.run(ctx, database, &s.messages, q); !q.done {
		return "", cmp.Or(err, errQuery)
	}
	return out.String(), nil
}

func (s *Saver) saveDatabase(ctx context.Context, d *database, files []file, c changes) error {
	slices.SortFunc(files, func(a, b file) int { return cmp.Compare(a.node, b.node) })
	listed, err := s.ask(ctx, d.name, listTables(files))
	if err != nil {
		return err
	}
	tables := s.sortOut(d, files, parseTables(listed, files), c)
	if len(tables) == 0 {
		return nil
	}
	out := &rowFiles{left: &s.Bytes}
	var queries []*query
	for _, t := range tables {
		t.query = query{statements: t.statements(), to: rowFile{out, filepath.Join(s.Dir, d.fileOf(t))}}
		queries = append(queries, &t.query)
	}
	err = s.SingleUser.run(ctx, d.name, &s.messages, queries...)
	err = cmp.Or(err, out.close(), errQuery)
	for _, t := range tables {
		q := &t.query
		if lost := keepWholeRows(filepath.Join(s.Dir, d.fileOf(t)), q); lost != nil {
			s.miss("%s: its rows: %v", d.title(t), cmp.Or(out.err, lost))
		} else if !q.done {
			s.miss("%s: any rows beyond the %d that are saved: %v", d.title(t), q.rows, err)
		}
		if q.rows > 0 {
			d.tables = append(d.tables, t)
		}
	}
	if len(d.tables) > 0 {
		s.databases = append(s.databases, d)
	}
	return nil
}

// These are OIDs of PostgreSQL's own.
const (
	firstUserOID                      = 16384
	oidStatistic, oidStatisticExtData = 2619, 3429
	oidLargeObject, oidLargeObjectACL = 2613, 2995
)

// sortOut returns the tables that have rows to save, and notes the changes that can't be saved.
func (s *Saver) sortOut(d *database, files []file, tables map[file]*table, c changes) (wanted []*table) {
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
			if t.change = change; len(change.written) > 0 {
				wanted = append(wanted, t)
			}
		}
	}
	if largeObjects {
		s.miss("%s: changes of large objects", shown(d.name))
	}
	if slices.Sort(catalogs); len(catalogs) > 0 {
		s.miss("%s: changes of the schema (DDL), in %s", shown(d.name), strings.Join(catalogs, ", "))
	}
	return wanted
}

// rowFiles writes the files of one session. Only one is open at a time, because there may be thousands.
type rowFiles struct {
	left   *int64
	file   *os.File
	buffer bufio.Writer
	err    error
}

type rowFile struct {
	*rowFiles
	path string
}

func (f rowFile) Write(p []byte) (int, error) {
	if *f.left -= int64(len(p)); *f.left < 0 {
		return 0, errTooLarge
	}
	if f.file == nil || f.file.Name() != f.path {
		if f.close() == nil {
			f.file, f.err = os.OpenFile(f.path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		}
		if f.err != nil {
			return 0, f.err
		}
		f.buffer.Reset(f.file)
	}
	return f.buffer.Write(p)
}

func (f *rowFiles) close() error {
	if f.file != nil {
		f.err, f.file = errors.Join(f.buffer.Flush(), f.file.Close()), nil
	}
	return f.err
}

// keepWholeRows cuts a partial row off a query's file, and makes the file durable. If the file lacks rows that were
// counted, it is removed and none counts.
func keepWholeRows(path string, q *query) error {
	if q.rows == 0 {
		return disk.Remove(path)
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err == nil {
		if disk.Size(path) < q.size {
			err = errors.New("the file could not be written")
		}
		err = cmp.Or(err, f.Truncate(q.size), f.Sync(), f.Close())
	}
	if err != nil {
		q.rows, err = 0, errors.Join(err, disk.Remove(path))
	}
	return err
}
