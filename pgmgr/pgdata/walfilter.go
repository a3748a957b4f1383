package pgdata

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"sync"
)

// The layout of WAL (xlog_internal.h, xlogrecord.h), the same in all versions.
const (
	pageContinues                 = 1
	recordBodyAt                  = 24
	recordInfoAt, recordManagerAt = 16, 17
	recordCRCAt                   = 20
	tablespaceManager             = 5
)

// partRecord is a record that is being read.
type partRecord struct {
	size, read int
	// bytes are collected as long as the record may be one that creates a tablespace. at holds their offsets in the
	// segment, or -1 for the previous segment.
	bytes []byte
	at    []int
}

func (r *partRecord) mayCreateTablespace() bool {
	return len(r.bytes) <= recordManagerAt || r.bytes[recordManagerAt] == tablespaceManager && r.bytes[recordInfoAt]&0xF0 == 0
}

// take continues reading the record within a page, up to end, and returns where it stopped.
func (r *partRecord) take(segment []byte, from, end int) int {
	end = min(end, from+r.size-r.read)
	for i := from; i < end && r.mayCreateTablespace(); i++ {
		r.bytes, r.at = append(r.bytes, segment[i]), append(r.at, i)
	}
	r.read += end - from
	return end
}

func recordCRC(record []byte) uint32 {
	table := crc32.MakeTable(crc32.Castagnoli)
	return crc32.Update(crc32.Checksum(record[recordBodyAt:], table), table, record[:recordCRCAt])
}

// pathAt returns where the path begins in such a record: after the tablespace's OID in the main data. It returns 0 if
// the record cannot be parsed.
func pathAt(record []byte) int {
	const toplevelXID, origin, longData, shortData, oid = 252, 253, 254, 255, 4
	for i := recordBodyAt; i < len(record); {
		data := 0
		switch record[i] {
		case toplevelXID:
			i += 5
		case origin:
			i += 3
		case longData:
			data = i + 5
		case shortData:
			data = i + 2
		default:
			return 0
		}
		if data > 0 && data+oid < len(record) {
			return data + oid
		} else if data > 0 {
			return 0
		}
	}
	return 0
}

// WALFilter keeps a copy that is restored beside production out of production's tablespaces.
//
// The WAL record of CREATE TABLESPACE holds an absolute path. Replaying it would link the copy to production's files, and the
// following records would overwrite them. PostgreSQL has no setting against that. So each segment passes this filter before
// the copy reads it. The filter empties the path, and PostgreSQL then creates the tablespace inside pg_tblspc.
//
// It is safe for concurrent use.
type WALFilter struct {
	mu sync.Mutex
	// open holds the records that may create a tablespace and continue in the next segment, by that segment's position.
	open map[uint64]partRecord
	// cut is why the filter ended the WAL early, or nil.
	cut error
}

// Rewrite changes a segment's content in place, and reports whether it did.
func (w *WALFilter) Rewrite(segment []byte) (changed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	order := binary.NativeEndian
	if len(segment) < WALLongHeader {
		return false
	}
	start, pageSize := order.Uint64(segment[8:]), int(order.Uint32(segment[36:]))
	var r *partRecord
	if open, ok := w.open[start]; ok {
		r = &partRecord{size: open.size, read: open.read, bytes: slices.Clone(open.bytes), at: slices.Repeat([]int{-1}, len(open.at))}
	}
	for page := 0; pageSize > WALLongHeader && pageSize%8 == 0 && page+pageSize <= len(segment); page += pageSize {
		if order.Uint64(segment[page+8:]) != start+uint64(page) {
			return changed // PostgreSQL stops reading here too
		}
		at, end := page+WALShortHeader, page+pageSize
		if page == 0 {
			at = WALLongHeader
		}
		if order.Uint16(segment[page+2:])&pageContinues == 0 {
			r = nil
		} else if r == nil {
			at += int(order.Uint32(segment[page+16:]))
		}
		for at = (at + 7) &^ 7; at < end; at = (at + 7) &^ 7 {
			if r == nil {
				if r = (&partRecord{size: int(order.Uint32(segment[at:]))}); r.size < recordBodyAt {
					r = nil
					break
				}
			}
			at = r.take(segment, at, end)
			if r.read == r.size {
				changed = r.mayCreateTablespace() && w.defuse(segment, r) || changed
				r = nil
			}
		}
	}
	if r != nil && r.mayCreateTablespace() {
		if w.open == nil {
			w.open = map[uint64]partRecord{}
		}
		w.open[start+uint64(len(segment))] = *r
	}
	return changed
}

// defuse empties the path. If the checksum was already delivered with the previous segment, it corrupts the record
// instead, which ends the recovery.
func (w *WALFilter) defuse(segment []byte, r *partRecord) (changed bool) {
	path := pathAt(r.bytes)
	if recordCRC(r.bytes) != binary.NativeEndian.Uint32(r.bytes[recordCRCAt:]) || path > 0 && r.bytes[path] == 0 {
		return false // PostgreSQL refuses it, or it has no path
	}
	if path == 0 || r.at[recordCRCAt] < 0 {
		segment[r.at[r.size-1]] ^= 0xFF
		w.cut = fmt.Errorf(
			"the WAL creates a tablespace in %s, in a record that can't be redirected: choose a target before that, or a later backup",
			strings.Trim(string(r.bytes[max(path, recordBodyAt):]), "\x00"))
		return true
	}
	r.bytes[path] = 0
	binary.NativeEndian.PutUint32(r.bytes[recordCRCAt:], recordCRC(r.bytes))
	for i := recordCRCAt; i < r.size; i++ {
		segment[r.at[i]] = r.bytes[i]
	}
	return true
}

// WhyCut is nil unless the filter has ended the WAL early.
func (w *WALFilter) WhyCut() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.cut
}
