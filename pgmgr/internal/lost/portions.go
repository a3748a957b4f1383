package lost

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"math/bits"
	"os"
	"path/filepath"
	"slices"

	"github.com/pgregent/regent/pgmgr/internal/disk"
)

var (
	errTooLarge  = errors.New("the rows would take too much disk space")
	errNoWALRoom = errors.New("pg_wal has no room for reading them")
)

// reserveFile holds room for the summary and the scripts, in case something else fills the disk.
const reserveFile = "reserve"

// shareRoom makes sure that saving can't fill a disk, on which PostgreSQL could then not recover for the rewind. The rows and the
// reader's WAL may be on the same one, so each gets a third.
func (s *Saver) shareRoom() error {
	const page = 8 << 10
	forRows, err := disk.Free(s.Dir)
	forWAL, walErr := disk.Free(s.WALDir)
	s.Bytes, s.pages = min(s.Bytes, forRows/3), int((forWAL-2*int64(s.History.Size))/3/page)
	return errors.Join(err, walErr, disk.WritePrivate(filepath.Join(s.Dir, reserveFile), make([]byte, min(s.Bytes/4, 256<<10))))
}

// fit sorts the places, and keeps as many as the pages allow. The reader may log an image of each page that it reads.
func (p *portion) fit(pages *int) {
	const chunksPerPage = 4
	slices.SortFunc(p.places, func(a, b place) int { return cmp.Compare(a.block, b.block) })
	blocks, used := 0, 0
	for i, at := range p.places {
		if i == 0 || at.block != p.places[i-1].block {
			blocks++
		}
		need := blocks + p.chunks/chunksPerPage*(i+1)/len(p.places)
		if need > *pages {
			p.places, p.cut = p.places[:i], errNoWALRoom
			break
		}
		used = need
	}
	*pages -= used
}

// savePortions saves the smallest first. Those of about one size go by database, because each change of it costs a session.
func (s *Saver) savePortions(ctx context.Context, all []*portion) {
	slices.SortStableFunc(all, func(a, b *portion) int {
		magnitude := bits.Len(uint(a.cost())) - bits.Len(uint(b.cost()))
		return cmp.Or(magnitude, cmp.Compare(a.table.database.oid, b.table.database.oid), a.cost()-b.cost())
	})
	for len(all) > 0 {
		d, n := all[0].table.database, 1
		for n < len(all) && all[n].table.database == d {
			n++
		}
		s.saveInSession(ctx, d, all[:n])
		all = all[n:]
	}
}

func (s *Saver) saveInSession(ctx context.Context, d *database, portions []*portion) {
	out := &rowFiles{left: &s.Bytes}
	path := func(p *portion) string { return filepath.Join(s.Dir, d.fileOf(p.table)) }
	err := context.Cause(ctx)
	if s.Bytes < 0 {
		err = errTooLarge
	}
	if err == nil {
		var queries []*query
		for _, p := range portions {
			p.fit(&s.pages)
			p.query = query{statements: p.statements, to: rowFile{out, path(p)}}
			queries = append(queries, &p.query)
		}
		err = cmp.Or(s.SingleUser.run(ctx, d.name, &s.messages, queries...), out.close(), errQuery)
	}
	for _, p := range portions {
		t, q := p.table, &p.query
		if !q.done {
			p.cut = err
		}
		if q.rows > 0 && (t.torn || disk.Size(path(p)) < t.size+q.size) {
			t.torn, p.cut = true, errors.New("the file could not be written")
		} else {
			t.rows, t.size = t.rows+q.rows, t.size+q.size
		}
		t.cut, p.places = cmp.Or(t.cut, p.cut), nil
	}
	for _, p := range portions {
		if err := p.table.keepWholeRows(path(p)); err != nil {
			p.table.rows, p.table.torn, p.table.cut = 0, true, errors.Join(err, disk.Remove(path(p)))
		}
	}
}

// keepWholeRows cuts off the table's file what was not counted, such as a partial row, and makes the file durable.
func (t *table) keepWholeRows(path string) error {
	if t.rows == 0 {
		return disk.Remove(path)
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return cmp.Or(f.Truncate(t.size), f.Sync(), f.Close())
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
			f.file, f.err = os.OpenFile(f.path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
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
