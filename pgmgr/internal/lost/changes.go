package lost

import (
	"context"
	"errors"
	"slices"
)

// file identifies a relation's file, as WAL does. The database of a shared catalog is 0.
type file struct{ tablespace, database, node uint32 }

// change is what the lost commits did to one file.
type change struct {
	written []*portion
	deleted int
	// unread is set if the file is new, or was written by records that name no rows.
	unread bool
}

// portion is the rows that transactions of one bulk wrote to one file. Small portions are saved first, so a bulk job crowds out
// no other rows, not even in its own table. A row has one writer, and so is in one portion.
type portion struct {
	bulk   uint8
	places []place
	// rows counts the versions that were written, and chunks those in the table's TOAST.
	rows, chunks int
	// cut says why places were left out.
	cut error

	table *table
	query query
}

// cost estimates the time and room for saving it, in narrow rows.
func (p *portion) cost() int { return p.rows + 20*p.chunks }

func (c *change) portion(bulk uint8) *portion {
	for _, p := range c.written {
		if p.bulk == bulk {
			return p
		}
	}
	c.written = append(c.written, &portion{bulk: bulk})
	return c.written[len(c.written)-1]
}

// place is where a transaction put a row. Offset 0 stands for any in the block.
type place struct{ block, offset, xid uint32 }

// wrote notes a row. A run of rows in one block becomes one place, or a bulk load would take a gigabyte of memory.
func (p *portion) wrote(at place) {
	const run = 16
	n, whole := len(p.places), place{at.block, 0, at.xid}
	switch {
	case n > 0 && p.places[n-1] == whole:
	case n >= run && !slices.ContainsFunc(p.places[n-run:], func(o place) bool { return o.block != at.block || o.xid != at.xid }):
		p.places = append(p.places[:n-run], whole)
	default:
		p.places = append(p.places, at)
	}
}

// maxPlaces bounds the memory. A place takes 12 bytes.
const maxPlaces = 4_000_000

var errTooMany = errors.New("their positions would take too much memory")

// changes collects the changes of the lost commits.
type changes struct {
	commits *Commits
	files   map[file]*change
	// room is how many more places may be kept.
	room int
}

func (c *changes) of(f file) *change {
	one := c.files[f]
	if one == nil {
		one = &change{}
		c.files[f] = one
	}
	return one
}

// afterFork reads the diverged WAL. What it has found before a failure stays.
func (c *changes) afterFork(ctx context.Context, w WAL) error {
	for _, s := range c.commits.smallFirst(w.Fork) {
		err := w.Scan(ctx, s.from, func(r *Record) error {
			if r.lsn >= s.to {
				return errEnough
			}
			if r.effect == createsFile { // it may lack an id, but only a committed file belongs to a table now
				c.of(r.file).unread = true
			}
			c.add(r)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// beforeFork reads backwards, segment by segment, to a record that is older than all lost transactions.
func (c *changes) beforeFork(ctx context.Context, w WAL) error {
	for end, found := w.Fork, false; !found; {
		if end == 0 {
			return errors.New("the WAL begins there")
		}
		begin := w.History.Floor(end - 1)
		err := w.Scan(ctx, begin, func(r *Record) error {
			if r.lsn >= end {
				return errEnough
			}
			found = found || r.effect == tellsNextXID && !precedes(c.commits.oldest, r.xid)
			c.add(r)
			return nil
		})
		if err != nil {
			return err
		}
		end = begin
	}
	return nil
}

func (c *changes) add(r *Record) {
	if r.effect != writesRows && r.effect != deletesRow && r.effect != writesPage {
		return
	}
	switch bulk := c.commits.of(r.xid).bulk; {
	case bulk == 0:
	case r.effect == deletesRow:
		c.of(r.file).deleted++
	case r.effect == writesPage:
		c.of(r.file).unread = true
	default:
		p := c.of(r.file).portion(bulk)
		p.rows += r.rows
		if p.cut != nil {
			return
		}
		before := len(p.places)
		p.wrote(place{r.block, r.offset, r.xid})
		if c.room -= len(p.places) - before; c.room < 0 {
			c.cutLargest()
		}
	}
}

// cutLargest makes room at the cost of the largest portions, which then take no more places.
func (c *changes) cutLargest() {
	keep := 0
	for _, change := range c.files {
		for _, p := range change.written {
			keep = max(keep, len(p.places)*3/4)
		}
	}
	for _, change := range c.files {
		for _, p := range change.written {
			if over := len(p.places) - keep; over > 0 {
				p.places, p.cut, c.room = slices.Clone(p.places[:keep]), errTooMany, c.room+over
			}
		}
	}
}
