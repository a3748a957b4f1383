package walread

import (
	"bytes"
	"hash/crc32"
	"slices"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

func TestAShutdownCheckpointIsFoundAcrossPages(t *testing.T) {
	c := pgdata.Control{WALBlockSize: 8192, WALSegmentSize: 1 << 20}
	for info, want := range map[byte]bool{0: true, 0x10: false} {
		for page, header := range map[int]int{8192: pgdata.WALShortHeader, 1 << 20: pgdata.WALLongHeader} {
			for cut := 0; cut < 152; cut += 8 {
				records := bytes.Repeat([]byte{0xff}, 152)
				r := records[32:]
				order.PutUint32(r, 114)
				r[infoAt], r[managerAt] = info, 0
				order.PutUint64(r[26:], uint64(page-cut+32))
				order.PutUint32(r[sumAt:], crc32.Checksum(slices.Concat(r[24:114], r[:sumAt]), crc32.MakeTable(crc32.Castagnoli)))
				wal := slices.Concat(records[:cut], make([]byte, header), records[cut:])
				end := events.LSN(page + len(wal) - cut)
				if EndsInShutdown(wal, end, c) != want || EndsInShutdown(wal, end+1<<20, c) {
					t.Errorf("info %#x, with the page %d after %d bytes: want %t, but not in a recycled segment", info, page, cut, want)
				}
			}
		}
	}
}
