// Package walread finds where WAL records begin and end. It knows only the headers of pages and records, which have been
// the same since PostgreSQL 9.5, and verifies them as recovery does. So a failover or a rejoin needs no pg_waldump.
package walread

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// Record is a whole record with the right checksum. The next one may begin at End.
type Record struct {
	Start, End    events.LSN
	manager, info byte
}

const managerXLOG, managerTransaction = 0, 1

// IsShutdown reports whether the record is a shutdown checkpoint.
func (r Record) IsShutdown() bool { return r.manager == managerXLOG && r.info&0xF0 == 0 }

func (r Record) isSwitch() bool { return r.manager == managerXLOG && r.info&0xF0 == 0x40 }

func (r Record) overwrites() bool { return r.manager == managerXLOG && r.info&0xF0 == 0xD0 }

// Settles reports whether the record commits or prepares a transaction, or ends a prepared one.
func (r Record) Settles() bool {
	const commit, prepare, commitPrepared, abortPrepared = 0x00, 0x10, 0x30, 0x40
	return r.manager == managerTransaction && slices.Contains([]byte{commit, prepare, commitPrepared, abortPrepared}, r.info&0x70)
}

// WAL is the segments of one timeline in a directory. Control supplies their sizes.
type WAL struct {
	Dir      string
	Control  pgdata.Control
	Timeline events.Timeline
	// Segment, if set, names the segment of a position in place of Timeline. So a scan can follow switches.
	Segment func(events.LSN) string
}

// Content is what a record says. Body is what follows its header, and has Length bytes unless it is cut off after bodyKept.
type Content struct {
	Manager, Info byte
	XID           uint32
	Body          []byte
	Length        int
}

// bodyKept is more than any record about pages has. A commit is kept whole, for its list of subtransactions.
const bodyKept = 2 << 20

// Scan passes the records that begin at or after a position to visit, until that returns false or the WAL ends. It ends at
// a missing or recycled segment, and at a record that is not whole. After an error the end is unknown.
func (w WAL) Scan(ctx context.Context, from events.LSN, visit func(Record) bool) error {
	return w.Read(ctx, from, func(r Record, _ Content) bool { return visit(r) })
}

// Read is Scan with each record's content, which is valid until visit returns.
func (w WAL) Read(ctx context.Context, from events.LSN, visit func(Record, Content) bool) error {
	if w.Segment == nil {
		w.Segment = func(at events.LSN) string { return w.Control.WALFile(w.Timeline, at) }
	}
	if w.Control.WALBlockSize <= pgdata.WALLongHeader || w.Control.WALSegmentSize < w.Control.WALBlockSize {
		return errors.New("the sizes of WAL pages and segments are unknown")
	}
	r := reader{WAL: w, page: make([]byte, w.Control.WALBlockSize)}
	defer r.close()
	err := r.seek(ctx, from)
	for err == nil {
		var record Record
		if record, err = r.next(ctx); err == nil && record.Start >= from && !visit(record, r.content) {
			return nil
		}
	}
	if errors.Is(err, errEnd) {
		return nil
	}
	return err
}

// Foreign reports whether the segment of the last checkpoint has content that Scan can't read, as in a variant of PostgreSQL
// that encrypts its WAL. That Scan finds no record then proves nothing.
func Foreign(ctx context.Context, dir string, c pgdata.Control) bool {
	header, begins := make([]byte, addressAt+8), c.CheckpointLSN-c.CheckpointLSN%events.LSN(max(c.WALSegmentSize, 1))
	if pgdata.ReadAt(filepath.Join(dir, c.WALFile(c.CheckpointTL, begins)), header, 0) != nil {
		return false
	}
	address := events.LSN(order.Uint64(header[addressAt:]))
	if unused := address < begins && address%events.LSN(max(c.WALSegmentSize, 1)) == 0; unused { // zeros, or recycled
		return false
	}
	for _, from := range []events.LSN{c.CheckpointLSN, begins} {
		found := false
		wal := WAL{Dir: dir, Control: c, Timeline: c.CheckpointTL}
		if err := wal.Scan(ctx, from, func(Record) bool { found = true; return false }); found || err != nil {
			return false
		}
	}
	return true
}

// These are offsets and flags in a page's header (xlog_internal.h), and offsets in a record's (xlogrecord.h).
const (
	flagsAt, addressAt, remainingAt = 2, 8, 16
	flagContinues                   = 0x1

	xidAt, previousAt, infoAt, managerAt, sumAt = 4, 8, 16, 17, 20
	alignment                                   = 8
)

var (
	order = binary.NativeEndian

	errEnd      = errors.New("the WAL ends")
	errCutShort = fmt.Errorf("%w: the next page does not continue the record", errEnd)
)

// reader holds one page at a time, because a record may have a gigabyte.
type reader struct {
	WAL
	file *os.File
	page []byte
	// at is the next byte to read. If that is the first of a page, the page is not loaded yet.
	at events.LSN
	// previous is the start of the last record that was read, or 0.
	previous events.LSN
	// header and content are those of that record.
	header  [pgdata.RecordHeaderSize]byte
	content Content
}

func (r *reader) close() {
	if r.file != nil {
		_ = r.file.Close() // it was only read
	}
}

// offset avoids a division. A page's size is a power of two.
func (r *reader) offset() int { return int(r.at) & (len(r.page) - 1) }

// load reads the page that begins at r.at, and moves past its header. remaining is how much of an earlier record follows.
func (r *reader) load(ctx context.Context) (remaining int, err error) {
	if ctx.Err() != nil {
		return 0, context.Cause(ctx)
	}
	within := int64(r.at % events.LSN(r.Control.WALSegmentSize))
	if within == 0 || r.file == nil {
		r.close()
		r.file, err = os.Open(filepath.Join(r.Dir, r.Segment(r.at)))
	}
	if err == nil {
		_, err = r.file.ReadAt(r.page, within)
	}
	switch {
	case errors.Is(err, os.ErrNotExist), errors.Is(err, io.EOF):
		return 0, errEnd
	case err != nil:
		return 0, err
	case events.LSN(order.Uint64(r.page[addressAt:])) != r.at:
		return 0, errEnd
	case within == 0:
		r.at += pgdata.WALLongHeader
	default:
		r.at += pgdata.WALShortHeader
	}
	if order.Uint16(r.page[flagsAt:])&flagContinues == 0 {
		return 0, nil
	}
	return int(order.Uint32(r.page[remainingAt:])), nil
}

// seek moves to the first record that begins on the page of a position, or on a later one.
func (r *reader) seek(ctx context.Context, to events.LSN) error {
	for r.at = to - to%events.LSN(len(r.page)); r.offset() == 0; {
		remaining, err := r.load(ctx)
		if err != nil {
			return err
		}
		r.at = roundUp(r.at+events.LSN(min(remaining, len(r.page)-r.offset())), alignment)
	}
	return nil
}

// next is like record, but skips one that a crash has cut short. The server then went on at the next page, with a record that
// says so. The page has a flag for that too, but not the same in all versions.
func (r *reader) next(ctx context.Context) (Record, error) {
	record, err := r.record(ctx)
	if errors.Is(err, errCutShort) {
		if record, err = r.record(ctx); err == nil && !record.overwrites() {
			return Record{}, errEnd
		}
	}
	return record, err
}

// record reads the record at r.at, and moves past it.
func (r *reader) record(ctx context.Context) (Record, error) {
	if r.offset() == 0 {
		if remaining, err := r.load(ctx); err != nil || remaining != 0 {
			return Record{}, cmp.Or(err, errEnd)
		}
	}
	start, total := r.at, int(order.Uint32(r.page[r.offset():]))
	if total < pgdata.RecordHeaderSize {
		return Record{}, errEnd
	}
	header, body := r.header[:], r.content.Body[:0]
	sum, table := uint32(0), crc32.MakeTable(crc32.Castagnoli)
	for done := 0; done < total; {
		part, err := r.take(ctx, total-done)
		if err != nil {
			return Record{}, err
		}
		ofHeader := copy(header[min(done, len(header)):], part)
		sum, done = crc32.Update(sum, table, part[ofHeader:]), done+len(part)
		if len(body) < bodyKept || header[managerAt] == managerTransaction {
			body = append(body, part[ofHeader:]...)
		}
	}
	previous := events.LSN(order.Uint64(header[previousAt:]))
	if crc32.Update(sum, table, header[:sumAt]) != order.Uint32(header[sumAt:]) || !r.linked(previous, start) {
		return Record{}, errEnd
	}
	record := Record{Start: start, End: roundUp(r.at, alignment), manager: header[managerAt], info: header[infoAt]}
	if record.isSwitch() { // it takes the rest of its segment
		record.End = roundUp(record.End, events.LSN(r.Control.WALSegmentSize))
	}
	r.content = Content{record.manager, record.info, order.Uint32(header[xidAt:]), body, total - len(header)}
	r.at, r.previous = record.End, start
	return record, nil
}

// linked reports whether the record at start, which names previous as the one before it, is part of this WAL. A standby writes
// only the bytes that it receives, so in a recycled segment old records with right checksums follow its last one. They name a
// position that is more than a segment back. If the record before was not read, only a very long one explains that.
func (r *reader) linked(previous, start events.LSN) bool {
	size := events.LSN(r.Control.WALSegmentSize)
	switch {
	case r.previous != 0:
		return previous == r.previous
	case previous >= start:
		return false
	case start-previous <= size, start%events.LSN(len(r.page)) == pgdata.WALShortHeader: // that one came with its page's header
		return true
	}
	begins, header := start-start%size, make([]byte, pgdata.WALShortHeader)
	if pgdata.ReadAt(filepath.Join(r.Dir, r.Segment(begins)), header, 0) != nil {
		return false
	}
	return r.Control.RecordEnd(begins+pgdata.WALLongHeader, uint64(order.Uint32(header[remainingAt:]))) == start
}

// take returns as much as one page has of the bytes that are left of a record.
func (r *reader) take(ctx context.Context, left int) ([]byte, error) {
	if r.offset() == 0 {
		switch remaining, err := r.load(ctx); {
		case err != nil:
			return nil, err
		case remaining == 0:
			return nil, errCutShort
		case remaining != left:
			return nil, errEnd
		}
	}
	part := r.page[r.offset():min(r.offset()+left, len(r.page))]
	r.at += events.LSN(len(part))
	return part, nil
}

func roundUp(at, unit events.LSN) events.LSN { return (at + unit - 1) / unit * unit }
