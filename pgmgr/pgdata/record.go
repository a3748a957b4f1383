package pgdata

import (
	"encoding/binary"
	"path/filepath"
	"slices"

	"github.com/pgregent/regent/events"
)

// RecordHeader is the beginning of each WAL record, the same since PostgreSQL 9.5.
type RecordHeader struct {
	Total   uint32
	prev    events.LSN // where the record before begins
	info    byte
	manager byte
}

// RecordHeaderSize is the length of a RecordHeader in the WAL.
const RecordHeaderSize = 24

// Idle reports whether PostgreSQL writes such a record by itself, so that no client would miss it. These are
// checkpoints, the end of recovery and the settings recorded then, the list of running transactions, and page images
// for hint bit changes.
func (h RecordHeader) Idle() bool {
	const xlog, standby = 0, 8 // resource managers
	kind := h.info & 0xF0
	switch h.manager {
	case xlog:
		return slices.Contains([]byte{0x00, 0x10, 0x60, 0x80, 0x90, 0xA0, 0xE0}, kind)
	case standby:
		return kind == 0x10
	default:
		return false
	}
}

// IdleFrom walks back from a checkpoint record, and returns the position from which the WAL holds only idle records. A
// standby that stopped just before its primary lacks those records, but no rows. A record that is not easy to read
// counts as not idle.
func IdleFrom(dataDir string, control Control, checkpoint events.LSN) events.LSN {
	from := checkpoint
	h, ok := ReadRecordHeader(dataDir, control, from)
	for range 1000 {
		if !ok {
			break
		}
		at := h.prev
		if h, ok = ReadRecordHeader(dataDir, control, at); !ok || !h.Idle() || !control.adjoin(at, h.Total, from) {
			break
		}
		from = at
	}
	return from
}

// adjoin reports whether the record of that length ends where the next one begins, apart from a page header.
func (c Control) adjoin(start events.LSN, total uint32, next events.LSN) bool {
	end := c.RecordEnd(start, uint64(total))
	if uint64(end)%uint64(c.WALBlockSize) != 0 {
		return end == next
	}
	return next == end+WALShortHeader || next == end+WALLongHeader
}

// ReadRecordHeader reads the header of the record at a position. It returns false if the header is missing, or
// continues on the next page.
func ReadRecordHeader(dataDir string, control Control, at events.LSN) (RecordHeader, bool) {
	if control.WALBlockSize <= 0 || control.WALSegmentSize <= 0 {
		return RecordHeader{}, false
	}
	if uint64(at)%uint64(control.WALBlockSize)+RecordHeaderSize > uint64(control.WALBlockSize) {
		return RecordHeader{}, false
	}
	return ReadWholeHeader(dataDir, control, at)
}

// LastShutdowns walks back through the records that a server writes while clients only read, and returns the shutdown checkpoints.
func LastShutdowns(dataDir string, control Control) (found []events.LSN) {
	const xlog, standby, heap2, walSwitch = 0, 8, 9, 0x40
	at, next := control.CheckpointLSN, events.LSN(0)
	for range 20000 {
		h, ok := ReadWholeHeader(dataDir, control, at)
		switched := h.manager == xlog && h.info&0xF0 == walSwitch
		if !ok || next != 0 && !switched && !control.adjoin(at, h.Total, next) {
			break
		}
		if !h.Idle() && !switched && h.manager != standby && h.manager != heap2 { // reading prunes pages
			break
		}
		if h.manager == xlog && h.info&0xF0 == 0 {
			found = append(found, at)
		}
		at, next = h.prev, at
	}
	return found
}

// ReadWholeHeader is like ReadRecordHeader, but also reads a header that continues on the next page.
func ReadWholeHeader(dataDir string, control Control, at events.LSN) (RecordHeader, bool) {
	b, ok := readRecord(dataDir, control, at, RecordHeaderSize)
	if !ok {
		return RecordHeader{}, false
	}
	return RecordHeader{
		Total: binary.NativeEndian.Uint32(b), prev: events.LSN(binary.NativeEndian.Uint64(b[8:])), info: b[16], manager: b[17],
	}, true
}

// readRecord reads the first bytes of a record, across the headers of pages and segments. It suits only short ones.
func readRecord(dataDir string, control Control, at events.LSN, length int) ([]byte, bool) {
	b := make([]byte, length)
	for i := 0; i < length; i += walAlign {
		part := control.RecordEnd(at, uint64(i+walAlign)) - walAlign
		file := filepath.Join(dataDir, "pg_wal", control.WALFile(control.CheckpointTL, part))
		if ReadAt(file, b[i:min(i+walAlign, length)], int64(part)%int64(control.WALSegmentSize)) != nil {
			return nil, false
		}
	}
	return b, true
}

// These are the sizes of the WAL page headers, and the alignment of records. The first page of a segment has the long
// header. They have been the same since PostgreSQL 9.3, on every 64-bit platform.
const (
	WALShortHeader = 24
	WALLongHeader  = 40
	walAlign       = 8
)

// RecordEnd is where the next record may begin: the position that a standby's flush
// position reaches when it has the whole record. A record that fills its page ends
// at the page's end, before the next page's header.
func (c Control) RecordEnd(start events.LSN, total uint64) events.LSN {
	page, segment := uint64(c.WALBlockSize), uint64(c.WALSegmentSize)
	pos, left := uint64(start), total
	for {
		room := page - pos%page
		if left <= room {
			end := pos + left
			return events.LSN((end + walAlign - 1) / walAlign * walAlign)
		}
		left -= room
		pos += room
		if pos%segment == 0 {
			pos += WALLongHeader
		} else {
			pos += WALShortHeader
		}
	}
}
