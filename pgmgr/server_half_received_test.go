package pgmgr

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

func TestATimelineHasBegunWhenItsFirstRecordIsThere(t *testing.T) {
	const page, segment = 8192, 1 << 20
	control := pgdata.Control{WALBlockSize: page, WALSegmentSize: segment}
	forkLSN := events.LSN(3*segment + 2*page + 256)
	cfg := Config{DataDir: t.TempDir()}
	wal := filepath.Join(cfg.DataDir, "pg_wal")
	if err := os.Mkdir(wal, 0o700); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(wal, control.WALFile(5, forkLSN))
	lay := func(address uint64, length uint32) {
		content := make([]byte, segment)
		binary.NativeEndian.PutUint64(content[2*page+8:], address)
		binary.NativeEndian.PutUint32(content[2*page+256:], length)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want := func(what string, forkLSN events.LSN, control pgdata.Control, want bool) {
		t.Helper()
		if got := timelineBegun(cfg, 5, forkLSN, control); got != want {
			t.Errorf("%s: begun %v, want %v", what, got, want)
		}
	}
	want("no file", forkLSN, control, false)
	address := uint64(forkLSN) - 256
	lay(address, 114)
	want("the record is there", forkLSN, control, true)
	want("a server that doesn't say its sizes", forkLSN, pgdata.Control{}, false)
	want("behind the page's header", forkLSN-256+24, control, false)
	lay(address, 0)
	want("zeros where the record should be", forkLSN, control, false)
	lay(address-segment, 114)
	want("a recycled segment", forkLSN, control, false)
	if err := os.Truncate(path, 2*page); err != nil {
		t.Fatal(err)
	}
	want("a short file", forkLSN, control, false)
}
