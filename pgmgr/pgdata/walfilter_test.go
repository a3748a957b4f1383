package pgdata

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"
)

// FuzzWALFilter checks that a segment is changed only if the filter reports a change.
func FuzzWALFilter(f *testing.F) {
	const pageSize = 128
	segment := make([]byte, 2*pageSize)
	binary.NativeEndian.PutUint32(segment[36:], pageSize)
	binary.NativeEndian.PutUint32(segment[WALLongHeader:], 120)
	binary.NativeEndian.PutUint16(segment[pageSize+2:], pageContinues)
	binary.NativeEndian.PutUint64(segment[pageSize+8:], pageSize)
	f.Add(segment)
	f.Add(append(binary.NativeEndian.AppendUint32(make([]byte, 36), WALLongHeader+1), 0)) // a page that ends within a record's length
	f.Fuzz(func(t *testing.T, content []byte) {
		if segment := slices.Clip(slices.Clone(content)); !new(WALFilter).Rewrite(segment) && !bytes.Equal(segment, content) {
			t.Errorf("%x became %x", content, segment)
		}
	})
}

const testPage, testSegment = 256, 512

func madeUpRecord(manager byte, data []byte) []byte {
	r := slices.Concat(make([]byte, recordBodyAt), []byte{254}, binary.NativeEndian.AppendUint32(nil, uint32(len(data))), data)
	binary.NativeEndian.PutUint32(r, uint32(len(r)))
	r[recordManagerAt] = manager
	binary.NativeEndian.PutUint32(r[recordCRCAt:], recordCRC(r))
	return r
}

// madeUpWAL lays records out in three small segments.
func madeUpWAL(records ...[]byte) (wal []byte) {
	for _, r := range records {
		for i, b := range r {
			if len(wal)%testPage == 0 {
				header := make([]byte, WALLongHeader)
				binary.NativeEndian.PutUint64(header[8:], uint64(len(wal)))
				binary.NativeEndian.PutUint32(header[36:], testPage)
				if i > 0 {
					binary.NativeEndian.PutUint16(header[2:], pageContinues)
					binary.NativeEndian.PutUint32(header[16:], uint32(len(r)-i))
				}
				if len(wal)%testSegment != 0 {
					header = header[:WALShortHeader]
				}
				wal = append(wal, header...)
			}
			wal = append(wal, b)
		}
		wal = append(wal, make([]byte, -len(wal)&7)...)
	}
	return append(wal, make([]byte, 3*testSegment-len(wal))...)
}

func TestNoTablespacePathGetsThroughWhereverItsRecordLies(t *testing.T) {
	t.Parallel()
	create, emptied := madeUpRecord(tablespaceManager,
		[]byte("oid./srv/production\x00")), madeUpRecord(tablespaceManager, []byte("oid.\x00srv/production\x00"))
	redirected, cut := 0, 0
	for size := range 2 * testSegment {
		other := madeUpRecord(10, bytes.Repeat([]byte{tablespaceManager}, size))
		original := madeUpWAL(other, create, madeUpRecord(10, nil))
		wal, filter := slices.Clone(original), &WALFilter{}
		for range 2 { // a segment may pass twice
			for segment := range slices.Chunk(wal, testSegment) {
				filter.Rewrite(segment)
			}
		}
		spoilt := slices.Clone(create)
		spoilt[len(spoilt)-1] ^= 0xFF
		switch {
		case filter.WhyCut() == nil && bytes.Equal(wal, madeUpWAL(other, emptied, madeUpRecord(10, nil))):
			redirected++
		case filter.WhyCut() != nil && bytes.Equal(wal, madeUpWAL(other, spoilt, madeUpRecord(10, nil))):
			cut++
		default:
			t.Fatalf("after a record of %d bytes the WAL is neither redirected nor cut (%v)", size, filter.WhyCut())
		}
	}
	if cut == 0 || redirected < 10*cut {
		t.Errorf("%d records were redirected, and %d cut", redirected, cut)
	}
}
