package pgmgr

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

func TestWALThatAStandbyHasOnlyAskedForIsNotReceived(t *testing.T) {
	cfg, control := Config{DataDir: t.TempDir()}, pgdata.Control{WALSegmentSize: 16 << 20}
	if err := os.Mkdir(filepath.Join(cfg.DataDir, "pg_wal"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(cfg.WALPath("000000020000000000000006"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	const replayed = 0x59DAA50
	for name, c := range map[string]struct {
		timeline       events.Timeline
		reported, want events.LSN
	}{
		"it has the segment before":     {2, 0x7000000, 0x7000000},
		"only that of another timeline": {3, 0x7000000, replayed},
		"a part of a segment has come":  {3, 0x7000028, 0x7000028},
		"it asks for what it has":       {3, 0x5000000, 0x5000000},
		"it has never asked":            {3, 0, 0},
		"its timeline is unknown":       {0, 0x7000000, 0x7000000},
	} {
		if got := receivedWAL(cfg, control, events.PostgresState{Timeline: c.timeline, Received: c.reported, Replayed: replayed}); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}
