package servertest

import (
	"os"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

func TestTheShutdownRecordIsReadAsTheToolsReadIt(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	dir := a.Config().DataDir
	_, _, err := a.ShutdownLSN(a.ctx())
	a.wantClass("the end of a running server's WAL", err, pgmgr.ErrRefused)
	a.stop()
	control, err := a.Control(a.ctx())
	a.must("run pg_controldata", err)
	want, err := a.WALRecordAt(a.ctx(), control, control.CheckpointTL, control.CheckpointLSN)
	a.must("run pg_waldump", err)
	if end, _, err := a.ShutdownLSN(a.ctx()); err != nil || end != want.End {
		t.Fatalf("the WAL ends at %s (%v), want %s", end, err, want.End)
	}
	if a.Config().DataVersion() <= 18 {
		c, shutDown, known := pgdata.ReadShutdown(dir)
		if !known || !shutDown {
			t.Fatalf("known: %t, shut down: %t", known, shutDown)
		}
		if end, _ := pgdata.ShutdownEnd(dir, c); end != want.End {
			t.Fatalf("without the tools the WAL ends at %s, want %s", end, want.End)
		}
	}
	for end, ends := range map[events.LSN]bool{want.End: true, want.End - 8: false, want.End + 8: false, control.CheckpointLSN: false} {
		if got := a.EndsInShutdown(control, control.CheckpointTL, end); got != ends {
			t.Errorf("a shutdown checkpoint ends at %s: %t, and the record at %s", end, got, want.End)
		}
	}

	path := a.Config().WALPath(control.WALFile(control.CheckpointTL, want.End-8))
	wal, err := os.ReadFile(path)
	a.must("read the segment", err)
	wal[int(want.End-8)%len(wal)]++
	a.must("damage the record", os.WriteFile(path, wal, 0o600))
	if end, _, err := a.ShutdownLSN(a.ctx()); err == nil {
		t.Errorf("a damaged record ends at %s", end)
	}
}
