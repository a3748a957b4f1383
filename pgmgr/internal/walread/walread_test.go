package walread

import (
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

func TestAnOldRecordInARecycledSegmentIsNoWAL(t *testing.T) {
	const page, size, begins = 8192, 1 << 20, 5 << 20
	for name, c := range map[string]struct {
		// tails are how much of an earlier record the first two pages announce. The record follows that of the second.
		tails [2]uint32
		back  events.LSN
		found bool
	}{
		"after a short record":                      {[2]uint32{0, 16}, 64, true},
		"left from the segment's last use":          {[2]uint32{0, 16}, size + 64, false},
		"after a record longer than a segment":      {[2]uint32{page - pgdata.WALLongHeader + 16, 16}, size + 64, true},
		"in place of such a record that was broken": {[2]uint32{0, 0}, size + 64, true},
	} {
		segment := make([]byte, 2*page)
		for i, tail := range c.tails {
			order.PutUint16(segment[i*page+flagsAt:], uint16(min(tail, flagContinues)))
			order.PutUint64(segment[i*page+addressAt:], uint64(begins+i*page))
			order.PutUint32(segment[i*page+remainingAt:], tail)
		}
		start := events.LSN(begins + page + pgdata.WALShortHeader + c.tails[1])
		r := segment[start-begins:][:32]
		order.PutUint32(r, uint32(len(r)))
		order.PutUint64(r[previousAt:], uint64(start-c.back))
		order.PutUint32(r[sumAt:], crc32.Checksum(slices.Concat(r[pgdata.RecordHeaderSize:], r[:sumAt]), crc32.MakeTable(crc32.Castagnoli)))
		w := WAL{Dir: t.TempDir(), Control: pgdata.Control{WALBlockSize: page, WALSegmentSize: size}, Timeline: 1}
		if err := os.WriteFile(filepath.Join(w.Dir, w.Control.WALFile(1, start)), segment, 0o600); err != nil {
			t.Fatal(err)
		}
		found := false
		if err := w.Scan(t.Context(), start, func(Record) bool { found = true; return false }); err != nil || found != c.found {
			t.Errorf("%s: found is %t, error %v", name, found, err)
		}
	}
}
