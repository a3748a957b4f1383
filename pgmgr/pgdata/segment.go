package pgdata

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"time"

	"github.com/pgregent/regent/events"
)

// SegmentName matches a whole segment of any timeline.
var SegmentName = regexp.MustCompile(`^[0-9A-F]{24}$`)

// SegmentStart is the position at which a segment begins, from its name.
func SegmentStart(name string, size uint64) (uint64, error) {
	high, err := strconv.ParseUint(name[8:16], 16, 32)
	if err != nil {
		return 0, err
	}
	low, err := strconv.ParseUint(name[16:], 16, 32)
	return high<<32 + low*size, err
}

// ReadAt fills b from a file, from an offset.
func ReadAt(path string, b []byte, off int64) error {
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("read %s: %w", filepath.Base(path), err)
	}
	defer func() { _ = f.Close() }()
	if _, err := io.ReadFull(io.NewSectionReader(f, off, int64(len(b))), b); err != nil {
		return fmt.Errorf("read %s: %w", filepath.Base(path), err)
	}
	return nil
}

// ParseTimelineHex reads the timeline in front of a WAL file's name; 0 if unreadable.
func ParseTimelineHex(s string) events.Timeline {
	n, err := strconv.ParseUint(s, 16, 32)
	if err != nil {
		return 0
	}
	return events.Timeline(n)
}

// SegmentStart returns the position at which a WAL file begins, or false if name is not a segment's name.
func (c Control) SegmentStart(name string) (events.LSN, bool) {
	if len(name) != 24 {
		return 0, false
	}
	start, err := SegmentStart(name, uint64(c.WALSegmentSize))
	return events.LSN(start), err == nil
}

// LastWritten estimates where the WAL ends by the segment that was written last. Those with higher names are recycled.
func (c Control) LastWritten(dataDir string) (start events.LSN) {
	entries, _ := os.ReadDir(filepath.Join(dataDir, "pg_wal"))
	var newest time.Time
	for _, e := range entries {
		at, ok := c.SegmentStart(e.Name())
		if info, err := e.Info(); ok && err == nil && info.ModTime().After(newest) {
			start, newest = at, info.ModTime()
		}
	}
	return start
}

// WALFile is the name of the segment that holds a position.
func (c Control) WALFile(tl events.Timeline, at events.LSN) string {
	size := uint64(max(c.WALSegmentSize, 1))
	segment := uint64(at) / size
	perID := (uint64(1) << 32) / size
	return fmt.Sprintf("%08X%08X%08X", uint32(tl), segment/perID, segment%perID)
}
