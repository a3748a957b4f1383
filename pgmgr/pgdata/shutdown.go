package pgdata

import (
	"encoding/binary"
	"math"
	"path/filepath"
	"slices"

	"github.com/pgregent/regent/events"
)

// Clients wait while the end of a stopped primary's WAL is read, so this file does that without PostgreSQL's tools.

// ReadShutdown reports whether the control file says that a primary was shut down. c has only the last checkpoint and the
// sizes of the WAL. known is false if the file is torn or of an unknown version, so that pg_controldata has to read it.
func ReadShutdown(dataDir string) (c Control, shutDown, known bool) {
	const versionAt, floatAt, blockSizeAt, segmentSizeAt, codeShutDown = 8, 208, 224, 228, 1
	f, err := ReadControlFile(filepath.Join(dataDir, "global", "pg_control"), 0)
	if err != nil {
		return c, false, false
	}
	number := func(at int) int { return int(binary.NativeEndian.Uint32(f.Content[at:])) }
	// These are PostgreSQL 12 to 18. Its test value for floats shows that the fields are aligned as expected.
	if !slices.Contains([]int{1201, 1300, 1700, 1800}, number(versionAt)) ||
		binary.NativeEndian.Uint64(f.Content[floatAt:]) != math.Float64bits(1234567) {
		return c, false, false
	}
	c.CheckpointLSN, c.CheckpointTL = f.Checkpoint()
	c.WALBlockSize, c.WALSegmentSize = number(blockSizeAt), number(segmentSizeAt)
	return c, number(ControlStateAt) == codeShutDown, true
}

// ShutdownEnd returns where the record of the last checkpoint ends. ok is false unless that is a whole shutdown checkpoint
// with the right checksum.
func ShutdownEnd(dataDir string, c Control) (end events.LSN, ok bool) {
	const sumAt, redoAt, longest = 20, RecordHeaderSize + 2, 512
	h, ok := ReadWholeHeader(dataDir, c, c.CheckpointLSN)
	if !ok || h.manager != 0 || h.info&0xF0 != 0 || h.Total < redoAt+8 || h.Total > longest {
		return 0, false
	}
	b, ok := readRecord(dataDir, c, c.CheckpointLSN, int(h.Total))
	// Such a checkpoint is its own redo point. That tells it from an old one in a recycled segment.
	if !ok || checksum(slices.Concat(b[RecordHeaderSize:], b[:sumAt])) != binary.NativeEndian.Uint32(b[sumAt:]) ||
		events.LSN(binary.NativeEndian.Uint64(b[redoAt:])) != c.CheckpointLSN {
		return 0, false
	}
	return c.RecordEnd(c.CheckpointLSN, uint64(h.Total)), true
}
