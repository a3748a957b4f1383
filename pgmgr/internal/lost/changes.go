package lost

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
)

// file identifies a relation's file, as WAL does. The database of a shared catalog is 0.
type file struct{ tablespace, database, node uint32 }

// change is what the lost commits did to one file.
type change struct {
	written []place
	deleted int
	// unread is set if the file is new, or was written by records that name no rows.
	unread bool
}

// place is where a transaction put a row. Offset 0 stands for any in the block.
type place struct{ block, offset, xid uint32 }

// wrote notes a row. A run of rows in one block becomes one place, or a bulk load would take a gigabyte of memory.
func (c *change) wrote(p place) {
	const run = 16
	n, whole := len(c.written), place{p.block, 0, p.xid}
	switch {
	case n > 0 && c.written[n-1] == whole:
	case n >= run && !slices.ContainsFunc(c.written[n-run:], func(o place) bool { return o.block != p.block || o.xid != p.xid }):
		c.written = append(c.written[:n-run], whole)
	default:
		c.written = append(c.written, p)
	}
}

// changes collects the changes of the lost commits.
type changes struct {
	xids  map[uint32]bool
	files map[file]*change
}

func (c changes) of(f file) *change {
	if c.files[f] == nil {
		c.files[f] = &change{}
	}
	return c.files[f]
}

// afterFork reads the diverged WAL.
func (c changes) afterFork(ctx context.Context, w WAL) error {
	return w.scan(ctx, w.Fork, func(r record) error {
		if r.rmgr == "Storage" && r.verb == "CREATE" { // it may lack an id, but only a committed file belongs to a table now
			if f, ok := fileAt(r.detail); ok {
				c.of(f).unread = true
			}
		}
		return c.add(r)
	})
}

// beforeFork reads backwards, segment by segment, to a record that is older than all lost transactions.
func (c changes) beforeFork(ctx context.Context, w WAL, oldest uint32) error {
	for end, found := w.Fork, false; !found; {
		if end == 0 {
			return errors.New("the WAL begins there")
		}
		begin := w.History.Floor(end - 1)
		err := w.scan(ctx, begin, func(r record) error {
			if r.lsn >= end {
				return errEnough
			}
			if next, ok := nextXID(r); ok && !precedes(oldest, next) {
				found = true
			}
			return c.add(r)
		})
		if err != nil {
			return err
		}
		end = begin
	}
	return nil
}

// nextXID returns the next id that was to be assigned when a record was written, if the record proves that.
func nextXID(r record) (uint32, bool) {
	switch {
	case r.rmgr == "Standby" && r.verb == "RUNNING_XACTS":
		return number(between(r.detail, "nextXid ", " "))
	case r.rmgr == "XLOG" && r.verb == "CHECKPOINT_SHUTDOWN":
		return number(between(between(r.detail, "; xid ", ";"), ":", ";")) // after the epoch
	}
	return 0, false
}

func (c changes) add(r record) error {
	if !c.xids[r.xid] {
		return nil
	}
	heap := r.rmgr == "Heap" || r.rmgr == "Heap2"
	writes := heap && (r.verb == "INSERT" || r.verb == "UPDATE" || r.verb == "HOT_UPDATE" || r.verb == "MULTI_INSERT")
	deletes := heap && r.verb == "DELETE"
	opaque := r.rmgr == "Generic" || strings.HasPrefix(r.rmgr, "custom") || r.rmgr == "XLOG" && r.verb == "FPI"
	if !writes && !deletes && !opaque {
		return nil
	}
	f, block, ok := firstBlock(r.detail)
	switch {
	case !ok && !opaque:
		return errFormat
	case !ok:
	case writes:
		c.of(f).wrote(place{block, newOffset(r), r.xid})
	case deletes:
		c.of(f).deleted++
	case !strings.Contains(r.detail, " fork "): // only the main fork has rows. VACUUM logs pages of the others.
		c.of(f).unread = true
	}
	return nil
}

// firstBlock reads "blkref #0: rel 1663/5/16384 blk 7". That is the block of the new row, also in an update.
func firstBlock(detail string) (f file, block uint32, ok bool) {
	ref := between(detail, "blkref #0: rel ", ",")
	ids := strings.Split(between(ref, "", " "), "/")
	if block, ok = number(between(ref, " blk ", " ")); !ok || len(ids) != 3 {
		return f, 0, false
	}
	f.tablespace, _ = number(ids[0])
	f.database, _ = number(ids[1])
	f.node, ok = number(ids[2])
	return f, block, ok
}

// newOffset returns the offset of the new row, or 0 if the record has several. The wording changed in PostgreSQL 16.
func newOffset(r record) uint32 {
	labels := []string{"new off ", "new_off: "}
	switch r.verb {
	case "MULTI_INSERT":
		return 0
	case "INSERT":
		labels = []string{"off ", "off: "}
	}
	for _, label := range labels {
		if n, ok := number(strings.TrimSuffix(between(r.detail, label, " "), ",")); ok {
			return n
		}
	}
	return 0
}

var relationPath = regexp.MustCompile(`^(?:base|pg_tblspc/(\d+)/[^/]+)/(\d+)/(\d+)$`)

// fileAt reads the path of a relation's main fork.
func fileAt(path string) (f file, ok bool) {
	const defaultTablespace = 1663
	m := relationPath.FindStringSubmatch(path)
	if m == nil {
		return f, false
	}
	if f.tablespace, ok = number(m[1]); !ok {
		f.tablespace = defaultTablespace
	}
	f.database, _ = number(m[2])
	f.node, ok = number(m[3])
	return f, ok
}
