package walread

import (
	"hash/crc32"
	"path/filepath"
	"slices"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// TailSize holds a checkpoint record and a page's header.
const TailSize = 192

// Tail returns the TailSize bytes before a position, or those of them that come after the last unreadable segment.
func (w WAL) Tail(end events.LSN) (tail []byte) {
	size := events.LSN(w.Control.WALSegmentSize)
	for size > 0 && end > 0 && len(tail) < TailSize {
		part := make([]byte, min(TailSize-len(tail), int((end-1)%size)+1))
		end -= events.LSN(len(part))
		if pgdata.ReadAt(filepath.Join(w.Dir, w.Control.WALFile(w.Timeline, end)), part, int64(end%size)) != nil {
			break
		}
		tail = slices.Concat(part, tail)
	}
	return tail
}

// EndsInShutdown reports whether the last record is a whole shutdown checkpoint. tail ends at end, and has up to TailSize bytes.
func EndsInShutdown(tail []byte, end events.LSN, c pgdata.Control) bool {
	if onPage := int(end % events.LSN(max(c.WALBlockSize, 1))); onPage <= len(tail) {
		header := pgdata.WALShortHeader
		if int(end%events.LSN(max(c.WALSegmentSize, 1))) == onPage {
			header = pgdata.WALLongHeader
		}
		page := len(tail) - onPage
		tail = slices.Concat(tail[:page], tail[page+min(header, onPage):])
	}
	const shortest, redoAt = 104, pgdata.RecordHeaderSize + 2 // the record's length depends on the version
	for size := shortest; size <= len(tail); size += alignment {
		r := tail[len(tail)-size:]
		total := events.LSN(order.Uint32(r))
		if roundUp(total, alignment) != events.LSN(size) || !(Record{manager: r[managerAt], info: r[infoAt]}).IsShutdown() {
			continue
		}
		sum := crc32.Checksum(slices.Concat(r[pgdata.RecordHeaderSize:total], r[:sumAt]), crc32.MakeTable(crc32.Castagnoli))
		// Such a checkpoint is its own redo point. That tells it from an old one in a recycled segment.
		if redo := events.LSN(order.Uint64(r[redoAt:])); sum == order.Uint32(r[sumAt:]) && redo < end && end-redo <= TailSize {
			return true
		}
	}
	return false
}
