package rejoin

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

func TestAShutdownCheckpointIsFoundAcrossPages(t *testing.T) {
	c := pgdata.Control{WALBlockSize: 8192, WALSegmentSize: 1 << 20}
	for info, want := range map[byte]bool{0: true, 0x10: false} {
		records := bytes.Repeat([]byte{0xff}, 160)
		binary.NativeEndian.PutUint32(records[40:], 114)
		records[56], records[57] = info, 0
		for page, header := range map[int]int{8192: pgdata.WALShortHeader, 1 << 20: pgdata.WALLongHeader} {
			for cut := 0; cut < len(records); cut += 8 {
				wal := slices.Concat(records[:cut], make([]byte, header), records[cut:])
				if endsInShutdown(wal, events.LSN(page+len(wal)-cut), c) != want {
					t.Errorf("info %#x, with the page %d after %d bytes: want %t", info, page, cut, want)
				}
			}
		}
	}
}
