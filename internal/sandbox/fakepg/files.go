package fakepg

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// System is a valid system identifier. BlockSize and SegmentSize are the sizes of the WAL.
const (
	System      = "7000000001"
	BlockSize   = 8192
	SegmentSize = 16 << 20
)

// Write writes a file that can be executed, and creates its directory.
func Write(t testing.TB, path, content string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o700)); err != nil {
		t.Fatal(err)
	}
}

// Controldata puts a pg_controldata into a directory. It prints the state and the positions of c, from the file control beside it.
func Controldata(t testing.TB, dir string, c pgdata.Control) {
	text := fmt.Sprintf("Database system identifier: %s\nDatabase cluster state: %s\nLatest checkpoint location: %s\n"+
		"Latest checkpoint's REDO location: %s\nLatest checkpoint's TimeLineID: %d\nMinimum recovery ending location: 0/0\n"+
		"Min recovery ending loc's timeline: 0\nBackup start location: 0/0\nwal_log_hints setting: on\nData page checksum version: 0\n"+
		"WAL block size: %d\nBytes per WAL segment: %d\n", System, c.State, c.CheckpointLSN, c.RedoLSN, c.CheckpointTL, BlockSize, SegmentSize)
	for _, limit := range []string{"connections", "worker_processes", "wal_senders", "prepared_xacts", "locks_per_xact"} {
		text += "max_" + limit + " setting: 1\n"
	}
	Write(t, dir+"/control", text)
	Write(t, dir+"/pg_controldata", "#!/bin/sh\nexec cat "+dir+"/control\n")
}

// Segment returns the beginning of a segment: its header of 40 bytes, and a shutdown checkpoint that ends at byte 160.
func Segment(timeline events.Timeline, start events.LSN) string {
	b, order := make([]byte, 160), binary.NativeEndian
	system, _ := strconv.ParseUint(System, 10, 64) // it is valid
	for at, value := range map[int]uint32{4: uint32(timeline), 32: SegmentSize, 36: BlockSize, 40: 114} {
		order.PutUint32(b[at:], value)
	}
	for at, value := range map[int]uint64{8: uint64(start), 24: system, 48: uint64(start) - 120, 66: uint64(start) + 40} {
		order.PutUint64(b[at:], value)
	}
	order.PutUint32(b[60:], crc32.Checksum(slices.Concat(b[64:154], b[40:60]), crc32.MakeTable(crc32.Castagnoli)))
	return string(b)
}
